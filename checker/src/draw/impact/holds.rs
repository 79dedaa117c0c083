//! The intervals during which clients held locks, as defined by the [`lock`](crate::lock) model.

use checker_core::scan::succeeded;
use history::{Attempt, History, Key, Moment, Operation, Process};
use rustc_hash::FxHashMap;

/// The interval from a successful `acquire` until the client invokes `release` or its process ends with
/// `info`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Hold {
    pub(crate) key: Option<Key>,
    pub(crate) process: Process,
    /// The line that invokes the `acquire`.
    pub(crate) asked: u64,
    pub(crate) from: Moment,
    /// The end of the hold, or `None` if the lock is still held at the end of the history.
    pub(crate) to: Option<Moment>,
    /// The index of another hold of the same lock that was still active when this hold began.
    pub(crate) overlaps: Option<usize>,
}

impl Hold {
    /// Returns the index of the line at which the hold ends, or `u64::MAX` if it never ends.
    pub(crate) fn end(&self) -> u64 {
        self.to.map_or(u64::MAX, |to| to.index)
    }
}

/// All holds of a history, ordered by start.
#[derive(Default)]
pub(crate) struct Holds(pub(crate) Vec<Hold>);

impl Holds {
    /// Collects the holds. The result is empty if this is not a lock history, or if one client releases
    /// another client's mutex.
    pub(crate) fn from_history<O: Operation>(history: &History<O, O::Ret>) -> Holds {
        let mut holds: Vec<Hold> = Vec::new();
        // The holds of each process that have not ended. A process runs one op at a time.
        let mut open: FxHashMap<Process, Vec<usize>> = FxHashMap::default();
        for attempt in &history.attempts {
            let own = open.entry(attempt.process).or_default();
            let held = own.iter().position(|&hold| holds[hold].key == attempt.key);
            match (attempt.op.invocation().f.as_str(), held, succeeded(attempt)) {
                ("acquire", None, Some(from)) => {
                    own.push(holds.len());
                    let (key, process, asked) = (attempt.key.clone(), attempt.process, attempt.invoked.index);
                    holds.push(Hold { key, process, asked, from, to: None, overlaps: None });
                }
                ("release", Some(held), _) if !attempt.failed() => {
                    holds[own.swap_remove(held)].to = Some(attempt.invoked);
                }
                ("release", None, _) if is_anonymous_release(attempt) => return Holds::default(),
                ("acquire" | "release" | "write", ..) => {}
                _ => return Holds::default(),
            }
            if attempt.is_open() {
                for hold in own.drain(..) {
                    holds[hold].to = attempt.completed;
                }
            }
        }
        holds.sort_by_key(|hold| hold.from);

        // To detect an overlap, it is enough to compare each hold with the earlier hold that ends last.
        let mut ends_last: FxHashMap<Option<Key>, usize> = FxHashMap::default();
        for number in 0..holds.len() {
            let earlier = ends_last.entry(holds[number].key.clone()).or_insert(number);
            if *earlier != number && holds[*earlier].end() > holds[number].from.index {
                holds[number].overlaps = Some(*earlier);
            }
            if holds[number].end() > holds[*earlier].end() {
                *earlier = number;
            }
        }
        Holds(holds)
    }

    /// The holds that began while another client held the same lock.
    pub(crate) fn overlapping(&self) -> impl Iterator<Item = &Hold> {
        self.0.iter().filter(|hold| hold.overlaps.is_some())
    }
}

/// True if a successful release doesn't say which acquisition it ends (its value is null). A release that has
/// an ID may be a retry on behalf of a process that timed out.
fn is_anonymous_release<O: Operation>(release: &Attempt<O, O::Ret>) -> bool {
    let completion = release.ret().map(|ret| release.op.completion(ret));
    completion.is_some_and(|answer| answer.value.is_null() && answer.result != Some(false.into()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::draw::testing::{SECOND, Script};
    use crate::lock::Op;

    #[test]
    fn only_a_mutex_is_released_by_another_client() {
        let holds = |hold: Value, result: Value| {
            let mut script = Script::default();
            script.op([0, 1], "ok", "acquire", &hold).op([2, 3], "ok", "release", &hold).result(result);
            Holds::from_history(&script.history::<Op>()).0.len()
        };
        assert_eq!(holds(Value::Null, json!(true)), 0);
        assert_eq!([holds(Value::Null, json!(false)), holds(json!(7), json!(true))], [1, 1]);
    }

    #[test]
    fn hold_lasts_until_a_release_that_did_not_fail() {
        let none = &Value::Null;
        let mut script = Script::default();
        script.key("a").op_of(0, [0, 1], "ok", "acquire", none).op_of(0, [2, 3], "fail", "release", none);
        script.op_of(1, [2, 3], "ok", "acquire", none).result(json!(false));
        script.op_of(1, [4, 5], "ok", "acquire", none).op_of(1, [6, 7], "ok", "release", none);
        script.op_of(2, [7, 8], "ok", "acquire", none).op_of(0, [9, 10], "ok", "release", none);
        script.key("b").op_of(2, [10, 11], "info", "acquire", none).op_of(3, [3, 4], "ok", "acquire", none);
        script.key("a").op_of(4, [12, 13], "ok", "acquire", none);

        let seconds = |at: Moment| at.time / SECOND;
        let Holds(holds) = Holds::from_history(&script.history::<Op>());
        let seen = holds
            .iter()
            .map(|hold| (hold.process.0, seconds(hold.from), hold.to.map(seconds), hold.overlaps));
        assert_eq!(
            seen.collect::<Vec<_>>(),
            [
                (0, 1, Some(9), None),
                (3, 4, None, None),
                (1, 5, Some(6), Some(0)),
                (2, 8, Some(11), Some(0)),
                (4, 13, None, None),
            ]
        );
    }
}
