//! Measures how fast the system starts, fails over and recovers, so that the search can time its faults to
//! match.
//!
//! A fault that ends before the system has replaced its leader doesn't test the failover, which is when most
//! writes get lost. So before the first seed, one extra run isolates or stops the leader until another node
//! accepts writes. It then kills the leader briefly, to measure the recovery. The verdict of that run is
//! ignored.

use std::fmt::{self, Write as _};
use std::time::Duration;

use nemesis::{Kind, Link, Time};
use report::exit::CliError;
use report::signals::is_interrupted;
use runner::RealRun;
use serde_json::{Value, json};

use super::mix::Mix;
use super::process::{Ended, Launcher};
use super::recorded::record_of;
use crate::args::KeepArg;
use crate::plan::Job;

/// The lower bound on how long the calibration run waits for a failover. Without a failover timeout, the wait
/// is the search's `--for` time, clamped between `MIN_WAIT` and `MAX_WAIT`.
const MIN_WAIT: Duration = Duration::from_secs(4);
const MAX_WAIT: Duration = Duration::from_mins(1);
/// The time that the calibration run gets in addition to its wait for a failover.
const SLACK: Duration = Duration::from_secs(30);
/// The faults that can force a failover, in order of preference. A partition comes first, because it usually
/// takes longest to detect.
const LEADER_FAULTS: [Kind; 5] = [Kind::Partition, Kind::Pause, Kind::Kill, Kind::Power, Kind::Restart];

/// The measured speed of a system. The default describes a system that is fast in every respect.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(super) struct Calibration {
    pub(super) startup: Duration,
    /// The time from the end of the startup to the first fault, which waits for a successful write.
    pub(super) warmup: Duration,
    pub(super) failover: Failover,
    pub(super) recovery: Option<Duration>,
}

#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(super) enum Failover {
    /// There is only one node, the harness can't identify the leader, or no selected fault forces a failover.
    #[default]
    NotMeasured,
    /// A write succeeded under a new leader after this time.
    After(Duration),
    /// No other node took over within this time.
    NoneWithin(Duration),
}

/// True if the search should be calibrated. False if the user has set the timing of faults, if no fault can
/// force a failover, or if the cluster is external, where longer faults could disturb other users.
pub(super) fn is_needed(mix: &Mix) -> bool {
    let has_fixed_timing = ["interval", "schedule", "failover-time"].iter().any(|flag| mix.is_fixed(flag));
    !has_fixed_timing && !mix.has_running_nodes() && LEADER_FAULTS.iter().any(|kind| mix.has_fault(*kind))
}

/// Executes the calibration run. Returns the measured times, and the links on which one node called another.
/// Returns `None` if the run fails, and leaves it to the search's own runs to report the error.
pub(super) fn calibrate(
    mix: &Mix,
    launcher: &Launcher,
    budget: Duration,
) -> Result<Option<(Calibration, Vec<Link>)>, CliError> {
    let layout = &mix.plan().layout;
    let timeout = layout.failover_timeout();
    let wait = timeout.unwrap_or(budget.clamp(MIN_WAIT, MAX_WAIT));
    let leader_fault =
        LEADER_FAULTS.into_iter().find(|kind| layout.can_show_failover() && mix.has_fault(*kind));
    let restart = [Kind::Kill, Kind::Restart, Kind::Power].into_iter().find(|kind| mix.has_fault(*kind));

    let mut case = mix.plain_case();
    case.chosen.common.time_limit = Some((wait + SLACK).as_secs_f64());
    case.schedule = schedule(leader_fault, wait, restart);
    if case.schedule.is_none() {
        // Without faults, only the startup can be measured, so end the run almost immediately.
        case.chosen.common.time_limit = Some(0.1);
    }

    let directory = tempfile::tempdir().map_err(CliError::internal)?;
    let job = Job { repeats_failures: false, ..Job::new(case, directory.path().to_owned(), KeepArg::Never) };
    let Ended::Outcome(outcome) = launcher.run(job, &is_interrupted)? else { return Ok(None) };
    let Some(run) = record_of(&outcome)? else {
        return Ok(None);
    };
    // Check that the failover step ran, because it is skipped if no leader was ever seen.
    let first_fault = run.faults.first().map(report::InjectedFault::name);
    let has_waited = leader_fault.is_some_and(|kind| first_fault.is_some_and(|name| name == kind.name()));
    let calibration = Calibration::from_run(&run, has_waited.then_some(wait));
    Ok(Some((calibration, run.details.calls)))
}

fn schedule(leader_fault: Option<Kind>, wait: Duration, restart: Option<Kind>) -> Option<String> {
    let mut text = String::new();
    let mut add_step = |kind: Kind, end: &str| {
        let target = if kind == Kind::Partition { "shape = 'isolate-leader'" } else { "nodes = 'leader'" };
        let _ =
            writeln!(text, "[[step]]\nwhen = 'serving'\ndelay = '200ms'\n{end}\nfault = '{kind}'\n{target}");
    };
    if let Some(kind) = leader_fault {
        add_step(kind, &format!("lasting = '{}ms'\nheal-when = 'failover'", wait.as_millis().max(1)));
    }
    if let Some(kind) = restart {
        add_step(kind, "lasting = '100ms'");
    }
    (!text.is_empty()).then_some(text)
}

impl Calibration {
    /// Extracts the measurements from the calibration run. `wait` is the first fault's timeout for a
    /// failover, or `None` if it didn't wait for one.
    fn from_run(run: &RealRun, wait: Option<Duration>) -> Calibration {
        let mut failover = Failover::NotMeasured;
        if let Some((wait, fault)) = wait.zip(run.faults.first()) {
            // The fault's duration is the failover time, because it is healed as soon as the failover
            // completes.
            let lasted = fault.heal_requested.since(fault.began);
            let period = fault.began..=fault.heal_requested;
            let has_new_leader = run.details.leaders.iter().any(|change| period.contains(&change.at));
            failover = if has_new_leader && lasted < wait {
                Failover::After(rounded(lasted))
            } else {
                Failover::NoneWithin(wait)
            };
        }
        let duration = |seconds: f64| rounded(Duration::try_from_secs_f64(seconds).unwrap_or_default());
        Calibration {
            startup: duration(run.details.startup_s),
            warmup: run.faults.first().map_or_default(|fault| fault.began.since(Time::default())),
            failover,
            recovery: run.details.recovery_s.map(duration),
        }
    }

    pub(super) fn failover_time(&self) -> Option<Duration> {
        match self.failover {
            Failover::After(time) => Some(time),
            Failover::NotMeasured | Failover::NoneWithin(_) => None,
        }
    }

    pub(super) fn to_json(self) -> Value {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
        json!({
            "startup_s": self.startup.as_secs_f64(),
            "failover_s": seconds(self.failover_time()),
            "recovery_s": seconds(self.recovery),
        })
    }
}

/// Rounds up to a tenth of a second, because these times end up in command lines.
fn rounded(time: Duration) -> Duration {
    let tenths = u64::try_from(time.as_millis().div_ceil(100)).unwrap_or(u64::MAX);
    Duration::from_millis(tenths.saturating_mul(100))
}

impl fmt::Display for Calibration {
    /// Formats the times as in `startup 0.4 s, failover 17.2 s, recovery 1.3 s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "startup {:.1} s", self.startup.as_secs_f64())?;
        match self.failover {
            Failover::NotMeasured => {}
            Failover::After(time) => write!(f, ", failover {:.1} s", time.as_secs_f64())?,
            Failover::NoneWithin(time) => write!(f, ", no failover within {} s", time.as_secs_f64())?,
        }
        self.recovery.map_or(Ok(()), |time| write!(f, ", recovery {:.1} s", time.as_secs_f64()))
    }
}

#[cfg(test)]
mod tests {
    use nemesis::{Roles, Schedule, cluster};

    use super::*;

    #[test]
    fn schedule_is_valid_for_every_fault() {
        for kind in LEADER_FAULTS {
            let text = schedule(Some(kind), MAX_WAIT, Some(Kind::Kill)).unwrap();
            assert_eq!(Schedule::parse(&text, &Roles::single(cluster(3))).unwrap().steps.len(), 2, "{text}");
        }
    }

    #[test]
    fn failover_counts_only_if_it_happened_during_the_fault() {
        let measured = |leader_change: f64, wait| {
            let mut run = crate::conditions::tests::run(&[], &[]);
            let leaders = json!([{ "seconds": leader_change, "leader": "n2" }]);
            let details = json!({ "startup_s": 2.04, "recovery_s": 1.0, "leaders": leaders });
            run.details = serde_json::from_value(details).unwrap();
            for period in [["1s", "18.25s"], ["19s", "19.1s"]] {
                let [from, until] = period.map(|time| time.parse().unwrap());
                let kill = nemesis::Fault::Kill { nodes: cluster(1) };
                run.faults.push(report::InjectedFault::new(kill, from, until));
            }
            Calibration::from_run(&run, wait).to_string()
        };
        assert_eq!(measured(18.0, Some(MAX_WAIT)), "startup 2.1 s, failover 17.3 s, recovery 1.0 s");
        assert_eq!(measured(19.05, Some(MAX_WAIT)), "startup 2.1 s, no failover within 60 s, recovery 1.0 s");
        let without_write = measured(18.0, Some(Duration::from_secs(17)));
        assert_eq!(without_write, "startup 2.1 s, no failover within 17 s, recovery 1.0 s");
        assert_eq!(measured(18.0, None), "startup 2.1 s, recovery 1.0 s");
    }
}
