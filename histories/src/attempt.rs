//! Pairs invocations with their completions to build the history that checkers consume.

use rustc_hash::FxHashMap;

use crate::names::{Key, Moment, NodeId, Process};
use crate::observation::{Kind, Line, NemesisOp, Observation, Outcome};

/// An operation with its invocation and, if known, its completion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attempt<Op, Ret> {
    /// The client.
    pub process: Process,
    /// The node that the client sent the request to.
    pub node: Option<NodeId>,
    /// The key, in workloads that have keys.
    pub key: Option<Key>,
    /// The op.
    pub op: Op,
    /// The index and time of the invocation.
    pub invoked: Moment,
    /// The index and time of the completion, or `None` if the history ends first.
    pub completed: Option<Moment>,
    /// The outcome, which is `Info` if the op never completed.
    pub outcome: Outcome<Ret>,
}

impl<Op: Clone, Ret: Clone> History<Op, Ret> {
    /// Returns the prefix of the history before index `line`.
    #[must_use]
    pub fn before(&self, line: u64) -> History<Op, Ret> {
        // Use plain loops, because iterator adapters would be monomorphized for each workload's op type.
        let mut earlier = History { lines: self.lines.min(line), ..History::default() };
        for attempt in &self.attempts {
            if attempt.invoked.index >= line {
                continue;
            }
            let mut attempt = attempt.clone();
            // An op that completes after the prefix is still open within it. Failed ops keep their outcome,
            // because they never took effect.
            if !attempt.failed() && attempt.completed.is_some_and(|end| end.index >= line) {
                attempt.completed = None;
                attempt.outcome = Outcome::Info("no response yet".to_owned());
            }
            earlier.attempts.push(attempt);
        }
        for op in &self.nemesis {
            if op.index < line {
                earlier.nemesis.push(op.clone());
            }
        }
        earlier
    }
}

impl<Op, Ret> Attempt<Op, Ret> {
    /// The result, if the op succeeded.
    pub fn ret(&self) -> Option<&Ret> {
        match &self.outcome {
            Outcome::Ok(ret) => Some(ret),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        }
    }

    /// True if the op definitely did not take effect.
    pub fn failed(&self) -> bool {
        matches!(self.outcome, Outcome::Fail(_))
    }

    /// True if the outcome is unknown: the op may take effect at any time after its invocation, or never.
    pub fn is_open(&self) -> bool {
        matches!(self.outcome, Outcome::Info(_))
    }
}

/// A whole history: the ops, and the faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct History<Op, Ret> {
    /// Client operations, in invocation order.
    pub attempts: Vec<Attempt<Op, Ret>>,
    /// Nemesis operations, in line order.
    pub nemesis: Vec<NemesisOp>,
    /// One more than the highest line index. This exceeds the number of lines if the indexes have gaps.
    pub lines: u64,
    /// The position and length of a truncated last line, which the reader ignored.
    pub torn: Option<Torn>,
}

/// An incomplete last line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Torn {
    /// The line number in the file, starting at 1.
    pub line: u64,
    /// The length of the line in bytes.
    pub bytes: usize,
}

impl<Op, Ret> Default for History<Op, Ret> {
    fn default() -> History<Op, Ret> {
        History { attempts: Vec::new(), nemesis: Vec::new(), lines: 0, torn: None }
    }
}

/// Builds a [`History`] incrementally by pairing invocations with completions.
#[derive(Clone, Debug)]
pub struct Pairing<Op, Ret> {
    history: History<Op, Ret>,
    /// The position in `attempts` of each process's open op.
    open: FxHashMap<Process, usize>,
}

impl<Op, Ret> Default for Pairing<Op, Ret> {
    fn default() -> Pairing<Op, Ret> {
        Pairing { history: History::default(), open: FxHashMap::default() }
    }
}

impl<Op, Ret> Pairing<Op, Ret> {
    /// Adds the next line, as returned by a [`Writer`](crate::Writer) or a [`Reader`](crate::Reader).
    pub fn push(&mut self, line: Line<Op, Ret>) {
        let index = match &line {
            Line::Nemesis(op) => op.index,
            Line::Client(seen) => seen.index,
        };
        self.history.lines = self.history.lines.max(index + 1);
        match line {
            Line::Nemesis(op) => self.history.nemesis.push(op),
            Line::Client(seen) => self.push_seen(seen),
        }
    }

    fn push_seen(&mut self, seen: Observation<Op, Ret>) {
        let Observation { index, time, process, node, key, kind } = seen;
        let at = Moment { index, time };
        let outcome = match kind {
            Kind::Invoke(op) => {
                self.open.insert(process, self.history.attempts.len());
                // A placeholder. The op's completion or `finish` sets the real outcome.
                let outcome = Outcome::Info(String::new());
                let attempt = Attempt { process, node, key, op, invoked: at, completed: None, outcome };
                return self.history.attempts.push(attempt);
            }
            Kind::Ok(ret) => Outcome::Ok(ret),
            Kind::Fail(why) => Outcome::Fail(why),
            Kind::Info(why) => Outcome::Info(why),
        };
        let open = self.open.remove(&process).expect("writers and readers reject unmatched completions");
        let attempt = &mut self.history.attempts[open];
        attempt.completed = Some(at);
        attempt.outcome = outcome;
        // Fall back to the completion's node, because Jepsen clients record the node there.
        attempt.node = attempt.node.or(node);
    }

    /// The history so far. Ops that are still open have an unknown outcome.
    pub fn history(&self) -> &History<Op, Ret> {
        &self.history
    }

    /// Ends the history. Ops that are still open end with `Info`.
    pub fn finish(mut self) -> History<Op, Ret> {
        for open in self.open.into_values() {
            let outcome = Outcome::Info("still open when the history ended".to_owned());
            self.history.attempts[open].outcome = outcome;
        }
        self.history
    }
}
