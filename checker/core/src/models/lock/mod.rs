//! Checks mutual exclusion for a lock.
//!
//! A client holds a lock from the completion of its `acquire` until it invokes `release`. If the release
//! definitely didn't happen (`fail`), the client still holds the lock. If any of its ops has an unknown
//! outcome (`info`), the client counts as crashed and holds no locks. The only rule is that two clients never
//! hold the same lock at the same time. Locks may therefore expire, and a client may acquire a lock that it
//! already holds.
//!
//! As JSON:
//!
//! - `"f":"acquire","value":7`: the value is an ID for this acquisition, or null. The completion adds
//!   `"result":false` if another client holds the lock.
//! - `"f":"release","value":7`: the completion adds `"result":false` if the client no longer held the lock.
//! - `"f":"write","value":3`: the value is the fencing token that `acquire` returned as its `result`. The
//!   completion adds `"result":false` if the write was rejected.
//!
//! With *fencing*, each holder gets a higher token than all earlier holders and sends it with every write.
//! The protected resource rejects a token if it has seen a higher one, which makes overlapping holders
//! harmless. So if a lock has both tokens and writes, only the tokens are checked.
//!
//! A [mutex](super::mutex) has the same ops, and anyone may release it.

mod clocks;
mod fencing;
mod turns;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use clocks::{Clocks, LeaseTimes};
use fencing::Fencing;
use history::{Attempt, Completion, History, Invocation, Key, Operation, Unreadable};
use serde_json::Value;
use turns::{LockEvent, Order, turns};

use crate::TimeUse;
use crate::assessment::Assessment;
use crate::evidence::explain::index;
use crate::interface::{Audit, Budget, Caveat, Checker};
use crate::linearizable::Linearizable;
use crate::models::ordered::{self, Clash};
use crate::models::{bad, bad_value, fields};
use crate::span::{Span, span_at};
use crate::verdict::{By, Verdict, Witness};

const HELD_TWICE: &str = "lock held twice";

/// An op on a lock. `Acquire` and `Release` carry the acquisition's ID, or 0 if it has none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Tries to acquire the lock.
    Acquire(u64),
    /// Releases the lock.
    Release(u64),
    /// Writes to the protected resource, with the fencing token that `acquire` returned.
    Write(u64),
}

/// The result of a lock op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// The op succeeded.
    Done,
    /// The op was rejected. For an acquire, another client held the lock. For a release, this client no
    /// longer held it. For a write, the fencing token was stale.
    Refused,
    /// The client acquired the lock with this fencing token, which must exceed all earlier tokens.
    Token(u64),
}

impl Ret {
    /// Returns `Done` if `done` is true, and `Refused` otherwise.
    pub fn from_done(done: bool) -> Ret {
        if done { Ret::Done } else { Ret::Refused }
    }
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, number) = match *self {
            Op::Acquire(hold) => ("acquire", hold),
            Op::Release(hold) => ("release", hold),
            Op::Write(token) => ("write", token),
        };
        Invocation { f: f.to_owned(), value: if number == 0 { Value::Null } else { number.into() } }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        // Ignore a string value, such as a request ID, on an acquire or release. A write rejects strings,
        // because its value is its fencing token.
        let is_ignored =
            invocation.value.is_null() || (invocation.value.is_string() && invocation.f != "write");
        let hold = if is_ignored { Some(0) } else { invocation.value.as_u64() };
        let hold = hold
            .ok_or_else(|| bad_value(&invocation.f, "the number of the hold, or null", &invocation.value));
        match invocation.f.as_str() {
            "acquire" => hold.map(Op::Acquire),
            "release" => hold.map(Op::Release),
            "write" => hold.map(Op::Write),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "acquire, release, write" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        let result = match *ret {
            Ret::Done => None,
            Ret::Refused => Some(Value::Bool(false)),
            Ret::Token(token) => Some(token.into()),
        };
        Completion { value: self.invocation().value, result }
    }

    /// Ignores extra data, such as a lease, in the `value` of an acquire or a release.
    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        if completion.value == Value::Bool(false) {
            return match &completion.result {
                None | Some(Value::Null | Value::Bool(false)) => Ok(Ret::Refused),
                Some(result) => {
                    Err(bad("result", &self.invocation().f, "false like its value, or left out", result))
                }
            };
        }
        if matches!(self, Op::Write(_)) && completion.value != true {
            fields::same_argument(self, completion)?;
        }
        match (self, &completion.result) {
            (_, None) | (Op::Release(_) | Op::Write(_), Some(Value::Null)) => Ok(Ret::Done),
            (_, Some(Value::Bool(done))) => Ok(Ret::from_done(*done)),
            (Op::Acquire(_), Some(result)) => match result.as_u64() {
                Some(token @ 1..) => Ok(Ret::Token(token)),
                _ => Err(bad("result", "acquire", "true, false or the number of the holder, from 1", result)),
            },
            (_, Some(result)) => Err(bad("result", &self.invocation().f, "true or false", result)),
        }
    }

    /// Counts only acquires as writes. A history needs a successful write to be conclusive, and releases and
    /// fenced writes prove nothing unless a client acquired the lock.
    fn is_write(&self) -> bool {
        matches!(self, Op::Acquire(_))
    }

    fn is_read(&self) -> bool {
        false
    }
}

/// Checks that no two clients hold a lock at the same time. For a lock with fencing, checks the tokens
/// instead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lock;

impl Checker<Op, Ret> for Lock {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        let keys_of = |counts: fn(&Attempt<Op, Ret>) -> bool| -> HashSet<Option<&Key>> {
            history.attempts.iter().filter(|one| counts(one)).map(|one| one.key.as_ref()).collect()
        };
        let written = keys_of(|one| matches!(one.op, Op::Write(_)) && !one.failed());
        let numbered = keys_of(|one| matches!(one.ret(), Some(Ret::Token(_))));
        let fenced: HashSet<Option<&Key>> = written.intersection(&numbered).copied().collect();
        let holders = (HELD_TWICE, check_holders(history, &fenced, &|_| false));
        if fenced.is_empty() {
            return Assessment::from_rules(vec![holders]);
        }
        let counts = |attempt: &&Attempt<Op, Ret>| {
            let is_numbered =
                matches!((attempt.op, attempt.ret()), (Op::Write(_), _) | (_, Some(Ret::Token(_))));
            is_numbered && fenced.contains(&attempt.key.as_ref())
        };
        let attempts = history.attempts.iter().filter(counts).cloned().collect();
        let numbers = History { attempts, nemesis: Vec::new(), ..*history };
        let fencing = Linearizable::new("lock", Fencing).check(&numbers, budget);
        Assessment::from_rules(vec![holders, ("fencing violation", fencing)])
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(writes_without_tokens)
    }
}

/// Reports a write that can't be checked because no `acquire` of its lock returned a fencing token.
fn writes_without_tokens(history: &History<Op, Ret>) -> Option<Caveat> {
    let numbered = history.attempts.iter().filter(|one| matches!(one.ret(), Some(Ret::Token(_))));
    let numbered: HashSet<Option<&Key>> = numbered.map(|one| one.key.as_ref()).collect();
    let mut writes =
        history.attempts.iter().filter(|one| matches!(one.op, Op::Write(_)) && one.ret().is_some());
    let unchecked = writes.find(|write| !numbered.contains(&write.key.as_ref()))?;
    Some(Caveat::Unchecked(format!(
        "the `write` at index {} is not checked: no `acquire` of its lock has the number of the holder as its result",
        unchecked.invoked.index
    )))
}

/// Checks mutual exclusion for locks with a lease of this duration. A client stops holding the lock when the
/// lease may have expired, measured from the invocation of its `acquire`. The lease may expire early by as
/// much as the history's clock faults explain, up to half of its duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leased(pub Duration);

impl Checker<Op, Ret> for Leased {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn time_use(&self, _: &Op) -> TimeUse {
        TimeUse::Required
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        let clocks = Clocks::from_lines(&history.nemesis);
        check_holders(history, &HashSet::new(), &|times| clocks.may_have_expired(self.0, times))
    }

    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        Assessment::from_rules(vec![(HELD_TWICE, self.check(history, budget))])
    }
}

/// Checks mutual exclusion for all locks that are not in `fenced`.
fn check_holders(
    history: &History<Op, Ret>,
    fenced: &HashSet<Option<&Key>>,
    may_have_expired: &dyn Fn(LeaseTimes) -> bool,
) -> Verdict {
    const SINCE: &str = "a lock has one holder";
    let order = Order::from_history(history);
    if order == Order::ByLine {
        return ordered::check(history, SINCE, |spans| held_twice(spans, fenced, may_have_expired, order));
    }

    // Lines with equal timestamps may be out of order, so check the whole history instead of bisecting for
    // the shortest invalid prefix. A prefix could omit a release that really came before an acquire with the
    // same timestamp.
    let spans: Vec<_> = history.attempts.iter().map(|attempt| span_at(attempt, u64::MAX)).collect();
    let Some(Clash { sentence, ops }) = held_twice(&spans, fenced, may_have_expired, order) else {
        return Verdict::Valid { linearization: None };
    };
    let ops: Vec<_> = ops.into_iter().map(|op| spans[op].attempt).collect();
    let by = By { engine: "order".into(), since: SINCE.into() };
    Verdict::Invalid { witness: Box::new(Witness::of_rule(by, sentence, &ops)) }
}

/// Finds the first time that a client gets a lock which another client holds.
fn held_twice(
    spans: &[Span<'_, Op>],
    fenced: &HashSet<Option<&Key>>,
    may_have_expired: &dyn Fn(LeaseTimes) -> bool,
    order: Order,
) -> Option<Clash> {
    let mut held: HashMap<Option<&Key>, usize> = HashMap::new();
    for (event, number) in turns(spans, order) {
        let span = &spans[number];
        let (key, process) = (span.attempt.key.as_ref(), span.attempt.process);
        let is_own = |holder: usize| spans[holder].attempt.process == process;
        let lasts = |holder: &usize| {
            let holder = spans[*holder].attempt;
            let times = LeaseTimes {
                requested: holder.invoked.time,
                granted: holder.completed.map_or(u64::MAX, |end| end.time),
                lost: span.attempt.completed.map_or(0, |end| end.time),
            };
            event != LockEvent::Acquired || !may_have_expired(times)
        };
        match (event, held.get(&key).copied().filter(lasts)) {
            (LockEvent::Acquired, Some(holder)) if !is_own(holder) && !fenced.contains(&key) => {
                let since = &spans[holder];
                let name = key.map_or_else(|| "the lock".to_owned(), |key| format!("lock `{key}`"));
                let sentence = format!(
                    "process {} still held {name} {} when process {process} got it {}",
                    since.attempt.process,
                    index(since),
                    index(span)
                );
                return Some(Clash { sentence, ops: vec![holder, number] });
            }
            (LockEvent::Acquired, _) => drop(held.insert(key, number)),
            (LockEvent::Released, Some(holder)) if is_own(holder) => drop(held.remove(&key)),
            (LockEvent::Released, _) => {}
            (LockEvent::Left, _) => held.retain(|_, holder| !is_own(*holder)),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use history::{Kind, Line, Observation, Pairing, Process};

    use super::*;

    /// Checks a history given as lines such as `1 acquire`, `1 ok`, `1 write 7` and `1 refused`.
    fn verdict(lines: &[&str]) -> String {
        let mut pairing = Pairing::default();
        for (index, line) in (0..).zip(lines) {
            let (process, what) = line.split_once(' ').unwrap();
            let kind = match what {
                "acquire" => Kind::Invoke(Op::Acquire(0)),
                "release" => Kind::Invoke(Op::Release(0)),
                "ok" => Kind::Ok(Ret::Done),
                "refused" => Kind::Ok(Ret::Refused),
                "fail" => Kind::Fail("refused".to_owned()),
                "info" => Kind::Info("no answer".to_owned()),
                numbered => match numbered.split_once(' ').unwrap() {
                    ("write", number) => Kind::Invoke(Op::Write(number.parse().unwrap())),
                    (_, number) => Kind::Ok(Ret::Token(number.parse().unwrap())),
                },
            };
            let process = Process(process.parse().unwrap());
            let seen = Observation { index, time: index, process, node: None, key: None, kind };
            pairing.push(Line::Client(seen));
        }
        match Lock.check(&pairing.finish(), &Budget::default()) {
            Verdict::Invalid { witness } => witness.sentence,
            other => other.word().to_owned(),
        }
    }

    const HELD: [&str; 2] = ["1 acquire", "1 ok"];

    #[test]
    fn lock_has_one_holder() {
        let then = |more: &[&str]| verdict(&[&HELD, more].concat());
        let twice = "process 1 still held the lock (index 1) when process 2 got it (index 3)";
        assert_eq!(then(&["2 acquire", "2 ok"]), twice);
        assert_eq!(then(&["2 acquire", "1 release", "2 ok", "1 ok"]), "valid");
        assert_eq!(then(&["1 release", "1 info", "2 acquire", "2 ok"]), "valid");
        assert_eq!(then(&["1 acquire", "1 ok", "1 release", "1 ok", "2 acquire", "2 ok"]), "valid");
    }

    #[test]
    fn fenced_lock_checks_only_tokens() {
        let twice = ["1 acquire", "1 ok 1", "2 acquire", "2 ok 2"];
        assert_ne!(
            verdict(&[&HELD[..], &["2 acquire", "2 ok", "2 write 7", "2 ok"]].concat()),
            "valid",
            "no numbers"
        );
        let then = |more: &[&str]| verdict(&[&twice, more].concat());
        let is_invalid = |more: &[&str]| then(more) != "valid";
        assert!(is_invalid(&[]), "without writes, a lock has one holder");
        assert!(is_invalid(&["3 write 1", "3 fail"]), "nothing was written");
        assert_eq!(then(&["2 write 2", "2 ok", "1 write 1", "1 refused"]), "valid");
        assert_eq!(then(&["1 write 1", "2 write 2", "2 ok", "1 ok"]), "valid", "they were open together");
        assert_eq!(then(&["2 write 2", "1 write 1", "1 ok", "2 ok"]), "valid", "the same in the other order");
        assert_eq!(
            then(&["2 write 2", "2 ok", "1 write 1", "1 ok"]),
            "process 1's write with the number 1 (index 7) was accepted, though process 2 had written with 2 (index 5)"
        );
        assert!(is_invalid(&["2 write 2", "2 ok", "2 write 2", "2 refused"]));
        // Only the pending write with token 5 explains the rejection of token 2. It must have taken effect,
        // so accepting token 2 afterwards is a violation.
        assert!(is_invalid(&[
            "1 write 1",
            "1 ok",
            "3 write 5",
            "2 write 2",
            "2 refused",
            "2 write 2",
            "2 ok"
        ]));
        assert_eq!(then(&["1 write 1", "1 refused", "2 write 2", "2 ok"]), "valid", "1 was written before");
    }

    #[test]
    fn fencing_tokens_must_increase() {
        let then = |numbers: [&str; 2]| {
            verdict(&["1 acquire", numbers[0], "2 acquire", numbers[1], "2 write 7", "2 ok"])
        };
        assert_eq!(then(["1 ok 3", "2 ok 7"]), "valid");
        assert_ne!(then(["1 ok 7", "2 ok 7"]), "valid");
        assert_ne!(then(["1 ok 8", "2 ok 7"]), "valid");
    }

    #[test]
    fn crashed_client_holds_no_lock() {
        assert_eq!(verdict(&["1 acquire", "1 ok", "1 acquire", "1 info", "2 acquire", "2 ok"]), "valid");
        assert_ne!(verdict(&["1 acquire", "1 ok", "1 acquire", "2 acquire", "2 ok", "1 info"]), "valid");
    }

    #[test]
    fn unclear_responses_are_rejected() {
        let read = |value: Value, result| Op::Acquire(0).read_completion(&Completion { value, result });
        assert_eq!(read(Value::Null, Some(7.into())), Ok(Ret::Token(7)));
        assert_eq!(read(7.into(), None), Ok(Ret::Done));
        assert_eq!(read(false.into(), None), Ok(Ret::Refused));
        assert_eq!(read(Value::Null, Some(false.into())), Ok(Ret::Refused));
        // Reject `null` too, because a Python client may record `None` to mean that the lock was already
        // held.
        for unclear in [0.into(), "refused".into(), Value::Null] {
            assert!(read(Value::Null, Some(unclear)).is_err());
        }
    }

    #[test]
    fn failed_or_foreign_release_keeps_lock_held() {
        let then = |more: &[&str]| verdict(&[&HELD, more].concat());
        for release in [["1 release", "1 fail"], ["3 release", "3 ok"]] {
            let said = then(&[&release[..], &["2 acquire", "2 ok"]].concat());
            assert_eq!(said, "process 1 still held the lock (index 1) when process 2 got it (index 5)");
        }
        assert_eq!(verdict(&["1 acquire", "1 info", "2 acquire", "2 ok"]), "valid");
        assert_eq!(then(&["2 acquire", "2 refused"]), "valid");
        assert_eq!(then(&["1 release", "1 refused", "2 acquire", "2 ok"]), "valid", "it had expired");
    }
}
