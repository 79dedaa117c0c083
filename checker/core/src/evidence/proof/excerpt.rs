//! Keeps a small excerpt of a streamed history, from which `unproven` can decide whether too few ops
//! succeeded for a meaningful verdict.
//!
//! `unproven` doesn't count ops. It depends only on their kinds, outcomes and nodes, and on where they begin
//! and end relative to the nemesis lines. So an excerpt with one op for each such combination gives the same
//! result as the whole history.

use history::{Attempt, History, Kind, Line, Moment, NodeId, Observation, Operation, Outcome, Process};
use rustc_hash::{FxHashMap, FxHashSet};

use super::OpKinds;

/// Collects the part of a history that [`unproven`](super::unproven) needs.
pub struct Excerpt<O: Operation> {
    kept: History<O, O::Ret>,
    keeps_all: bool,
    /// Each process's in-flight op, and the number of nemesis lines before its invocation.
    open: FxHashMap<Process, (Attempt<O, O::Ret>, usize)>,
    /// The [`Class`] of each op that has completed since the last nemesis line. Only the first op of a class
    /// needs to be kept.
    classes: FxHashSet<Class>,
}

/// The properties of an op that matter to `unproven`, apart from where the op completes.
#[derive(PartialEq, Eq, Hash)]
struct Class {
    nemesis_lines_before: usize,
    node: Option<NodeId>,
    kinds: OpKinds,
    /// Whether the op was rejected. `None` if it ended with `fail` or `info`.
    is_rejected: Option<bool>,
}

impl<O: Operation> Excerpt<O> {
    /// Keeps a few ops per nemesis line. This is enough for every model except the event store.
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
        let mut kinds = OpKinds::default();
        kinds.add(&attempt.op);
        let is_rejected = ret.map(|ret| attempt.op.is_rejected(ret));
        let is_new =
            self.classes.insert(Class { nemesis_lines_before, node: attempt.node, kinds, is_rejected });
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

    /// Returns the excerpt as a history: the ops that were kept, the ops still in flight, and all nemesis
    /// lines.
    pub fn finish(mut self) -> History<O, O::Ret> {
        self.kept.attempts.extend(self.open.into_values().map(|(attempt, _)| attempt));
        self.kept.attempts.sort_by_key(|attempt| attempt.invoked.index);
        self.kept
    }
}
