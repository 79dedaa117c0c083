//! The rule for histories that are checked line by line, and not kept.
//!
//! The rule does not count ops. It asks which sorts there are, at which nodes, and where they begin and end
//! between the lines of the nemesis. So of all ops that agree in these respects, one is enough, and the rule
//! gives the same answer for this excerpt as for the history.

use history::{Attempt, History, Kind, Line, Moment, NodeId, Observation, Operation, Outcome, Process};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Sorts;
use crate::shared_sort::SharedSort as _;

/// Collects the part of a history that [`unproven`](super::unproven) needs.
pub struct Excerpt<O: Operation> {
    kept: History<O, O::Ret>,
    keeps_all: bool,
    /// The op of each process, and how many lines of the nemesis came before it.
    open: FxHashMap<Process, (Attempt<O, O::Ret>, usize)>,
    /// The classes of the ops that have ended since the last line of the nemesis.
    classes: FxHashSet<Class>,
}

/// All that the rule sees of an op, except for where it ends.
#[derive(PartialEq, Eq, Hash)]
struct Class {
    nemesis_lines_before: usize,
    node: Option<NodeId>,
    sorts: Sorts,
    /// `None` without an answer.
    is_refused: Option<bool>,
}

impl<O: Operation> Excerpt<O> {
    /// Keeps a few ops for each line of the nemesis. That is enough for all models but that of events.
    pub fn small() -> Excerpt<O> {
        let (open, classes) = Default::default();
        Excerpt { kept: History::default(), keeps_all: false, open, classes }
    }

    /// Keeps every op.
    pub fn whole() -> Excerpt<O> {
        Excerpt { keeps_all: true, ..Excerpt::small() }
    }

    /// Adds the next line of the history.
    pub fn push(&mut self, line: &Line<O, O::Ret>) {
        let index = match line {
            Line::Nemesis(op) => {
                self.kept.nemesis.push(op.clone());
                self.classes.clear();
                op.index
            }
            Line::Client(seen) => {
                self.observe(seen);
                seen.index
            }
        };
        self.kept.lines = self.kept.lines.max(index + 1);
    }

    fn observe(&mut self, seen: &Observation<O, O::Ret>) {
        let Observation { index, time, process, node, .. } = *seen;
        let at = Moment { index, time };
        let ret = match &seen.kind {
            Kind::Invoke(op) => {
                let (key, op) = (seen.key.clone(), op.clone());
                let outcome = Outcome::Info(String::new());
                let attempt = Attempt { process, node, key, op, invoked: at, completed: None, outcome };
                self.open.insert(process, (attempt, self.kept.nemesis.len()));
                return;
            }
            Kind::Ok(ret) => Some(ret),
            Kind::Fail(_) | Kind::Info(_) => None,
        };
        let Some((attempt, nemesis_lines_before)) = self.open.remove(&process) else { return };
        let mut sorts = Sorts::default();
        sorts.add(&attempt.op);
        let is_refused = ret.map(|ret| attempt.op.is_refused(ret));
        let is_new =
            self.classes.insert(Class { nemesis_lines_before, node: attempt.node, sorts, is_refused });
        if !is_new && !self.keeps_all {
            return;
        }
        let outcome = match &seen.kind {
            Kind::Ok(ret) => Outcome::Ok(ret.clone()),
            Kind::Fail(why) => Outcome::Fail(why.clone()),
            Kind::Info(why) => Outcome::Info(why.clone()),
            Kind::Invoke(_) => unreachable!("an invocation ends no op"),
        };
        self.kept.attempts.push(Attempt { completed: Some(at), outcome, ..attempt });
    }

    /// The ops that were kept, those that are still open, and all lines of the nemesis.
    pub fn finish(mut self) -> History<O, O::Ret> {
        self.kept.attempts.extend(self.open.into_values().map(|(attempt, _)| attempt));
        self.kept.attempts.shared_sort_by_key(|attempt| attempt.invoked.index);
        self.kept
    }
}
