//! Checks bounded staleness for registers with client-side caching.
//!
//! The ops and their JSON are the same as for a [register](super::register), and written values must be
//! unique. A read is invalid if its value was definitely overwritten more than [`CachedReads::max`] before
//! the read began. A value is definitely overwritten once another write, invoked after the value's own write
//! completed, has also completed.
//!
//! Time during which a node was paused doesn't count, because a paused server can't send invalidations.

use std::collections::HashMap;
use std::time::Duration;

use history::{Attempt, History, Key, Moment};
use nemesis::{Fault, Kind};

use super::register::{Op, Ret};
use crate::TimeUse;
use crate::evidence::explain::index;
use crate::evidence::proof;
use crate::interface::{Audit, Budget, Checker};
use crate::models::interned::Shown;
use crate::models::ordered::{self, Clash};
use crate::models::unique_values;
use crate::span::Span;
use crate::verdict::Verdict;

/// Checks that no read exceeds the staleness bound.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CachedReads {
    /// How long a value may be read after it was replaced.
    pub(crate) max: Duration,
}

impl Default for CachedReads {
    /// Allows 250 ms of staleness: the 100 ms that `cache-server` guarantees, plus a margin for busy
    /// machines.
    fn default() -> CachedReads {
        CachedReads { max: Duration::from_millis(250) }
    }
}

impl Checker<Op, Ret> for CachedReads {
    fn name(&self) -> &'static str {
        "cached-reads"
    }

    fn time_use(&self, _: &Op) -> TimeUse {
        TimeUse::Required
    }

    fn check(&self, history: &History<Op, Ret>, _: &Budget) -> Verdict {
        let clock = Clock::from_history(history);
        let max = u64::try_from(self.max.as_nanos()).unwrap_or(u64::MAX);
        ordered::check(history, "every value is written once", |spans| {
            let mut keys: HashMap<Option<&Key>, Vec<usize>> = HashMap::new();
            for (number, span) in spans.iter().enumerate() {
                keys.entry(span.attempt.key.as_ref()).or_default().push(number);
            }
            let mut clashes: Vec<Clash> =
                keys.values().filter_map(|ops| outdated(spans, ops, &clock, max).err()).collect();
            clashes.sort_by(|one, other| one.ops.cmp(&other.ops));
            clashes.into_iter().next()
        })
    }

    fn audit(&self) -> Option<Audit<Op, Ret>> {
        Some(|history| {
            unique_values::repeated(history, "a value", |attempt| {
                written_value(attempt).map(|value| (attempt.key.as_ref(), value))
            })
        })
    }
}

/// Returns the value that an op tried to write. A compare-and-set counts unless it reported a mismatch.
fn written_value(attempt: &Attempt<Op, Ret>) -> Option<u64> {
    match (attempt.op, attempt.ret()) {
        (Op::Read, _) | (Op::Cas { .. }, Some(Ret::Swapped(false))) => None,
        (Op::Write(value) | Op::Cas { to: value, .. }, _) => Some(value),
    }
}

/// A clock that stops while any node is paused.
struct Clock {
    /// The beginning and the end of each pause, in order and without overlaps.
    pauses: Vec<(u64, u64)>,
}

impl Clock {
    fn from_history(history: &History<Op, Ret>) -> Clock {
        // The process stops after the first `pause` line and resumes before the last `heal-pause` line, so
        // the interval between these lines covers the whole pause.
        let mut all: Vec<(u64, u64)> = Vec::new();
        let mut open: Vec<(Fault, u64, u64)> = Vec::new();
        for line in &history.nemesis {
            let Some(fault) = proof::fault(line).filter(|fault| fault.kind() == Kind::Pause) else {
                continue;
            };
            let known = open.iter().position(|(other, ..)| *other == fault);
            match (line.f.starts_with(proof::HEAL), known) {
                (false, None) => open.push((fault, line.time, u64::MAX)),
                (true, Some(place)) if open[place].2 == u64::MAX => open[place].2 = line.time,
                (true, Some(place)) => {
                    let (_, from, _) = open.swap_remove(place);
                    all.push((from, line.time));
                }
                _ => {}
            }
        }
        all.extend(open.into_iter().map(|(_, from, _)| (from, u64::MAX)));
        all.sort_unstable();
        let mut pauses: Vec<(u64, u64)> = Vec::new();
        for (from, to) in all {
            match pauses.last_mut() {
                Some(last) if from <= last.1 => last.1 = last.1.max(to),
                _ => pauses.push((from, to)),
            }
        }
        Clock { pauses }
    }

    /// Returns the time elapsed up to `time`, excluding pauses.
    fn at(&self, time: u64) -> u64 {
        let before = self.pauses.iter().take_while(|(from, _)| *from < time);
        time - before.map(|(from, to)| (*to).min(time) - from).sum::<u64>()
    }
}

/// An entry in the list of acknowledged writes, which is sorted by completion time.
struct Ended {
    time: u64,
    /// The invocation line and span index of the last-invoked write, among the entries up to this one.
    latest: (u64, usize),
}

/// Checks that each read of one key returned a written value that was at most `max` nanoseconds out of date.
fn outdated(spans: &[Span<'_, Op>], ops: &[usize], clock: &Clock, max: u64) -> Result<(), Clash> {
    let mut writes: HashMap<u64, usize> = HashMap::new();
    let mut ended: Vec<Ended> = Vec::new();
    for number in ops {
        let span = &spans[*number];
        let Some(value) = written_value(span.attempt) else { continue };
        if unique_values::replaces(span.attempt, writes.get(&value).map(|earlier| spans[*earlier].attempt)) {
            writes.insert(value, *number);
        }
        if let Some(Moment { time, .. }) = span.when().to {
            ended.push(Ended { time: clock.at(time), latest: (span.from(), *number) });
        }
    }
    ended.sort_by_key(|write| write.time);
    let mut latest = (0, 0);
    for write in &mut ended {
        latest = latest.max(write.latest);
        write.latest = latest;
    }
    for number in ops {
        let span = &spans[*number];
        let Some(Ret::Value(value)) = span.ret() else { continue };
        let says = |why: String, others: Vec<usize>| {
            let shown = value.map_or("nothing".to_owned(), |value| Shown(value).to_string());
            let sentence = format!("process {} read {shown} {}, {why}", span.attempt.process, index(span));
            Err(Clash { sentence, ops: others.into_iter().chain([*number]).collect() })
        };
        let written = match value {
            None => None,
            Some(value) => match writes.get(value) {
                None => return says("but no client wrote that".to_owned(), vec![]),
                Some(write) if spans[*write].attempt.failed() => {
                    return says(
                        format!("but that write had failed {}", index(&spans[*write])),
                        vec![*write],
                    );
                }
                Some(write) if spans[*write].from() > span.end() => {
                    return says(
                        format!("but its write began later {}", index(&spans[*write])),
                        vec![*write],
                    );
                }
                Some(write) => Some(*write),
            },
        };
        let began = clock.at(span.attempt.invoked.time);
        let before = ended.partition_point(|write| write.time.saturating_add(max) < began);
        let Some(Ended { latest: (from, other), .. }) = before.checked_sub(1).map(|last| &ended[last]) else {
            continue;
        };
        if written.is_none_or(|write| spans[write].end() < *from) {
            let since = spans[*other].when().to.map_or(0, |to| began - clock.at(to.time));
            let replaced = &spans[*other];
            let why = format!(
                "which process {}'s write had replaced {} ms before {}",
                replaced.attempt.process,
                since / 1_000_000,
                index(replaced)
            );
            return says(why, written.into_iter().chain([*other]).collect());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use history::{Line, NemesisOp, Observation, Pairing, Process};
    use serde_json::json;

    use super::*;

    const MS: u64 = 1_000_000;

    /// Checks a sequential history. Each entry has a time in milliseconds, an op and its result.
    fn verdict(ops: &[(u64, Op, Ret)], pause: Option<(u64, u64)>) -> String {
        let mut lines = Vec::new();
        for (time, op, ret) in ops {
            lines.push((*time, history::Kind::Invoke(*op)));
            lines.push((time + 1, history::Kind::Ok(*ret)));
        }
        let mut pairing = Pairing::default();
        let fault = |index, time: u64, f: &str| {
            let value = json!({ "nodes": ["n1"], "evidence": {} });
            Line::Nemesis(NemesisOp { index, time: time * MS, f: f.to_owned(), value, error: None })
        };
        let pause = pause
            .map(|(from, to)| [(from, "pause"), (from, "pause"), (to, "heal-pause"), (to, "heal-pause")]);
        let mut faults: Vec<_> = pause.into_iter().flatten().collect();
        faults.reverse();
        let mut index = 0;
        for (time, kind) in lines {
            while let Some((at, f)) = faults.pop_if(|(at, _)| *at <= time) {
                pairing.push(fault(index, at, f));
                index += 1;
            }
            let (process, node, key) = (Process(0), None, Some(Key::new("k")));
            pairing.push(Line::Client(Observation { index, time: time * MS, process, node, key, kind }));
            index += 1;
        }
        match (CachedReads { max: Duration::from_millis(100) }).check(&pairing.finish(), &Budget::default()) {
            Verdict::Invalid { witness } => witness.sentence,
            other => other.word().to_owned(),
        }
    }

    fn write(time: u64, value: u64) -> (u64, Op, Ret) {
        (time, Op::Write(value), Ret::Written)
    }

    fn read(time: u64, value: Option<u64>) -> (u64, Op, Ret) {
        (time, Op::Read, Ret::Value(value))
    }

    #[test]
    fn outdated_value_may_be_read_for_a_while() {
        let after = |time| verdict(&[write(0, 1), write(10, 2), read(time, Some(1))], None);
        assert_eq!(after(50), "valid");
        assert_eq!(
            after(250),
            "process 0 read 1 (index 5), which process 0's write had replaced 239 ms before (index 3)"
        );
        assert_eq!(verdict(&[write(0, 1), read(50, None)], None), "valid");
        assert!(verdict(&[write(0, 1), read(500, None)], None).starts_with("process 0 read nothing"));
        assert_eq!(verdict(&[write(0, 1), read(500, Some(1))], None), "valid");
    }

    #[test]
    fn successful_cas_counts_as_a_write() {
        let after_cas = |swapped, value| {
            let cas = (10, Op::Cas { from: 1, to: 2 }, Ret::Swapped(swapped));
            verdict(&[write(0, 1), cas, read(500, Some(value))], None)
        };
        assert_eq!(after_cas(true, 2), "valid");
        assert!(after_cas(true, 1).contains("had replaced"));
        assert!(after_cas(false, 2).ends_with("no client wrote that"));
    }

    #[test]
    fn unknown_value_is_invalid() {
        let said = verdict(&[write(0, 1), read(5, Some(9))], None);
        assert_eq!(said, "process 0 read 9 (index 3), but no client wrote that");
    }

    #[test]
    fn time_of_a_pause_does_not_count() {
        let ops = [write(0, 1), write(10, 2), read(950, Some(1))];
        assert_eq!(verdict(&ops, Some((20, 900))), "valid");
        assert_ne!(verdict(&ops, Some((20, 700))), "valid");
    }
}
