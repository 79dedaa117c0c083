//! Runs one linearizability search on the operations of one key, and verifies any linearization that it
//! finds.

use history::Attempt;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::engine::events::events;
use crate::engine::meter::{Meter, Stop};
use crate::engine::numbering::{DataType, Op, StateId, States};
use crate::engine::setup::Setup;
use crate::engine::{Problem, Solution};
use crate::evidence::certificate::small;

/// The result that the search requires of an operation: the recorded result, or any result.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Expect {
    RecordedResult,
    AnyResult,
    /// The operation may return anything, or do nothing at all.
    MaybeNoEffect,
}

/// The timing and result constraints on one operation. In a slice of calls, `calls[i]` describes operation
/// `i` of the [`Partition`].
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub invoked: u64,
    /// The history index by which the operation must have taken effect. If `None`, the operation may take
    /// effect at any time after its invocation, or never.
    pub deadline: Option<u64>,
    /// The index at which the client stopped waiting.
    pub completed: Option<u64>,
    pub expect: Expect,
}

impl Call {
    pub(super) fn from_attempt<Op, Ret>(attempt: &Attempt<Op, Ret>) -> Call {
        let completed = attempt.completed.map(|moment| moment.index);
        let invoked = attempt.invoked.index;
        let call = Call { invoked, deadline: completed, completed, expect: Expect::RecordedResult };
        if attempt.is_open() { call.with_unknown_outcome() } else { call }
    }

    pub(super) fn with_unknown_outcome(self) -> Call {
        Call { deadline: None, expect: Expect::AnyResult, ..self }
    }
}

/// A group of operations that the model treats identically, represented by the position of one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Class {
    pub position: usize,
    pub expect: Expect,
}

/// The operations of one key and their model, without the user's types.
pub(super) trait Partition {
    fn class(&self, position: usize, expect: Expect) -> Class;

    /// Creates the table of model states for a new search. It contains only the initial state, which has
    /// ID 0.
    fn begin<'m>(&'m self, classes: &[Class], meter: &'m Meter) -> Result<Box<dyn StateTable + 'm>, Stop>;
}

pub(super) trait StateTable: States {
    /// Returns the `Debug` string of a result with which the operation at `position` takes the model from
    /// state `from` to state `to`.
    fn result(&mut self, from: StateId, position: usize, to: StateId) -> Option<String>;
}

pub(super) enum Decision {
    /// A linearization, with one entry per operation. Each entry holds that operation's own position.
    Order(Vec<Class>),
    /// The operations are not linearizable, but every prefix that ends before the history index `stuck` is.
    NoOrder { stuck: u64 },
}

type Engine = fn(&Problem<'_>) -> Result<Solution, Stop>;

struct Classified<'a> {
    partition: &'a dyn Partition,
    classes: Vec<Class>,
}

impl DataType for Classified<'_> {
    fn begin<'m>(&'m self, meter: &'m Meter) -> Result<Box<dyn States + 'm>, Stop> {
        Ok(self.partition.begin(&self.classes, meter)?)
    }
}

pub(super) fn solve(
    partition: &dyn Partition,
    calls: &[Call],
    engine: Engine,
    meter: &Meter,
) -> Result<Decision, Stop> {
    let mut data_type = Classified { partition, classes: Vec::new() };
    let mut ids = FxHashMap::default();
    let mut ops = Vec::with_capacity(calls.len());
    for (position, call) in calls.iter().enumerate() {
        let class = *ids.entry(partition.class(position, call.expect)).or_insert_with_key(|&class| {
            data_type.classes.push(class);
            small(data_type.classes.len() - 1)
        });
        ops.push(Op { class, is_open: call.deadline.is_none(), only_looks: false });
    }
    let setup = Setup::default();
    let events = events(&mut calls.iter().map(|call| (call.invoked, call.deadline)), setup.mutant);

    let order = match engine(&Problem {
        ops: &ops,
        events: &events,
        data_type: &data_type,
        setup,
        meter,
        turn: 0,
    })? {
        Solution::Order(order) => order.into_iter().map(|position| position as usize).collect::<Vec<_>>(),
        Solution::NoOrder { stuck, .. } => {
            let stuck = stuck.and_then(|position| calls[position as usize].deadline);
            return Ok(Decision::NoOrder { stuck: stuck.unwrap_or(0) });
        }
    };

    // Verify the order against real time and the model, so that a bug in an engine can't let a test pass.
    assert!(respects_real_time(calls, &order), "the order found by the checker contradicts the history");
    let order: Vec<Class> =
        order.into_iter().map(|position| Class { position, expect: calls[position].expect }).collect();
    replay(&mut *partition.begin(&order, meter)?, order.len())?;
    Ok(Decision::Order(order))
}

/// True if the order has every required operation, repeats none, and puts each before its deadline.
fn respects_real_time(calls: &[Call], order: &[usize]) -> bool {
    let mut is_placed = vec![false; calls.len()];
    let mut now = 0;
    for &position in order {
        now = calls[position].invoked.max(now);
        if is_placed[position] || calls[position].deadline.is_some_and(|deadline| deadline < now) {
            return false;
        }
        is_placed[position] = true;
    }
    calls.iter().zip(is_placed).all(|(call, is_placed)| is_placed || call.deadline.is_none())
}

/// Replays operations `0..steps` of `table` in order, backtracking if the model is nondeterministic. Returns
/// the initial state, followed by the state after each operation.
pub(super) fn replay(table: &mut dyn StateTable, steps: usize) -> Result<Vec<StateId>, Stop> {
    let mut path = Vec::new();
    let mut visited = FxHashSet::default();
    let mut stack = vec![(0, 0)];
    while let Some((step, state)) = stack.pop() {
        path.truncate(step);
        path.push(state);
        if step == steps {
            return Ok(path);
        }
        for next in table.after(state, small(step))? {
            if visited.insert((step + 1, next)) {
                stack.push((step + 1, next));
            }
        }
    }
    panic!(
        "the model rejected an order that it had accepted: its step function must depend only on its arguments"
    );
}
