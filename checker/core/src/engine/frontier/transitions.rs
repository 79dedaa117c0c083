//! A cache of state transitions, which avoids calling the model again for the same state and op class (ops
//! with equal arguments and results).

use rustc_hash::FxHashMap;

use crate::engine::meter::Stop;
use crate::engine::numbering::{ClassId, Next, StateId, States};

pub(crate) struct Transitions<'a> {
    pub(crate) states: Box<dyn States + 'a>,
    /// Known transitions: a row for each state, a column for each class.
    dense: Vec<u32>,
    /// How many classes each row has room for.
    row: usize,
    /// Known transitions, when there are too many states and classes for a full table.
    sparse: FxHashMap<(StateId, ClassId), u32>,
    several: Vec<Next>,
}

/// The transition has not been computed yet.
const UNKNOWN: u32 = u32::MAX;
/// The cache entry for an impossible transition: the op can't return its result in the given state.
const NONE: u32 = u32::MAX - 1;
/// Marks a transition with multiple next states. The lower bits are an index into `several`.
const SEVERAL: u32 = 1 << 31;
/// The maximum number of entries in `dense`.
const DENSE: usize = 1 << 16;
/// The maximum number of entries in each of `sparse` and `several`.
const SPARSE: usize = 1 << 16;

impl<'a> Transitions<'a> {
    pub(crate) fn new(states: Box<dyn States + 'a>) -> Transitions<'a> {
        Transitions { states, dense: Vec::new(), row: 0, sparse: FxHashMap::default(), several: Vec::new() }
    }

    /// Keeps only these states and classes, and renumbers them. See [`States::retain`].
    pub(crate) fn retain(&mut self, states: &[StateId], classes: &[ClassId]) {
        self.states.retain(states, classes);
        (self.row, self.dense, self.several) = Default::default();
        self.sparse.clear();
    }

    /// Returns the states that an op of this class can lead to. Empty if its result is impossible in `state`.
    #[inline]
    pub(crate) fn next(&mut self, state: StateId, class: ClassId) -> Result<Next, Stop> {
        Ok(match self.cached(state, class) {
            None => self.ask(state, class)?,
            Some(NONE) => Next::new(),
            Some(one) if one < SEVERAL => Next::inline([one]),
            Some(some) => self.several[(some - SEVERAL) as usize].clone(),
        })
    }

    /// Returns the encoded transition, if it has been computed.
    #[inline]
    fn cached(&self, state: StateId, class: ClassId) -> Option<u32> {
        let place = state as usize * self.row + class as usize;
        if (class as usize) < self.row && place < self.dense.len() {
            Some(self.dense[place]).filter(|&known| known != UNKNOWN)
        } else {
            self.sparse.get(&(state, class)).copied()
        }
    }

    #[cold]
    fn ask(&mut self, state: StateId, class: ClassId) -> Result<Next, Stop> {
        let next = self.states.after(state, class)?;
        let code = match next[..] {
            [] => NONE,
            [one] => one,
            _ if self.several.len() >= SPARSE => return Ok(next),
            _ => {
                self.several.push(next.clone());
                SEVERAL + u32::try_from(self.several.len() - 1).map_err(|_| Stop::out_of_memory())?
            }
        };
        self.remember(state, class, code);
        Ok(next)
    }

    fn remember(&mut self, state: StateId, class: ClassId, code: u32) {
        let place = |row| state as usize * row + class as usize;
        if (class as usize) < self.row && place(self.row) < self.dense.len() {
            self.dense[place(self.row)] = code;
            return;
        }
        let (states, classes) = self.states.known();
        let (states, classes) = (states.next_power_of_two(), classes.next_power_of_two());
        if states * classes > DENSE {
            // Evicting is safe, because the model can recompute any transition.
            if self.sparse.len() >= SPARSE {
                self.sparse.clear();
            }
            self.sparse.insert((state, class), code);
            return;
        }
        let mut dense = vec![UNKNOWN; states * classes];
        for (number, row) in self.dense.chunks(self.row.max(1)).enumerate() {
            dense[number * classes..][..row.len()].copy_from_slice(row);
        }
        self.dense = dense;
        self.row = classes;
        self.dense[place(self.row)] = code;
    }
}
