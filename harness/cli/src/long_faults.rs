//! Makes the faults of a schedule much longer, so that a recheck doesn't mistake a raised timeout for a fix.
//!
//! Time is stretched only while a fault is active. Faults therefore start and end in the same order, and the
//! gaps between them stay the same.

use std::ops::Range;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{End, Schedule, Sever, Span, Start, Step, Time, Wait};

const FACTOR: u32 = 20;
/// The minimum time to hold a connection after a lost request or response, as far as `MAX_TOTAL` allows. The
/// original fault often resets the connection quickly, which would never trigger a timeout.
const MIN_HOLD_TIME: Duration = Duration::from_secs(10);
const MAX_LENGTH: Duration = Duration::from_mins(1);
/// The total duration to divide among all lengthened faults. An unreduced run can have dozens of faults, and
/// must still fit into a recheck.
const MAX_TOTAL: Duration = Duration::from_mins(10);

/// A schedule whose faults were lengthened.
pub(crate) struct LongFaults {
    pub(crate) schedule: Schedule,
    /// The length of the longest fault.
    pub(crate) longest: Duration,
    /// The time to add to the run's time limit.
    pub(crate) extra_time: Duration,
}

impl LongFaults {
    /// Makes each fault about `FACTOR` times as long, or less if it is already long or there are many faults.
    /// Returns `None` if the schedule has no steps.
    pub(crate) fn new(mut schedule: Schedule) -> Option<LongFaults> {
        let limit = MAX_TOTAL.checked_div(schedule.steps.len().try_into().ok()?)?.min(MAX_LENGTH);
        let lengthen = |length: Duration| length.saturating_mul(FACTOR).min(limit).max(length);

        // Compute the time to add to each interval between fault starts and ends. Where faults overlap, use
        // the shortest fault's factor. A long fault's factor is capped, and would hardly stretch the short
        // fault.
        let periods = schedule.steps.iter().filter_map(period).collect_vec();
        let edges = periods.iter().flat_map(|period| [period.start, period.end]).sorted().dedup();
        let mut additions = Vec::new();
        for (from, to) in edges.tuple_windows() {
            let active = periods.iter().filter(|period| period.contains(&from));
            if let Some(length) = active.map(|period| period.end.since(period.start)).min() {
                additions.push((to, to.since(from).mul_f64(lengthen(length).div_duration_f64(length) - 1.0)));
            }
        }
        let added_by = |time: Time| -> Duration {
            additions.iter().filter(|(end, _)| *end <= time).map(|(_, added)| added).sum()
        };
        let stretch = |time: Time| time.after(added_by(time));

        let mut longest = Duration::ZERO;
        let mut extra_time = added_by(Time(u64::MAX));
        for step in &mut schedule.steps {
            let mut length = Duration::ZERO;
            if let Some(Range { start, end }) = period(step) {
                length = stretch(end).since(stretch(start));
                step.end = End::Until(stretch(end));
            } else if let End::Lasting(wait) = &mut step.end {
                length = lengthen(wait.mean().duration());
                if step.sever.is_some() {
                    step.sever = Some(Sever::Hold);
                    length = length.max(MIN_HOLD_TIME.min(limit));
                }
                *wait = Wait::Exactly(span(length));
                extra_time += length;
                // Lengthen the repeat interval too. Otherwise, the repetitions would overlap and block every
                // connection in a pool.
                if step.request_fault().is_some() {
                    step.every =
                        step.every.map(|every| Wait::Exactly(span(every.mean().duration() + length)));
                }
            }
            if let Start::At(at) = &mut step.start {
                *at = stretch(*at);
            }
            // If the fault heals on an event such as a failover, keep it active for its full length after
            // that event. Don't remove the trigger, because the next step may wait for it.
            if let Some(cue) = &mut step.heal_cue {
                cue.linger = span(length);
            }
            longest = longest.max(length);
        }
        schedule.until = schedule.until.map(|until| until.after(extra_time));
        Some(LongFaults { schedule, longest, extra_time })
    }
}

/// Returns the time during which a fault is active, if that is known in advance.
fn period(step: &Step) -> Option<Range<Time>> {
    let Start::At(at) = step.start else { return None };
    // A request fault starts whenever its request arrives, so with a relative duration its end is unknown
    // too.
    if step.request_fault().is_some() && matches!(step.end, End::Lasting(_)) {
        return None;
    }
    Some(at..step.until()?)
}

/// Moves every fault that has a fixed time by `delay`.
pub(crate) fn postpone(schedule: &mut Schedule, delay: Duration) {
    for step in &mut schedule.steps {
        if let Start::At(at) = &mut step.start {
            *at = at.after(delay);
        }
        if let End::Until(until) = &mut step.end {
            *until = until.after(delay);
        }
    }
    schedule.until = schedule.until.map(|until| until.after(delay));
}

pub(crate) fn span(length: Duration) -> Span {
    Span(Time::default().after(length).0)
}

#[cfg(test)]
mod tests {
    use nemesis::{Kind, NodeId, Role, Roles, cluster};

    use super::*;

    fn schedule(timings: &[&str]) -> Schedule {
        let steps =
            timings.iter().map(|timing| format!("{{ {timing}, fault = 'kill', nodes = 'one' }}")).join(",");
        Schedule::parse(&format!("step = [{steps}]"), &Roles::single(cluster(3))).unwrap()
    }

    #[test]
    fn reset_at_a_request_becomes_a_long_hold() {
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &Kind::GENERIC, false);
        let roles = Roles::new(vec![role("api", 1), role("db", 2)], 0);
        let text = "[[step]]\nfault = 'lose-response'\nnodes = 'api'\non.response = '*'\nsever = 'cut'\nlasting = '10ms'";
        let long = LongFaults::new(Schedule::parse(text, &roles).unwrap()).unwrap();
        assert_eq!((long.schedule.steps[0].sever, long.longest), (Some(Sever::Hold), MIN_HOLD_TIME));
    }

    #[test]
    fn faults_keep_their_order_and_gaps_and_each_gets_its_full_length() {
        let short = ["at = '1s', lasting = '1s'", "at = '3s', until = '9s'", "at = '8s', until = '10s'"];
        let expected =
            ["at = '1s', until = '21s'", "at = '22s', until = '92s'", "at = '72s', until = '112s'"];
        let long = LongFaults::new(schedule(&short)).unwrap();
        assert_eq!(long.schedule, schedule(&expected));
        assert_eq!((long.longest.as_secs(), long.extra_time.as_secs()), (70, 102));
        assert!(LongFaults::new(Schedule::default()).is_none());
    }

    #[test]
    fn failover_does_not_end_a_long_fault() {
        let long = LongFaults::new(schedule(&["when = 'serving', lasting = '2s', heal-when = 'failover'"]));
        let expected = "when = 'serving', lasting = '40s', heal-when = 'failover', linger = '40s'";
        assert_eq!(long.unwrap().schedule, schedule(&[expected]));
    }
}
