//! Reruns a failed simulation with other seeds (*variations*), so that `harness recheck` can tell whether its
//! bug is fixed.
//!
//! A reduced run depends on exact timing, which any change to the code alters, so only variation 0 replays
//! its list of operations. Odd-numbered variations inject its faults under the normal workload. The other
//! even-numbered variations use the original flags with a different seed.

mod stored;

use std::path::{Path, PathBuf};
use std::time::Duration;

use nemesis::{FaultList, Kind, Schedule};
use report::exit::CliError;
use report::flags::of;
use report::recheck::{FIRST_LONG_RUN, SavedFinding, Variations};
use report::series::Engine as _;
use report::signals::stop_on_signal;
use report::words::{program, quote};
use report::{RunDirectory, RunOutcome, SavedEngine};
use serde::{Deserialize, Serialize};
use sim::{Plan, ReplayFile, RunOptions, System};
use workload::registry;

use super::arguments::Arguments;
use super::failure::{REPLAY_FILE, SMALL_SCHEDULE_FILE, investigate};
use crate::args::Changes;
use crate::long_faults::{LongFaults, postpone};
use crate::sim::sentences::faults_flag;

/// The maximum number of runs for measuring a failure rate, within `MEASURING_TIME`.
const MAX_MEASURED_RUNS: u64 = 1000;
const MEASURING_TIME: Duration = Duration::from_secs(10);
/// The time that a variation gets beyond the reduced run's duration. Its operations are random, so they take
/// longer to trigger the bug.
const EXTRA_TIME: Duration = Duration::from_secs(2);
/// The time by which long faults are postponed if they tested nothing. A reduced run may inject its faults
/// before the first write, where they can't affect a fixed system.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The flags of the original `harness sim` command, and the seed that failed.
#[derive(Clone, Serialize, Deserialize)]
struct Sweep {
    system: String,
    options: Vec<(String, String)>,
    workload: String,
    nodes: u16,
    concurrency: usize,
    rate: f64,
    time_limit: Duration,
    faults: String,
    schedule: Option<String>,
    bugs: Vec<String>,
    seed: u64,
}

struct Simulations {
    name: String,
    seed: u64,
    original: Arguments,
    /// The arguments for variations that inject only the reduced run's faults. `None` if the run wasn't
    /// reduced.
    focused: Option<Arguments>,
    /// The arguments for the runs with long faults after the first, whose faults come `RETRY_DELAY` later.
    postponed: Option<Arguments>,
    /// The reduced run's replay file and its path. `None` if there is no such file, or if `--bug` or `--set`
    /// changed the system.
    replay: Option<(ReplayFile, PathBuf)>,
    /// The same variations with much longer faults, and the duration of the longest fault. They expose a
    /// "fix" that only raises a timeout.
    long: Option<(Box<Simulations>, Duration)>,
    threads: usize,
}

/// Returns the variations of the finding in `directory`.
pub(crate) fn variations(
    directory: &Path,
    saved: &SavedFinding,
    changes: &Changes,
) -> Result<Box<dyn Variations>, CliError> {
    let path = directory.join(REPLAY_FILE);
    let usage_error =
        |why: &dyn std::fmt::Display| CliError::usage(format_args!("{}: {why}", path.display()));
    let read = || {
        ReplayFile::parse(&history::read_text(&path).map_err(|why| usage_error(&why))?)
            .map_err(|why| usage_error(&why))
    };
    let (mut sweep, replay) = match saved.setup::<Sweep>()? {
        Some(sweep) => (sweep, path.exists().then(read).transpose()?),
        None => read().map(|file| (Sweep::from_replay(&file), Some(file)))?,
    };

    // Take the enabled bugs from the replay file, so that the user can turn one off by editing that file.
    if let Some(file) = &replay {
        sweep.bugs.clone_from(&file.bugs);
    }
    if let Some(bugs) = changes.bugs() {
        sweep.bugs = report::bugs::named("--bug", &sweep.system, &bugs)?;
    }
    sweep
        .options
        .extend(changes.settings.iter().map(|setting| (setting.name.clone(), setting.value.clone())));

    let focused = replay
        .as_ref()
        .map(|file| sweep.focused_on(file).arguments(Some(directory.join(SMALL_SCHEDULE_FILE))));
    let mut long = None;
    if let Some(file) = &replay
        && let Some((early, length)) = sweep.focused_on(file).with_long_faults(Duration::ZERO)
        && let Some((late, _)) = sweep.focused_on(file).with_long_faults(RETRY_DELAY)
    {
        let postponed = Some(late.arguments(None)?);
        long = Some((Box::new(Simulations { postponed, ..Simulations::new(&early, saved)? }), length));
    }
    let is_changed = changes.bugs().is_some() || !changes.settings.is_empty();
    Ok(Box::new(Simulations {
        focused: focused.transpose()?,
        replay: if is_changed { None } else { replay.map(|file| (file, path)) },
        long,
        ..Simulations::new(&sweep, saved)?
    }))
}

/// Writes `finding.json` into the directory of a failure. `run` is the coverage of the smallest run that
/// reproduces the failure.
pub(super) fn save_finding(
    arguments: &Arguments,
    seed: u64,
    signature: &str,
    run: &report::Coverage,
    directory: &RunDirectory,
) -> Result<(), CliError> {
    let mut saved = SavedFinding::new(SavedEngine::Sim, signature, run);
    saved.set_setup(&Sweep::from_plan(&arguments.plan, seed))?;
    if arguments.measures {
        let variations = variations(directory.path(), &saved, &Changes::default())?;
        saved.measure(&*variations, directory.path(), MAX_MEASURED_RUNS, MEASURING_TIME)?;
    }
    saved.write(directory)
}

impl Sweep {
    fn from_plan(plan: &Plan, seed: u64) -> Sweep {
        Sweep {
            system: plan.system.name().to_owned(),
            options: plan
                .options()
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            workload: plan.workload.name().to_owned(),
            nodes: plan.nodes,
            concurrency: plan.concurrency,
            rate: plan.rate,
            time_limit: plan.time_limit,
            faults: faults_flag(&plan.kinds),
            schedule: plan.schedule.as_ref().map(Schedule::to_toml),
            bugs: plan.bug_names().into_iter().map(str::to_owned).collect(),
            seed,
        }
    }

    fn focused_on(&self, reduced: &ReplayFile) -> Sweep {
        Sweep {
            nodes: reduced.nodes,
            time_limit: Duration::from_nanos(reduced.time_limit) + EXTRA_TIME,
            schedule: Some(reduced.schedule.join("\n")),
            ..self.clone()
        }
    }

    /// Returns these flags with a schedule of much longer faults, and the duration of the longest fault.
    /// The faults start `delay` later. Returns `None` if there are no scheduled faults.
    fn with_long_faults(mut self, delay: Duration) -> Option<(Sweep, Duration)> {
        let schedule =
            Schedule::parse_simulated(self.schedule.as_ref()?, &nemesis::cluster(self.nodes)).ok()?;
        let mut long = LongFaults::new(schedule)?;
        postpone(&mut long.schedule, delay);
        self.schedule = Some(long.schedule.to_toml());
        self.time_limit += long.extra_time + delay;
        Some((self, long.longest))
    }

    /// Converts the saved flags to validated arguments. `schedule_file` is the schedule's path, if any, and
    /// is printed in the repeat command.
    fn arguments(&self, schedule_file: Option<PathBuf>) -> Result<Arguments, CliError> {
        let usage_error =
            |why: &dyn std::fmt::Display| CliError::usage(format_args!("{}: {why}", SavedFinding::FILE));
        let system =
            System::named(&self.system).ok_or_else(|| usage_error(&"this system can't be simulated"))?;
        let schedule =
            self.schedule.as_ref().map(|text| Schedule::parse_simulated(text, &nemesis::cluster(self.nodes)));
        let schedule = schedule.transpose().map_err(|why| usage_error(&why))?;
        let available: Vec<Kind> = Kind::GENERIC.into_iter().filter(|kind| kind.is_simulated()).collect();
        let Ok(list) = self.faults.parse::<FaultList>();
        let kinds = match &schedule {
            Some(schedule) => schedule.kinds(),
            None => list.kinds(&available).map_err(|why| usage_error(&why))?,
        };
        let Sweep { nodes, concurrency, rate, time_limit, .. } = *self;
        let bugs = system.bugs(&self.bugs).map_err(|why| usage_error(&why))?;
        let workload = registry::find(&self.workload).filter(|workload| system.supports(workload));
        let workload = workload.ok_or_else(|| usage_error(&"unknown workload"))?;
        let mut plan = Plan {
            system,
            workload,
            nodes,
            concurrency,
            rate,
            time_limit,
            kinds,
            schedule,
            bugs,
            ..Plan::default()
        };
        for (name, value) in &self.options {
            plan.set_option(name, value).map_err(of("--set"))?;
        }
        Arguments::for_variations(plan, schedule_file).map_err(|why| usage_error(&why.why()))
    }
}

impl Simulations {
    /// Returns variations that differ only in their seed.
    fn new(sweep: &Sweep, saved: &SavedFinding) -> Result<Simulations, CliError> {
        Ok(Simulations {
            name: saved.name.clone(),
            seed: sweep.seed,
            original: sweep.arguments(None)?,
            focused: None,
            postponed: None,
            replay: None,
            long: None,
            threads: saved.threads,
        })
    }

    /// Returns the plan and the seed of a variation.
    fn variation(&self, number: u64) -> (&Arguments, u64) {
        let seed = self.seed.wrapping_add(number);
        if let Some(postponed) = &self.postponed
            && number > FIRST_LONG_RUN
        {
            return (postponed, seed);
        }
        match &self.focused {
            Some(focused) if number % 2 == 1 => (focused, seed),
            _ => (&self.original, seed),
        }
    }
}

impl Variations for Simulations {
    fn run(
        &self,
        number: u64,
        out: &Path,
        _: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let (arguments, seed) = self.variation(number);
        let (0, Some((file, path))) = (number, &self.replay) else {
            return Ok(arguments.outcome(seed, &arguments.run(seed, out)?));
        };
        let run = file.check(RunOptions::default().until(stop_on_signal())).map_err(CliError::usage)?;
        let mut outcome = arguments.outcome(file.seed, &run);
        if let Some(outcome) = &mut outcome {
            outcome.repeat = replay_command(path);
        }
        Ok(outcome)
    }

    fn save(&self, number: u64, out: &Path, outcome: &mut RunOutcome) -> Result<(), CliError> {
        // Variation 0 replays the saved run, so there is nothing new to save.
        if number == 0 && self.replay.is_some() {
            return Ok(());
        }
        let (arguments, seed) = self.variation(number);
        let run = arguments.run(seed, out)?;
        let same = run.failures.iter().find(|failure| failure.signature() == self.name);
        // There is no failure to save if the rerun was interrupted.
        let Some(selected) = same.or(run.failures.first()) else { return Ok(()) };
        let failure = investigate(arguments, out, seed, &run.result, selected)?;
        failure.save_alone(arguments)?;

        let mut example = report::Example::default();
        failure.describe_in(&mut example);
        let findings = outcome.finding.iter_mut().chain(&mut outcome.other_findings);
        for finding in findings.filter(|finding| finding.signature == selected.signature()) {
            finding.synopsis.clone_from(&example.synopsis);
        }
        if let Some(replay) = example
            .directory
            .as_ref()
            .map(|directory| directory.join(REPLAY_FILE))
            .filter(|file| file.exists())
        {
            outcome.repeat = replay_command(&replay);
        }
        outcome.directory = example.directory;
        Ok(())
    }

    fn with_long_faults(&self) -> Option<(&dyn Variations, Duration)> {
        let (variations, length) = self.long.as_ref()?;
        Some((&**variations, *length))
    }

    fn threads(&self) -> usize {
        self.threads
    }
}

fn replay_command(file: &Path) -> String {
    format!("{} sim --replay {}", program(), quote(&file.to_string_lossy()))
}
