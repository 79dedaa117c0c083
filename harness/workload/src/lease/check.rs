//! Checks that no lease expires early, and that every lease eventually expires.
//!
//! A holder relies on its lease for the whole TTL, measured from its latest request for the lock, less any
//! time that clock faults explain. No other client may acquire the lock during that time. In the final phase,
//! earlier leases aren't renewed, so every lock must become free.

use std::collections::BTreeMap;
use std::time::Duration;

use checker::lock::{Leased, Op, Ret};
use checker::{Assessment, Budget, By, Checker, TimeUse, Verdict, Witness};
use history::{Attempt, History, Key};

use super::{Claim, EXPIRY_FACTOR, Purpose};
use crate::store::object;

/// A checker for lease expiry. The field is the TTL of each lease.
pub(super) struct LeasesEndOnTime(pub(super) Duration);

impl Checker<Op, Ret> for LeasesEndOnTime {
    fn name(&self) -> &'static str {
        "lease"
    }

    fn check(&self, history: &History<Op, Ret>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Op, Ret>, budget: &Budget) -> Assessment {
        let mut assessment = Leased(self.0).assess(history, budget);
        if let Some(witness) = never_freed(history, self.0) {
            assessment = assessment.with_violation("lease never expired", witness);
        }

        let mut remarks =
            vec![format!("each lease is assumed to last {} s (check --lease-time)", self.0.as_secs())];
        let is_final = |op: Op| match op {
            Op::Acquire(number) => Claim::from_number(number).purpose == Purpose::TakeAtEnd,
            _ => false,
        };
        if !history.attempts.iter().any(|attempt| is_final(attempt.op)) {
            remarks.push(format!(
                "not checked: that every lease ends; for that, add {} to the value of each `acquire` that is sent after \
                 all faults are healed and all renewals have stopped",
                Claim { hold: 0, purpose: Purpose::TakeAtEnd }.number()
            ));
        }
        assessment.remarks = remarks;
        assessment
    }

    fn time_use(&self, _: &Op) -> TimeUse {
        TimeUse::Required
    }
}

/// Finds a lock that stayed held for too long in the final phase. The witness is two denied acquires, between
/// which no client can have taken the lock.
fn never_freed(history: &History<Op, Ret>, lease: Duration) -> Option<Witness> {
    let mut first_rejections: BTreeMap<Option<&Key>, &Attempt<Op, Ret>> = BTreeMap::new();
    for attempt in history.attempts.iter().filter(|attempt| !attempt.failed()) {
        let (Op::Acquire(number), key) = (attempt.op, attempt.key.as_ref()) else { continue };
        if Claim::from_number(number).purpose != Purpose::TakeAtEnd || attempt.ret() != Some(&Ret::Refused) {
            first_rejections.remove(&key);
            continue;
        }
        let first = *first_rejections.entry(key).or_insert(attempt);
        let waited = Duration::from_nanos(attempt.invoked.time.saturating_sub(first.invoked.time));
        if waited >= EXPIRY_FACTOR * lease {
            let sentence = format!(
                "lock `{}` was refused for {} s after all faults were healed, although its lease of {} s \
                 was not renewed",
                object(key),
                waited.as_secs(),
                lease.as_secs(),
            );
            let by = By { engine: "the time of leases".into(), since: "every lease ends".into() };
            return Some(Witness::of_rule(by, sentence, &[first, attempt]));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use history::{Kind, Line, Observation, Pairing, Process};

    use super::*;

    const DONE: Kind<Op, Ret> = Kind::Ok(Ret::Done);
    const REJECTED: Kind<Op, Ret> = Kind::Ok(Ret::Refused);

    /// Checks a history of acquires, each given as (time in milliseconds, process, purpose, outcome). The
    /// process is also used as the hold ID.
    fn verdict(acquires: &[(u64, u64, Purpose, Kind<Op, Ret>)]) -> String {
        let mut pairing = Pairing::default();
        for (place, (millis, hold, purpose, end)) in (0..).zip(acquires.iter().cloned()) {
            let invoke = Kind::Invoke(Op::Acquire(Claim { hold, purpose }.number()));
            for (index, kind) in [(2 * place, invoke), (2 * place + 1, end)] {
                let (time, process, key) = (millis * 1_000_000, Process(hold), Some(Key::new("lock0")));
                pairing.push(Line::Client(Observation { index, time, process, node: None, key, kind }));
            }
        }
        match LeasesEndOnTime(Duration::from_secs(3)).check(&pairing.finish(), &Budget::default()) {
            Verdict::Invalid { witness } => witness.sentence,
            other => other.word().to_owned(),
        }
    }

    #[test]
    fn hold_lasts_from_its_last_acknowledged_extension() {
        for purpose in [Purpose::Renew, Purpose::Move(0)] {
            let taken_at = |millis, extension| {
                verdict(&[
                    (0, 1, Purpose::Take, DONE),
                    (2900, 1, purpose, extension),
                    (millis, 2, Purpose::Take, DONE),
                ])
            };
            assert!(taken_at(3100, DONE).contains("process 1 still held"));
            assert_eq!(taken_at(3100, REJECTED), "valid");
            assert!(taken_at(5800, DONE).contains("process 1 still held"));
            assert_eq!(taken_at(5900, DONE), "valid");
        }
    }

    #[test]
    fn lock_must_become_free_at_the_end() {
        let rejected_until = |millis, purpose, between| {
            let taken = (0, 1, Purpose::Take, DONE);
            verdict(&[
                taken,
                (1000, 2, purpose, REJECTED),
                (9000, 3, purpose, between),
                (millis, 2, purpose, REJECTED),
            ])
        };
        assert!(rejected_until(16_000, Purpose::TakeAtEnd, REJECTED).contains("was refused for 15 s"));
        assert_eq!(rejected_until(15_900, Purpose::TakeAtEnd, REJECTED), "valid");
        assert_eq!(rejected_until(16_000, Purpose::Take, REJECTED), "valid", "faults can restart the time");
        assert_eq!(rejected_until(16_000, Purpose::TakeAtEnd, Kind::Info(String::new())), "valid");
    }
}
