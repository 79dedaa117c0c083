//! Replay files: everything that determines a run, as JSON that can be read and edited.
//!
//! A seed only identifies a run as long as the simulator's random choices don't change. A reduced run has no
//! such seed at all, because its ops and faults weren't generated. The file therefore lists the environment,
//! the fault schedule in the usual format, and every op.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use history::Unreadable;
use nemesis::{Schedule, Span, Time, cluster};
use serde::{Deserialize, Serialize};
use workload::Workload;
use workload::registry::{self, Definition, Entry, Visitor};

use crate::checks::failure::FailedCheck;
use crate::run::options::RunOptions;
use crate::run::plan::Plan;
use crate::run::settings::SimSettings;
use crate::run::variant::Variant;
use crate::run::{CheckedRun, ObservedRun, RunConfig, RunResult};
use crate::shrink::recorded_ops::ReplayOp;
use crate::shrink::script::{self, NoScript};
use crate::shrink::{Case, NotShrunk, shrink};
use crate::system::System;
use crate::workloads::{OpSource, simulate};

/// A serializable description of a run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplayFile {
    /// The system's name. The cache's ring and unsharded modes are named `cache-ring` and `cache-unsharded`.
    pub system: String,
    /// The workload's name, such as `register`.
    pub workload: String,
    /// The seed for all remaining random choices, such as delays, timeouts and data lost in power cuts.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients.
    pub concurrency: usize,
    /// How long clients and faults are active, in nanoseconds. Serialized as a string such as `"1.5s"`.
    #[serde(with = "crate::durations::nanoseconds")]
    pub time_limit: u64,
    /// The settings of the simulated network, disks and nodes.
    pub settings: SimSettings,
    /// The names of the bugs that are switched on.
    pub bugs: Vec<String>,
    /// The fault schedule in TOML, with one string per line.
    pub schedule: Vec<String>,
    /// The client ops to replay.
    #[serde(rename = "asks")]
    pub ops: Vec<ReplayOp>,
}

/// Why a replay file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The file isn't valid JSON, or doesn't match the schema.
    #[error("{0}")]
    Json(#[from] serde_json::Error),
    /// The system is not simulated, or does not serve this workload.
    #[error("`system` is `{system}`, but the workload `{workload}` is simulated with `{needed}`")]
    System {
        /// The system that the file names.
        system: String,
        /// The system that serves the workload.
        needed: &'static str,
        /// The workload that the file names.
        workload: &'static Entry,
    },
    /// No system can be simulated with a workload of this name.
    #[error("`workload`: unknown workload `{0}`; known: {known}", known = simulated_workloads())]
    Workload(String),
    /// There is no such bug.
    #[error("`bugs`: {0}")]
    Bug(#[from] raft::UnknownBug),
    /// The schedule is invalid.
    #[error("`schedule`, {0}")]
    Schedule(#[from] nemesis::BadSchedule),
    /// An op is invalid for the workload, or its client or time is out of range.
    #[error("`asks`, op {index} of {of}: {problem}")]
    Op {
        /// The op's position in the file, counted from 1.
        index: usize,
        /// The number of ops.
        of: usize,
        /// A description of the problem.
        problem: String,
    },
    /// A value is out of range.
    #[error("{0}")]
    Invalid(&'static str),
}

/// Lists the workloads that any system can be simulated with.
fn simulated_workloads() -> String {
    let simulated = registry::entries().iter().filter(|entry| System::for_workload(entry).is_some());
    simulated.map(Entry::name).collect::<Vec<_>>().join(", ")
}

/// A run, with the history of its clients in JSON lines.
#[derive(Clone, Debug)]
pub struct RecordedRun {
    /// The run's outcome and statistics.
    pub result: RunResult,
    /// The client history as JSON Lines.
    pub history: Vec<u8>,
}

/// A reduced failure.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The replay file that reproduces the failure.
    pub file: ReplayFile,
    /// The result of running the replay file.
    pub recorded: RecordedRun,
    /// How many ops are left.
    pub ops: usize,
    /// How many faults are left.
    pub faults: usize,
    /// True if the reduction was interrupted, so the case may not be minimal.
    pub stopped: bool,
    /// True if the reduction ran out of budget, so the case may not be minimal.
    pub out_of_budget: bool,
    config: RunConfig,
}

impl Shrunk {
    /// Exports the failure as a script of inputs to the Raft cores, without disks or clients. The script is
    /// reduced further, unless `stop` is set.
    ///
    /// # Errors
    /// Fails if the Raft cores alone can't reproduce the failure.
    pub fn script(&self, stop: &AtomicBool) -> Result<String, NoScript> {
        script::export(&self.config, &self.recorded.result, stop)
    }
}

impl ReplayFile {
    /// Reads and checks a replay file.
    pub fn parse(text: &str) -> Result<ReplayFile, ReplayError> {
        let file: ReplayFile = serde_json::from_str(text)?;
        file.config()?;
        file.check_ops()?;
        Ok(file)
    }

    /// Builds the replay file for a case.
    fn from_case(case: &Case) -> ReplayFile {
        let RunConfig { seed, nodes, concurrency, time_limit, settings, schedule, bugs, .. } = case.config();
        let limit = Time::default().after(time_limit).0;
        ReplayFile {
            system: case.variant.name().to_owned(),
            workload: case.workload.name().to_owned(),
            seed,
            nodes,
            concurrency,
            time_limit: limit,
            settings,
            bugs: bugs.names(&case.variant.system.known_bugs()).into_iter().map(str::to_owned).collect(),
            schedule: schedule.to_toml().lines().map(str::to_owned).collect(),
            ops: case.ops.iter().filter(|op| op.is_final_read || op.time < limit).cloned().collect(),
        }
    }

    /// Returns the system that the file simulates, or `None` if the file names an unknown system.
    pub fn simulated(&self) -> Option<System> {
        Variant::from_name(&self.system).map(|variant| variant.system)
    }

    /// The file as JSON.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a replay file is serializable");
        text.push('\n');
        text
    }

    /// Replays the run.
    pub fn run(&self, options: RunOptions<'_>) -> Result<RecordedRun, ReplayError> {
        self.observe(options).map(RecordedRun::from)
    }

    /// Runs the file as [`ReplayFile::run`] does, and returns all failed checks instead of the history.
    ///
    /// # Errors
    /// The file is not valid.
    pub fn check(&self, options: RunOptions<'_>) -> Result<CheckedRun, ReplayError> {
        self.observe(options).map(CheckedRun::from)
    }

    fn observe(&self, options: RunOptions<'_>) -> Result<ObservedRun, ReplayError> {
        let config = self.config()?;
        let (variant, workload) = self.variant_and_workload()?;
        self.check_ops()?;
        Ok(simulate(variant, workload, &config, OpSource::Recorded(&self.ops), options))
    }

    /// Checks that every op is valid, and that a replay would issue it.
    fn check_ops(&self) -> Result<(), ReplayError> {
        let (_, workload) = self.variant_and_workload()?;
        let read = workload.visit(Reader);
        let of = self.ops.len();
        for (op, index) in self.ops.iter().zip(1..) {
            let bad = |problem: String| Err(ReplayError::Op { index, of, problem });
            if op.client >= self.concurrency as u64 {
                let (client, last) = (op.client, self.concurrency - 1);
                return bad(format!("`seat` is {client}; with this `concurrency`, the last is {last}"));
            }
            if !op.is_final_read && op.time >= self.time_limit {
                let (time, limit) = (Span(op.time), Span(self.time_limit));
                return bad(format!("`time` is {time}, but the `time_limit` of the run is {limit}"));
            }
            if let Err(error) = read(op) {
                return bad(error.to_string());
            }
        }
        Ok(())
    }

    /// Looks up the system and the workload, and checks that they fit together.
    fn variant_and_workload(&self) -> Result<(Variant, &'static Entry), ReplayError> {
        let unknown = || ReplayError::Workload(self.workload.clone());
        let workload = registry::find(&self.workload).ok_or_else(unknown)?;
        if let Some(variant) = Variant::from_name(&self.system)
            && variant.system.supports(workload)
        {
            return Ok((variant, workload));
        }
        let needed = System::for_workload(workload).ok_or_else(unknown)?;
        Err(ReplayError::System { system: self.system.clone(), needed: needed.name(), workload })
    }

    fn config(&self) -> Result<RunConfig, ReplayError> {
        if self.nodes == 0 || self.nodes > 9 {
            return Err(ReplayError::Invalid("`nodes`: from 1 to 9"));
        }
        if self.concurrency == 0 || self.concurrency > 1000 {
            return Err(ReplayError::Invalid("`concurrency`: from 1 to 1000 clients"));
        }
        if self.time_limit > MAX_TIME_LIMIT {
            return Err(ReplayError::Invalid("`time_limit`: at most a day"));
        }
        check_settings(&self.settings).map_err(ReplayError::Invalid)?;
        let (variant, _) = self.variant_and_workload()?;
        let bugs = variant.system.bugs(&self.bugs)?;
        let schedule = Schedule::parse_simulated(&self.schedule.join("\n"), &cluster(self.nodes))?;
        if schedule.names_clients() {
            return Err(ReplayError::Invalid("`schedule`: only links between nodes"));
        }
        Ok(RunConfig {
            seed: self.seed,
            nodes: self.nodes,
            concurrency: self.concurrency,
            time_limit: Duration::from_nanos(self.time_limit),
            settings: self.settings.clone(),
            schedule,
            bugs,
            power_cut: None,
        })
    }
}

/// Selects a function that checks whether a recorded op parses for a workload.
struct Reader;

impl Visitor for Reader {
    type Out = fn(&ReplayOp) -> Result<(), Unreadable>;

    fn visit<W: Workload>(self, _: Definition<W>) -> Self::Out {
        |op| op.read::<W::Op>().map(drop)
    }
}

/// The maximum time limit: one day, in nanoseconds.
const MAX_TIME_LIMIT: u64 = 86_400_000_000_000;

/// Checks settings that may have been edited by hand.
fn check_settings(settings: &SimSettings) -> Result<(), &'static str> {
    let (millisecond, minute) = (Duration::from_millis(1), Duration::from_mins(1));
    if [settings.link_delay.min, settings.link_delay.spread, settings.turn, settings.sync]
        .into_iter()
        .any(|wait| Duration::from_nanos(wait) > minute)
    {
        return Err("`settings`: `pace`, `turn` and `sync` are at most a minute");
    }
    let timers = [millisecond, settings.heartbeat, settings.election.0, settings.election.1, minute];
    if !timers.is_sorted() || settings.election.0 >= settings.election.1 {
        return Err("`settings`: heartbeats and elections need times from 1 ms to 1 minute, with \
             `heartbeat` <= `election[0]` < `election[1]`");
    }
    if !(millisecond..=minute).contains(&settings.call_timeout) {
        return Err("`settings`: `patience` is from a millisecond to a minute");
    }
    if !(1 << 10..=1 << 26).contains(&settings.segment_size) {
        return Err("`settings`: `segment_size` is from 1 KiB to 64 MiB");
    }
    if let Some((entries, usual, max, piece)) = settings.snapshots
        && (entries == 0 || usual > max || piece == 0)
    {
        return Err(
            "`settings`: `snapshots` needs an interval and a chunk size of at least 1, and the minimum \
             number of retained entries must not exceed the maximum",
        );
    }
    if settings.lease.is_some_and(|wrong| wrong >= 1_000) {
        return Err("`settings`: `lease` is less than 1000 thousandths");
    }
    if settings
        .limits
        .is_some_and(|limits| limits.sessions == 0 || limits.uncommitted == 0 || limits.value > 1 << 20)
    {
        return Err(
            "`settings`: `limits` need at least 1 session and 1 uncommitted byte, and values of at most 1 MiB",
        );
    }
    if settings.power_cut_within == Some(0) {
        return Err("`settings`: `power` is at least 1 change on a disk");
    }
    if [settings.append, settings.window, usize::from(settings.client_nodes)].contains(&0) {
        return Err("`settings`: `append`, `window` and `crowd` are at least 1");
    }
    Ok(())
}

impl Plan {
    /// Runs this seed, and returns the result along with the serialized client history.
    pub fn record(&self, seed: u64, options: RunOptions<'_>) -> RecordedRun {
        self.observe(&self.config(seed), options).into()
    }

    /// Returns the replay file for this seed's full, unreduced run.
    // This is public so that `sim-tests` can test it. A unit test in this crate would make Cargo compile and
    // optimize the whole simulator a second time.
    pub fn replay_file(&self, seed: u64) -> ReplayFile {
        let config = self.config(seed);
        let observed = self.observe(&config, RunOptions::none());
        ReplayFile::from_case(&Case::from_run(self, &config, &observed))
    }

    /// Reduces the failed run of this seed. `progress` receives the numbers of remaining ops and faults, and
    /// the total number of simulated events. If `stop` is set, returns the smallest case so far.
    ///
    /// # Errors
    /// Fails if the recorded ops don't reproduce the failure, or if `stop` is set before they do.
    pub fn shrink(
        &self,
        seed: u64,
        progress: &mut dyn FnMut(usize, usize, u64),
        stop: &AtomicBool,
    ) -> Result<Shrunk, NotShrunk> {
        self.shrink_failure(seed, None, progress, stop)
    }

    /// Reduces a run as [`Plan::shrink`] does, but preserves the given failure. `None` selects the run's
    /// first failure.
    ///
    /// # Errors
    /// Fails if the recorded ops don't reproduce the failure, or if `stop` is set before they do.
    pub fn shrink_failure(
        &self,
        seed: u64,
        failure: Option<&FailedCheck>,
        progress: &mut dyn FnMut(usize, usize, u64),
        stop: &AtomicBool,
    ) -> Result<Shrunk, NotShrunk> {
        let config = self.config(seed);
        let observed = self.observe(&config, RunOptions::none().until(stop));
        let first = observed.failures.first();
        let reason = failure
            .or(first)
            .map_or_else(|| observed.result.outcome.reason(), |failure| failure.reason.clone());
        let is_first = first.is_some_and(|first| first.reason == reason);
        let (case, out_of_budget) =
            shrink(&Case::from_run(self, &config, &observed), &reason, is_first, progress, stop)?;
        let file = ReplayFile::from_case(&case);
        // Run the reduced case once more to get its trace, even if `stop` is set. Run it from the replay
        // file, to verify that the file reproduces the failure.
        let mut replayed =
            file.observe(RunOptions::traced().with_core_inputs()).expect("a written file can be run");
        replayed.select(&reason).expect("the replay file must repeat the failure");
        let recorded = RecordedRun::from(replayed);
        Ok(Shrunk {
            file,
            ops: case.ops.len(),
            faults: case.faults.len(),
            stopped: stop.load(Ordering::Relaxed),
            out_of_budget,
            config: case.config(),
            recorded,
        })
    }
}

impl From<ObservedRun> for RecordedRun {
    fn from(ObservedRun { result, history, .. }: ObservedRun) -> RecordedRun {
        RecordedRun { result, history: history.to_json() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Applies `change` to a valid replay file, then serializes and parses the file.
    fn changed(change: impl FnOnce(&mut ReplayFile)) -> Result<ReplayFile, ReplayError> {
        let mut file = ReplayFile {
            system: "raft".into(),
            workload: "register".into(),
            seed: 1,
            nodes: 3,
            concurrency: 2,
            time_limit: 1_000_000_000,
            settings: SimSettings::plain(),
            bugs: Vec::new(),
            schedule: Vec::new(),
            ops: Vec::new(),
        };
        change(&mut file);
        ReplayFile::parse(&file.to_json())
    }

    /// A read at this time, by this client.
    fn ask(time: u64, client: u64) -> ReplayOp {
        ReplayOp {
            time,
            client,
            key: Some(history::Key::new("k1")),
            f: "read".into(),
            value: Value::Null,
            is_final_read: false,
        }
    }

    #[test]
    fn replay_file_is_read_as_written() {
        let last = ReplayOp { is_final_read: true, ..ask(2_000_000_000, 0) };
        let file = changed(|file| file.ops = vec![ask(999_999_999, 1), last]);
        let file = file.expect("final reads come after the end");
        assert_eq!(ReplayFile::parse(&file.to_json()).expect("it was just written"), file);
    }

    #[test]
    fn invalid_replay_file_is_rejected_with_reason() {
        for (bad, word) in [
            (changed(|file| file.system = "etcd".into()), "etcd"),
            (changed(|file| file.workload = "poker".into()), "poker"),
            (changed(|file| file.workload = "topic".into()), "unknown workload `topic`; known: register, "),
            (changed(|file| file.workload = "set-queue".into()), "is simulated with `cache`"),
            (changed(|file| file.nodes = 0), "nodes"),
            (changed(|file| file.concurrency = 0), "clients"),
            (changed(|file| file.time_limit = u64::MAX), "a day"),
            (changed(|file| file.bugs = vec!["heisenbug".into()]), "heisenbug"),
            (changed(|file| file.schedule = vec!["nonsense".into()]), "schedule"),
            (changed(|file| file.settings.link_delay.min = u64::MAX), "a minute"),
            (changed(|file| file.settings.heartbeat = Duration::ZERO), "heartbeats"),
            (changed(|file| file.settings.election.1 = Duration::ZERO), "elections"),
            (changed(|file| file.settings.segment_size = 0), "segment"),
            (changed(|file| file.settings.window = 0), "window"),
            (changed(|file| file.ops = vec![ask(0, 2)]), "op 1 of 1: `seat` is 2"),
            (changed(|file| file.ops = vec![ask(0, 1), ask(1_000_000_000, 0)]), "op 2 of 2: `time` is 1s"),
            (changed(|file| file.ops = vec![ReplayOp { f: "dance".into(), ..ask(0, 0) }]), "dance"),
        ] {
            let said = bad.err().map_or_default(|error| error.to_string());
            assert!(said.contains(word), "should speak of `{word}`: {said}");
        }
    }
}
