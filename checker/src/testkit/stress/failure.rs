//! Reduces and describes a failed scenario.

use std::fmt::Debug;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::{Duration, Instant};

use history::text::count;

use super::rounds::{self, Call};
use super::scenario::{Part, Scenario};
use super::worker::{Activity, CONSTRUCTING, DROPPING};
use crate::testkit::{CheckError, Model};

/// Reduction stops once the current scenario has failed this many more times while all its simpler variants
/// passed.
const CONFIRMATIONS: u32 = 4;

pub(super) enum Cause<Ret> {
    NotLinearizable(Vec<Call<Ret>>),
    Panic(Activity, String),
    Hang(Vec<Activity>, Duration),
    /// The linearizability check gave no verdict, for example because it ran out of time.
    Unchecked(CheckError),
}

/// Reduces `scenario` to the simplest variant that fails with the same kind of cause. Stops early if `test`
/// returns `None`, which means that a worker has hung.
///
/// A racy variant can pass by luck. We therefore rerun the current scenario after each pass over its
/// variants, and stop only when it has failed `CONFIRMATIONS` times. A rarer race thus gets more attempts.
pub(super) fn reduce<Op: Clone, Ret>(
    mut scenario: Arc<Scenario<Op>>,
    mut cause: Cause<Ret>,
    time_limit: Duration,
    mut test: impl FnMut(&Arc<Scenario<Op>>) -> Option<Result<u64, Cause<Ret>>>,
) -> (Arc<Scenario<Op>>, Cause<Ret>) {
    let started = Instant::now();
    let mut confirmations = 0;
    while confirmations < CONFIRMATIONS {
        let mut variants = scenario.without_one();
        variants.extend(scenario.less_concurrent());
        // Removing two operations yields quadratically many variants, so try that only after the other
        // variants have passed repeatedly.
        if confirmations >= CONFIRMATIONS / 2 {
            variants.extend(scenario.without_two());
        }
        for candidate in variants.into_iter().map(Arc::new).chain([Arc::clone(&scenario)]) {
            if started.elapsed() >= time_limit {
                return (scenario, cause);
            }
            let found = match test(&candidate) {
                None => return (scenario, cause),
                Some(Err(found)) if discriminant(&found) == discriminant(&cause) => found,
                Some(_) => continue,
            };
            confirmations = if Arc::ptr_eq(&candidate, &scenario) { confirmations + 1 } else { 0 };
            scenario = candidate;
            cause = found;
            break;
        }
    }
    (scenario, cause)
}

impl<Ret: Clone + Debug> Cause<Ret> {
    /// Formats the scenario, followed by what went wrong.
    pub(super) fn describe<Op: Clone + Debug>(
        &self,
        scenario: &Scenario<Op>,
        model: &Model<Op, Ret>,
    ) -> String {
        let mut ops: Vec<_> = scenario.ops.iter().map(|(_, op)| format!("{op:?}")).collect();
        let name = |&activity: &Activity| match activity {
            CONSTRUCTING => "the constructor".to_owned(),
            DROPPING => "the destructor".to_owned(),
            index => format!("{} ({})", ops[index], label(scenario.ops[index].0)),
        };
        let explanation = match self {
            Cause::NotLinearizable(calls) => {
                for call in calls {
                    ops[call.index] = format!("{} → {:?}", ops[call.index], call.result);
                }
                match model.check(&rounds::history(scenario, calls)) {
                    Err(error) => error.to_string(),
                    Ok(()) => {
                        "the model changed its verdict\n  hint: `step` must depend only on its arguments"
                            .to_owned()
                    }
                }
            }
            Cause::Panic(activity, message) => format!("{} panicked: {message}", name(activity)),
            Cause::Hang(activities, timeout) => format!(
                "{} didn't return within {timeout:?}\n  hint: if the call is only slow, raise `Stress::hang_timeout`",
                activities.iter().map(name).collect::<Vec<_>>().join(" and ")
            ),
            // Replace the default message, whose hint recommends `Stress`. The user is already using it.
            Cause::Unchecked(CheckError::OutOfTime | CheckError::OutOfMemory) => {
                "the check ran out of time or memory\n  \
                 hint: lower `Stress::threads`, or raise `Model::time_limit` and `Model::memory_limit`"
                    .to_owned()
            }
            Cause::Unchecked(error) => error.to_string(),
        };

        let size = count(ops.len(), "operation");
        let mut lines = vec![format!("the stress test failed in a scenario of {size}")];
        for part in scenario.ops.chunk_by(|one, next| one.0 == next.0) {
            let part_ops: Vec<_> = ops.drain(..part.len()).collect();
            lines.push(format!("  {}: {}", label(part[0].0), part_ops.join(", ")));
        }
        lines.push(explanation);
        lines.join("\n")
    }
}

fn label(part: Part) -> String {
    match part {
        Part::Prefix => "at the start".to_owned(),
        Part::Thread(thread) => format!("thread {thread}"),
        Part::Suffix => "at the end".to_owned(),
    }
}
