//! Validates the arguments of `harness sim`, and builds the command line that repeats its runs.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use history::text::count;
use nemesis::{Kind, LinkConditions, Schedule};
use report::exit::CliError;
use report::flags::{of, writable_directory};
use report::series::seeds;
use report::words::quote;
use sim::{Plan, System};
use workload::registry::{self, Entry};

use crate::args::{Common, SimArgs, left_out_of_all};
use crate::sim::sentences;

/// The maximum number of nodes in a simulated cluster.
const MAX_NODES: u16 = 9;
/// The maximum number of clients.
const MAX_CLIENTS: usize = 1000;
/// The default rate, in ops per second.
pub(super) const RATE: f64 = 30.0;
/// The maximum simulated duration. It is limited because a run keeps its history in memory.
const MAX_TIME_LIMIT: Duration = Duration::from_hours(24);

/// The validated arguments.
#[expect(clippy::struct_excessive_bools, reason = "they are independent switches")]
pub(super) struct Arguments {
    pub(super) plan: Plan,
    pub(super) seeds: Range<u64>,
    /// The requested kinds of fault. The summary reports any that had no effect.
    pub(super) kinds: Vec<Kind>,
    /// The kinds of fault that `--nemesis all` skips because the cluster has too few nodes.
    left_out: Vec<Kind>,
    pub(super) schedule: Option<PathBuf>,
    pub(super) out: PathBuf,
    pub(super) trace: bool,
    pub(super) shrinks: bool,
    /// True if the failure rate of a finding is measured.
    pub(super) measures: bool,
    /// Whether a fault without effect makes the verdict unknown, however few runs there are.
    pub(super) strict: bool,
    /// True if `--nemesis` names some of the kinds of fault, as opposed to all of them.
    pub(super) has_named_kinds: bool,
}

impl Arguments {
    pub(super) fn from(args: &SimArgs) -> Result<Arguments, CliError> {
        let common = &args.common;
        let system = system(common)?;
        let workload = workload(common)?;
        let nodes = common.nodes(MAX_NODES)?;
        let schedule = common.schedule()?;
        let conditions = || schedule.iter().flat_map(Schedule::link_conditions);
        if let Some(name) = conditions().find_map(LinkConditions::needs_connections) {
            return Err(CliError::usage(format_args!(
                "--schedule: `{name}` applies only to the TCP connections of real processes; use harness run"
            )));
        }
        if schedule.as_ref().is_some_and(Schedule::names_clients) {
            return Err(CliError::usage(
                "--schedule: faults on the links of `clients` need real processes; use harness run",
            ));
        }
        let (kinds, left_out) = match &schedule {
            Some(schedule) => (schedule.kinds(), Vec::new()),
            None => common
                .nemesis()
                .kinds_for(&available_faults(system), nodes.into())
                .map_err(of("--nemesis"))?,
        };
        // Repeat commands spell `all` as a list, so compare the kinds instead of the names.
        let has_named_kinds = schedule.is_none() && kinds != possible_faults(system, nodes);
        let seeds = seeds(&args.seeds)?;
        let seed_count = seeds.end - seeds.start;
        if args.trace && seed_count > 1 {
            let first = seeds.start;
            return Err(CliError::usage(format_args!(
                "--trace needs a single seed, but {seed_count} were given; use, for example, --seeds {first}"
            )));
        }
        let names = common.bugs()?;
        let mut plan = Plan {
            system,
            workload,
            nodes,
            concurrency: common.concurrency(MAX_CLIENTS)?,
            rate: common.rate(RATE)?,
            time_limit: common.time_limit(schedule.as_ref(), MAX_TIME_LIMIT)?,
            kinds: kinds.clone(),
            schedule,
            bugs: system.bugs(&names).map_err(|why| CliError::usage(format_args!("--bug: {why}")))?,
            ..Plan::default()
        };
        check_op_count(&plan)?;
        if !system.supports(workload) {
            let name = system.name();
            let known = itertools::join(system.workloads(), ", ");
            return Err(CliError::usage(format_args!(
                "--workload {workload}: {name} can be simulated with {known}"
            )));
        }
        for option in &args.options {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            plan.set_option(name, value)
                .map_err(|why| CliError::usage(format_args!("--set {}: {why}", option.escape_debug())))?;
        }
        writable_directory("--out", &args.destination.out)?;
        Ok(Arguments {
            plan,
            seeds,
            kinds,
            left_out,
            schedule: common.schedule.clone(),
            out: args.destination.out.clone(),
            trace: args.trace,
            shrinks: !args.no_shrink,
            measures: !args.no_shrink,
            strict: common.strict,
            has_named_kinds,
        })
    }

    /// Returns the arguments for rerunning a saved finding with other seeds. Rejects out-of-range values,
    /// because `plan` comes from a file.
    pub(super) fn for_variations(plan: Plan, schedule: Option<PathBuf>) -> Result<Arguments, CliError> {
        let is_in_range = (1..=MAX_NODES).contains(&plan.nodes)
            && (1..=MAX_CLIENTS).contains(&plan.concurrency)
            && plan.time_limit <= MAX_TIME_LIMIT
            && plan.rate >= 0.0;
        if !is_in_range {
            return Err(CliError::usage("its nodes, clients, rate or time limit are out of range"));
        }
        check_op_count(&plan)?;
        Ok(Arguments {
            // Reduce a failure only if its fault schedule has no file, because reducing is slow. In that
            // case, the `replay.json` that the reducer writes is the only way to repeat the run.
            shrinks: plan.schedule.is_some() && schedule.is_none(),
            kinds: plan.kinds.clone(),
            plan,
            seeds: 0..0,
            left_out: Vec::new(),
            schedule,
            out: "histories/runs".into(),
            trace: false,
            measures: false,
            strict: false,
            has_named_kinds: false,
        })
    }

    /// Describes the simulations that are about to start: their seeds, system, workload and faults.
    pub(super) fn announce(&self) -> String {
        let Plan { system, workload, nodes, concurrency, rate, time_limit, .. } = &self.plan;
        let mut extras: Vec<String> =
            self.plan.options().iter().map(|(name, value)| format!("{name}={value}")).collect();
        extras.extend(self.plan.bug_names().into_iter().map(str::to_owned));
        let with_extras =
            if extras.is_empty() { String::new() } else { format!(", with {}", extras.join(", ")) };
        let pace = if *rate > 0.0 { format!("{rate} ops/s") } else { "no rate limit".to_owned() };
        format!(
            "seeds: {}..{}\n{} on {}{with_extras}; {workload} with {}, {pace}, {} s; faults: {}\n{}",
            self.seeds.start,
            self.seeds.end,
            system.name(),
            count(nodes, "node"),
            count(concurrency, "client"),
            time_limit.as_secs_f64(),
            self.faults(),
            left_out_of_all(&self.left_out, *nodes),
        )
    }

    /// Describes the faults by their schedule file or their kinds.
    pub(super) fn faults(&self) -> String {
        match &self.schedule {
            Some(path) => format!("from {}", path.display()),
            None => Kind::join(&self.kinds),
        }
    }

    /// Returns the `harness sim` command that repeats all seeds.
    pub(super) fn command(&self) -> String {
        self.command_for(self.seeds.clone())
    }

    /// Returns the `harness sim` command that runs only `seeds`, with the same flags.
    pub(super) fn command_for(&self, seeds: Range<u64>) -> String {
        let mut words = sentences::command(&self.plan, self.schedule.as_deref(), seeds);
        if self.out != Path::new("histories/runs") {
            let _ = write!(words, " --out {}", quote(&self.out.to_string_lossy()));
        }
        if self.strict {
            words.push_str(" --strict");
        }
        words
    }
}

/// Returns the system from `--system`, or an error if it can't be simulated.
fn system(common: &Common) -> Result<System, CliError> {
    System::named(common.system()).ok_or_else(|| {
        let known = System::ALL.map(System::name).join(", ");
        CliError::usage(format_args!("--system {}: only {known} can be simulated", common.system()))
    })
}

/// Returns the workload from `--workload`, under the name that the simulator knows it by.
fn workload(common: &Common) -> Result<&'static Entry, CliError> {
    let workload = common.registered_workload()?;
    // Map `lease` to `lock`, which is the simulator's name for its lease workload.
    Ok(if workload.name() == "lease" { registry::get("lock") } else { workload })
}

/// Returns the kinds of fault that `--nemesis` accepts for this system, including those that `all` omits.
fn available_faults(system: System) -> Vec<Kind> {
    // Also accept `wipe`, the only *unfair* fault, which a correct system need not survive. Don't offer it
    // for the cache, which cannot replace a node whose disk was wiped.
    let here = |kind: &Kind| system.faults().contains(kind) || !kind.is_fair() && system != System::Cache;
    Kind::GENERIC.into_iter().filter(here).collect()
}

/// Returns the kinds of fault that `--nemesis all` selects for this number of nodes.
pub(super) fn possible_faults(system: System, nodes: u16) -> Vec<Kind> {
    let mut kinds = available_faults(system);
    kinds.retain(|kind| kind.is_fair() && kind.needs_nodes() <= nodes.into());
    kinds
}

/// Rejects a rate that would exceed the op limit. A run without a rate stops when it reaches that limit.
fn check_op_count(plan: &Plan) -> Result<(), CliError> {
    let rate = plan.rate;
    let seconds = plan.time_limit.as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "the limit is far below 2^53")]
    let max = sim::MAX_OPS as f64;
    if rate * seconds <= max {
        return Ok(());
    }
    Err(CliError::usage(format_args!(
        "--rate {rate:?} for {seconds} s: a run is limited to {max} ops, because its history is kept in \
         memory"
    )))
}
