//! Interns a data type's ops and states as integer IDs.
//!
//! A linearizability search only needs to compare ops and states, and to ask the model how an op changes a
//! state. The search can therefore work on IDs alone. This makes comparisons cheap, and lets the search be
//! compiled once instead of once per data type.
//!
//! Histories tend to repeat the same ops. Ops with equal arguments and equal results form a *class* and share
//! an ID. For example, all reads of a register that returned 3 are in one class. In a model that depends on
//! time, equal ops can behave differently at different times, so each op gets its own class.

use std::cell::RefCell;
use std::hash::{BuildHasher, Hash};
use std::rc::Rc;

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;
use smallvec::SmallVec;

use crate::engine::meter::{Meter, Reserved, Stop};
use crate::interface::{Interval, Model, NextStates, RetOf};
use crate::span::Span;

/// The ID of an interned state.
pub(crate) type StateId = u32;
/// The ID of a class of equivalent ops.
pub(crate) type ClassId = u32;
/// The states that an op can lead to. There is usually just one.
pub(crate) type Next = SmallVec<StateId, 1>;

/// An op as the search sees it, without any of the model's concrete types.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Op {
    pub class: ClassId,
    pub is_open: bool,
    /// True if the op never changes the state.
    pub only_looks: bool,
}

/// The table of model states that one search has reached. The initial states have the lowest IDs.
pub(crate) trait States {
    /// Returns the states that an op of this class can lead to from `state`. The list is empty if the op
    /// couldn't have returned its result in that state.
    fn after(&mut self, state: StateId, class: ClassId) -> Result<Next, Stop>;

    /// Returns the number of interned states and the number of classes.
    fn known(&self) -> (usize, usize);

    /// Discards all states and classes except the given IDs, which must be sorted. Each remaining item is
    /// renumbered to its position in the list.
    fn retain(&mut self, states: &[StateId], classes: &[ClassId]);

    /// Saves these states, so that they can be shown as evidence after the search ends. Replaces any states
    /// that were saved earlier.
    fn report(&self, states: &[StateId]);
}

/// A type-erased interface to a data type. It lets the search use any model without knowing its concrete
/// types.
pub(crate) trait DataType {
    /// Creates the state table for a new search.
    fn begin<'m>(&'m self, meter: &'m Meter) -> Result<Box<dyn States + 'm>, Stop>;
}

/// Assigns class IDs to a data type's ops.
pub(crate) struct Numbering<'a, M: Model> {
    model: &'a M,
    /// The states in which a search may begin.
    initial: &'a [M::State],
    classes: RefCell<Numbers<'a, Class<M>>>,
    reported: RefCell<Vec<M::State>>,
}

/// The op and result that all ops in a class share, and the time interval of the first of those ops.
struct Class<M: Model> {
    op: M::Op,
    ret: Option<RetOf<M>>,
    when: Interval,
}

impl<'a, M: Model> Numbering<'a, M> {
    pub(crate) fn new(model: &'a M, initial: &'a [M::State], meter: &'a Meter) -> Rc<Numbering<'a, M>> {
        let classes = RefCell::new(Numbers::new(meter));
        Rc::new(Numbering { model, initial, classes, reported: RefCell::default() })
    }

    /// Looks up the class of a span's op, and creates the class if it doesn't exist yet.
    pub(crate) fn op(&self, span: &Span<'_, M::Op>) -> Result<Op, Stop> {
        let (op, ret) = (&span.attempt.op, span.ret());
        let mut classes = self.classes.borrow_mut();
        let same = |class: &Class<M>| !M::TIMED && class.op == *op && class.ret.as_ref() == ret;
        // In a timed model, equal ops belong to different classes. Hashing the op would put all of those
        // classes in one hash bucket, so hash the new class's ID instead.
        let hash = if M::TIMED { hash_of(&classes.all.len()) } else { hash_of(&(op, ret)) };
        let class = if let Some(known) = classes.find(hash, same) {
            known
        } else {
            let class = Class { op: op.clone(), ret: ret.cloned(), when: span.when() };
            classes.add(hash, class, 0)?
        };
        Ok(Op { class, is_open: span.is_open(), only_looks: self.model.only_looks(op, ret) })
    }

    /// Takes the states that the last search saved with [`States::report`].
    pub(crate) fn reported(&self) -> Vec<M::State> {
        self.reported.take()
    }
}

impl<M: Model> DataType for Rc<Numbering<'_, M>> {
    fn begin<'m>(&'m self, meter: &'m Meter) -> Result<Box<dyn States + 'm>, Stop> {
        Ok(Box::new(Reached::new(self, self.initial, meter)?))
    }
}

/// The interned states of one search.
pub(crate) struct Reached<'m, 'a, M: Model> {
    numbering: Rc<Numbering<'a, M>>,
    states: Numbers<'m, M::State>,
}

impl<'m, 'a, M: Model> Reached<'m, 'a, M> {
    pub(crate) fn new(
        numbering: &Rc<Numbering<'a, M>>,
        initial: &[M::State],
        meter: &'m Meter,
    ) -> Result<Reached<'m, 'a, M>, Stop> {
        let mut reached = Reached { numbering: Rc::clone(numbering), states: Numbers::new(meter) };
        for state in initial {
            reached.number(state.clone())?;
        }
        Ok(reached)
    }

    fn number(&mut self, state: M::State) -> Result<StateId, Stop> {
        let hash = hash_of(&state);
        if let Some(known) = self.states.find(hash, |known| *known == state) {
            return Ok(known);
        }
        let heap = self.numbering.model.heap(&state);
        self.states.add(hash, state, heap)
    }
}

impl<M: Model> States for Reached<'_, '_, M> {
    fn after(&mut self, state: StateId, class: ClassId) -> Result<Next, Stop> {
        let mut left = NextStates::default();
        {
            let Class { op, ret, when } = &self.numbering.classes.borrow().all[class as usize];
            let state = &self.states.all[state as usize];
            self.numbering.model.step(state, op, ret.as_ref(), *when, &mut left);
        }
        let mut next = Next::new();
        for state in left.0 {
            let number = self.number(state)?;
            if !next.contains(&number) {
                next.push(number);
            }
        }
        Ok(next)
    }

    fn known(&self) -> (usize, usize) {
        (self.states.all.len(), self.numbering.classes.borrow().all.len())
    }

    fn retain(&mut self, states: &[StateId], classes: &[ClassId]) {
        self.states.retain(states, |state| self.numbering.model.heap(state));
        self.numbering.classes.borrow_mut().retain(classes, |_| 0);
    }

    fn report(&self, states: &[StateId]) {
        let states = states.iter().map(|&state| self.states.all[state as usize].clone());
        self.numbering.reported.replace(states.collect());
    }
}

/// An interning table, which assigns consecutive IDs to items.
pub(crate) struct Numbers<'m, T> {
    /// The items, indexed by ID.
    all: Vec<T>,
    index: Index,
    reserved: Reserved<'m>,
}

impl<'m, T> Numbers<'m, T> {
    /// The estimated size of an item in bytes, excluding its heap allocations. This allows for spare capacity
    /// in the vector and for the item's slot in the hash table.
    const BYTES: usize = 2 * size_of::<(u64, T)>() + 8;

    pub(crate) fn new(meter: &'m Meter) -> Numbers<'m, T> {
        Numbers { all: Vec::new(), index: Index::default(), reserved: Reserved::none(meter) }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, id: u32) -> &T {
        &self.all[id as usize]
    }

    pub(crate) fn find(&self, hash: u64, same: impl Fn(&T) -> bool) -> Option<u32> {
        self.index.table.find(hash, |&known| same(&self.all[known as usize])).copied()
    }

    /// Adds a new item that owns `heap` bytes of heap memory, and returns its ID.
    pub(crate) fn add(&mut self, hash: u64, item: T, heap: usize) -> Result<u32, Stop> {
        self.reserved.charge(Self::BYTES + heap)?;
        let number = self.index.add(hash)?;
        self.all.push(item);
        Ok(number)
    }

    pub(crate) fn retain(&mut self, kept: &[u32], heap: impl Fn(&T) -> usize) {
        self.index.retain(kept);
        // The IDs are sorted, so no swap displaces an item that is still needed.
        let mut left = 0;
        for (new, &old) in kept.iter().enumerate() {
            self.all.swap(new, old as usize);
            left += Self::BYTES + heap(&self.all[new]);
        }
        self.all.truncate(kept.len());
        self.reserved.release(self.reserved.bytes - left);
    }
}

/// Finds IDs by hash. It doesn't depend on the type of the items, so the hash table is compiled only once.
#[derive(Default)]
struct Index {
    /// The hash of each item, indexed by ID.
    hashes: Vec<u64>,
    table: HashTable<u32>,
}

impl Index {
    fn add(&mut self, hash: u64) -> Result<u32, Stop> {
        let number = u32::try_from(self.hashes.len()).ok().filter(|&number| number < ID_LIMIT);
        let number = number.ok_or_else(Stop::out_of_memory)?;
        self.hashes.push(hash);
        self.insert(number);
        Ok(number)
    }

    fn retain(&mut self, kept: &[u32]) {
        assert!(kept.is_sorted_by(|one, next| one < next), "the IDs must be sorted and distinct");
        self.hashes = kept.iter().map(|&old| self.hashes[old as usize]).collect();
        self.table.clear();
        for number in (0..).take(kept.len()) {
            self.insert(number);
        }
    }

    fn insert(&mut self, number: u32) {
        self.table.insert_unique(self.hashes[number as usize], number, |&known| self.hashes[known as usize]);
    }
}

/// The exclusive upper bound on IDs. This value and all higher values are reserved for the search's
/// transition tables.
const ID_LIMIT: u32 = 1 << 31;

fn hash_of(item: &impl Hash) -> u64 {
    FxBuildHasher.hash_one(item)
}
