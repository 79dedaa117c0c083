//! The flags that `harness run` and `harness sim` share, and their validation.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use history::text::count;
use nemesis::{FaultList, Kind, Roles, Schedule, Step, Time};
use report::exit::CliError;
use report::flags::{in_seconds, seconds, unknown};
use report::{Output, bugs};
use runner::systems::Lookup;
use serde::{Deserialize, Serialize};
use workload::registry::{self, Entry};

use super::values::NodeCount;

/// The system that a command tests without `--system`.
pub(crate) const DEFAULT_SYSTEM: &str = "raft";

/// The flags that decide both a real and a simulated run.
#[derive(Args, Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct Common {
    /// System to test: a name [see: harness list systems], a system file such as ./system.toml, a Compose
    /// file, or the URL of an external cluster such as `postgres://USER@HOST/DATABASE` [default: raft]
    #[arg(long, value_name = "SYSTEM")]
    pub(crate) system: Option<String>,

    /// Operations to execute, and the guarantee to check [see: harness list workloads] [default: depends on
    /// the system; raft: register]
    #[arg(short, long, value_name = "WORKLOAD")]
    pub(crate) workload: Option<String>,

    /// Comma-separated faults to inject; `all` selects every fault that the system should tolerate and this
    /// command supports [see: harness list faults]. A fault can name a target, as in kill:etcd.majority or
    /// 'partition:app->db'. `requests` injects faults at each request between roles [default: none]
    #[arg(long, value_name = "FAULTS")]
    pub(crate) nemesis: Option<FaultList>,

    /// Number of nodes; ROLE=N sets it for one role, and is repeatable [default: depends on the system,
    /// usually 3]
    #[arg(long = "nodes", value_name = "[ROLE=]N")]
    #[serde(rename = "nodes")]
    pub(crate) node_counts: Vec<NodeCount>,

    /// The system's default number of nodes, used if `--nodes` is not given.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) usual_nodes: Option<u16>,

    /// Number of concurrent clients, or a multiple of the number of nodes, such as 2n [default: 2n; SQL
    /// databases: 12]
    #[arg(long, value_name = "N|Nn", allow_hyphen_values = true)]
    pub(crate) concurrency: Option<String>,

    /// Total operations per second across all clients; 0 is unlimited [default: 0 for real processes, 100 for
    /// an external cluster, 50 in virtual time, 30 in the simulator; a system file can set its own]
    #[arg(long, value_name = "OPS_PER_S", allow_negative_numbers = true)]
    pub(crate) rate: Option<f64>,

    /// How long to run clients and inject faults, before the faults are healed and the final reads start
    /// [default: 30, or long enough for `run` to inject each kind of fault once; with --schedule, until the
    /// last fault is healed]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    pub(crate) time_limit: Option<f64>,

    /// Inject the faults in this schedule file instead of random ones. Every run saves its own schedule as
    /// schedule.toml
    #[arg(long, value_name = "FILE", conflicts_with = "nemesis")]
    pub(crate) schedule: Option<PathBuf>,

    /// Enable a known bug of the system, by name or number; repeatable [see: harness list bugs]
    #[arg(long, value_name = "NAME")]
    pub(crate) bug: Vec<String>,

    /// Make the verdict unknown if any requested kind of fault had no effect; `run` already does so for the
    /// kinds that --nemesis names
    #[arg(long)]
    pub(crate) strict: bool,
}

/// The flags that say where the results go.
#[derive(Args, Debug)]
pub(crate) struct Destination {
    /// Output directory; each run (in the simulator, each failing run) gets its own subdirectory
    #[arg(long, value_name = "DIR", default_value = "histories/runs")]
    pub(crate) out: PathBuf,

    #[command(flatten)]
    pub(crate) output: Output,
}

/// The largest supported cluster. Used to check whether a rejected schedule only needs more nodes.
const MAX_NODES: u16 = 15;
/// The default time limit.
const TIME_LIMIT: Duration = Duration::from_secs(30);

impl Common {
    pub(crate) fn system(&self) -> &str {
        self.system.as_deref().unwrap_or(DEFAULT_SYSTEM)
    }

    pub(crate) fn nemesis(&self) -> FaultList {
        self.nemesis.clone().unwrap_or_default()
    }

    /// Returns the workload that `--workload` names, or else the system's default workload.
    pub(crate) fn registered_workload(&self) -> Result<&'static Entry, CliError> {
        if let Some(name) = &self.workload {
            let known: Vec<&str> = registry::entries().iter().map(Entry::name).collect();
            return registry::find(name).ok_or_else(|| unknown("--workload", "workload", name, &known));
        }
        // Ignore an unknown system here, because it is reported when the system is validated.
        let system = runner::systems::find(self.system(), &Lookup::default()).ok();
        let default = system.map(|system| system.protocol().spec().default_workload());
        Ok(default.unwrap_or_else(registry::default))
    }

    /// Returns the number of nodes. Fails unless it is between 1 and `max`.
    pub(crate) fn nodes(&self, max: u16) -> Result<u16, CliError> {
        let nodes = self.node_count();
        if (1..=max).contains(&nodes) {
            return Ok(nodes);
        }
        Err(CliError::usage(format_args!("--nodes {nodes}: must be between 1 and {max}")))
    }

    fn node_count(&self) -> u16 {
        self.chosen_nodes().or(self.usual_nodes).unwrap_or(3)
    }

    /// Returns the count from the last `--nodes N` that has no role prefix.
    pub(crate) fn chosen_nodes(&self) -> Option<u16> {
        self.node_counts.iter().rfind(|nodes| nodes.role.is_none()).map(|nodes| nodes.count)
    }

    /// Returns the counts from all `--nodes ROLE=N` flags, by role.
    pub(crate) fn role_nodes(&self) -> BTreeMap<String, u16> {
        self.node_counts.iter().filter_map(|nodes| Some((nodes.role.clone()?, nodes.count))).collect()
    }

    /// Parses `--concurrency` into a number of clients. The value is a count such as `6`, or `2n` for twice
    /// the number of nodes. Fails unless the result is between 1 and `max`.
    pub(crate) fn concurrency(&self, max: usize) -> Result<usize, CliError> {
        clients(self.concurrency.as_deref().unwrap_or("2n"), self.node_count(), max)
    }

    /// Sets the number of clients, unless the user passed `--concurrency`.
    pub(crate) fn default_concurrency(&mut self, clients: usize) {
        self.concurrency.get_or_insert(clients.to_string());
    }

    pub(crate) fn rate(&self, default: f64) -> Result<f64, CliError> {
        match self.rate.unwrap_or(default) {
            rate if rate.is_finite() && rate >= 0.0 => Ok(rate),
            rate => Err(CliError::usage(format_args!(
                "--rate {rate:?}: expected ops per second, or 0 for unlimited"
            ))),
        }
    }

    /// Reads the `--schedule` file for a simulated cluster. Rejects roles, and steps that need real
    /// processes.
    pub(crate) fn schedule(&self) -> Result<Option<Schedule>, CliError> {
        if let Some(role) = self.role_nodes().keys().next() {
            return Err(CliError::usage(format_args!(
                "--nodes: there is no role `{role}`; this system has only one kind of node"
            )));
        }
        let roles = Roles::single(nemesis::cluster(self.node_count()));
        let Some(path) = &self.schedule else { return Ok(None) };
        let text = history::read_text(path).map_err(|error| wrong_schedule(Some(path), &error))?;
        let schedule = parse_schedule(&text, Some(path), &roles)?;
        if schedule.steps.iter().any(|step| step.moment.is_some()) {
            return Err(CliError::usage(
                "--schedule: the field `on` needs real processes; use `harness run`",
            ));
        }
        if schedule.steps.iter().any(Step::needs_processes) {
            return Err(CliError::usage(
                "--schedule: steps that react to the system need real processes; use `harness run`",
            ));
        }
        if let Some(kind) = schedule.kinds().into_iter().find(|kind| !kind.is_simulated()) {
            return Err(CliError::usage(format_args!(
                "--schedule: the fault `{kind}` needs real processes; use `harness run`"
            )));
        }
        Ok(Some(schedule))
    }

    /// Returns `--time-limit`, which must not exceed `max`. The default is one second after the schedule's
    /// last heal, or `TIME_LIMIT` without a schedule.
    pub(crate) fn time_limit(
        &self,
        schedule: Option<&Schedule>,
        max: Duration,
    ) -> Result<Duration, CliError> {
        self.time_limit_for(schedule.and_then(Schedule::last), max)
    }

    /// Like `time_limit`, but takes the time of the schedule's last heal instead of the schedule.
    pub(crate) fn time_limit_for(
        &self,
        last_heal: Option<Time>,
        max: Duration,
    ) -> Result<Duration, CliError> {
        match (self.time_limit, last_heal) {
            (Some(limit), _) => seconds("--time-limit", limit, max),
            // Add a second, so that clients observe the system after the last heal.
            (None, Some(last_heal)) => Ok(last_heal.since(Time::default()) + Duration::from_secs(1)),
            (None, None) => Ok(TIME_LIMIT),
        }
    }

    /// Whether a time limit was given.
    pub(crate) fn is_limited(&self) -> bool {
        self.time_limit.is_some()
    }

    /// The names of the bugs to enable.
    pub(crate) fn bugs(&self) -> Result<Vec<String>, CliError> {
        bugs::named("--bug", self.system(), &self.bug)
    }
}

/// Returns a line that lists the faults that `--nemesis all` omits because the cluster is too small, or an
/// empty string if there are none.
pub(crate) fn left_out_of_all(kinds: &[Kind], nodes: u16) -> String {
    if kinds.is_empty() {
        return String::new();
    }
    format!("not injected, because they need more than {}: {}\n", count(nodes, "node"), Kind::join(kinds))
}

fn wrong_schedule(path: Option<&Path>, why: &dyn Display) -> CliError {
    match path {
        Some(path) => CliError::usage(format_args!("--schedule {}: {why}", path.display())),
        None => CliError::usage(format_args!("the schedule of the case: {why}")),
    }
}

/// Parses a schedule. `path` is only used in error messages, and is `None` if the schedule comes from a case
/// file.
pub(crate) fn parse_schedule(text: &str, path: Option<&Path>, roles: &Roles) -> Result<Schedule, CliError> {
    let wrong = |why: &dyn Display| wrong_schedule(path, why);
    let nodes = roles.nodes().len();
    Schedule::parse(text, roles).map_err(|error| {
        let fits_larger_cluster = Schedule::parse_simulated(text, &nemesis::cluster(MAX_NODES)).is_ok();
        if fits_larger_cluster && roles.as_slice().len() == 1 {
            wrong(&format_args!("{error}; the cluster is too small with --nodes {nodes}"))
        } else {
            wrong(&error)
        }
    })
}

fn clients(text: &str, nodes: u16, max: usize) -> Result<usize, CliError> {
    let digits = text.strip_suffix('n').unwrap_or(text);
    let times = if text.ends_with('n') { usize::from(nodes) } else { 1 };
    let number = match digits {
        "" if text == "n" => Some(1),
        // Treat an overflow as `usize::MAX`, so that it is reported as too many clients.
        digits if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            Some(digits.parse().unwrap_or(usize::MAX))
        }
        _ => None,
    };
    match number.map(|number| number.saturating_mul(times)) {
        Some(count) if (1..=max).contains(&count) => Ok(count),
        Some(count) => {
            let how = if count == 0 { "no clients" } else { "too many" };
            Err(CliError::usage(format_args!(
                "--concurrency {text}: {how}; the number of clients must be between 1 and {max}"
            )))
        }
        None => Err(CliError::usage(format_args!(
            "--concurrency {text}: expected a number such as 6, or a multiple of the node count such as 2n"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrency_takes_a_number_or_a_multiple_of_nodes() {
        let of = |text: &str| clients(text, 3, 100).map_err(|error| error.why().to_owned());
        assert_eq!((of("7"), of("n"), of("2n")), (Ok(7), Ok(3), Ok(6)));
        for (text, word) in [
            ("0", "no clients"),
            ("0n", "--concurrency 0n: no clients; the number of clients must be between 1 and 100"),
            ("101", "too many"),
            ("34n", "too many"),
            ("99999999999999999999999n", "too many"),
            ("", "such as 2n"),
            ("-1", "--concurrency -1"),
            ("n2", "such as 2n"),
        ] {
            assert!(of(text).is_err_and(|why| why.contains(word)), "{text}: {:?}", of(text));
        }
    }
}
