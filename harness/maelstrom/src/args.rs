//! Maelstrom's command line, with a few more flags.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, value_parser};
use history::NodeId;
use itertools::Itertools as _;
use report::exit::CliError;
use report::{Board, Output, flags};
use serde::{Deserialize, Serialize};
use strum::VariantNames;
use transactions::Level;

use crate::case::{NodeCase, lossy_path};
use crate::course::ExampleArgs;
use crate::driver::{
    Choice, Distribution, DriverSettings, FaultKind, MILLISECOND, SECOND, Topology, Workload,
};
use crate::program::Program;
use crate::seeds::SeedArgs;
use crate::serve::ServeArgs;
use crate::test::{Logging, Test};

pub(crate) const DEFAULT_OUT: &str = "store";
const MAX_NODES: u16 = 200;
const MAX_CLIENTS: usize = 2000;
const MAX_RATE: f64 = 100_000.0;
const MAX_TIME: Duration = Duration::from_hours(24);
/// The default `--nemesis-interval`, unless `partition` is the only fault kind. It is short so that a run has
/// time to inject every kind.
const SHORT_INTERVAL: u64 = 2 * SECOND;

/// Test node programs that were written for Maelstrom, with the same flags.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness maelstrom test -w broadcast --bin ./node.py --time-limit 20 --nemesis partition"
)]
pub struct MaelstromArgs {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    Test(Box<TestArgs>),
    Serve(ServeArgs),
    ExampleNode(ExampleArgs),
}

/// Run a workload against several copies of a program, and check the results.
///
/// With --nemesis and either --seed or --seeds, the defaults below don't all apply. Each seed samples the
/// number of nodes and clients, the rate, the time limit, the latency and the fault interval. To keep one of
/// them fixed, pass its flag. To keep all of them fixed, pass --no-mix.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[command(args_override_self = true)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
Example:   harness maelstrom test -w broadcast --bin ./node.py --time-limit 20 --nemesis partition"
)]
pub(crate) struct TestArgs {
    /// The operations that clients send, and the checker for their results
    #[arg(short, long, value_name = "NAME", default_value = "lin-kv", value_parser = named::<Workload>())]
    workload: Workload,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) common: CommonArgs,

    /// Number of nodes, named n0, n1 and so on [default: 5, named n1 to n5]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    node_count: Option<u16>,

    /// Names of the nodes, if --node-count is not given
    #[arg(short, long, alias = "node", value_name = "NAMES", value_delimiter = ',')]
    nodes: Vec<String>,

    /// File with the names of the nodes, one per line
    #[arg(long, value_name = "FILE")]
    #[serde(default, serialize_with = "lossy_path")]
    nodes_file: Option<PathBuf>,

    /// Number of clients; 2n means two per node [default: 1n]
    #[arg(long, value_name = "N")]
    concurrency: Option<String>,

    /// How long clients send operations, not counting the setup and the final reads [default: 60]
    #[arg(long, value_name = "SECONDS", value_parser = flags::in_seconds)]
    time_limit: Option<f64>,

    /// Operations per second, for all clients together [default: 5]
    #[arg(long, value_name = "N")]
    rate: Option<f64>,

    /// Mean latency of a message between two servers [default: 0]
    #[arg(long, value_name = "MS", value_parser = value_parser!(u64).range(..=60_000))]
    latency: Option<u64>,

    /// Distribution of the latencies [default: constant]
    #[arg(long, value_name = "NAME", value_parser = named::<Distribution>())]
    latency_dist: Option<Distribution>,

    /// Comma-separated faults: partition, isolate, loss, late, pause, duplicates, kill, packets (loss, late
    /// and duplicates), or all (the first five) [default: none]
    #[arg(long, alias = "faults", value_name = "FAULTS", value_delimiter = ',')]
    nemesis: Vec<String>,

    /// Mean duration of a fault, and of the pause after it [default: 10 for partition alone, otherwise 2]
    #[arg(long, value_name = "SECONDS", value_parser = flags::in_seconds)]
    nemesis_interval: Option<f64>,

    /// How long to wait between the last heal and the final reads
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = flags::in_seconds)]
    settle: f64,

    /// Topology that the broadcast workload suggests to the nodes
    #[arg(long, value_name = "NAME", default_value = "grid", value_parser = named::<Topology>())]
    topology: Topology,

    /// Fraction of operations that must succeed: total, or a number from 0 to 1 [default: any]
    #[arg(long, value_name = "SHARE", value_parser = availability)]
    availability: Option<f64>,

    /// Isolation levels to check transactions against
    #[arg(long, value_name = "LEVELS", default_value = "strict-serializable", value_delimiter = ',', value_parser = level_name)]
    consistency_models: Vec<String>,

    /// Number of keys that transactions and logs use concurrently
    #[arg(long, value_name = "N", default_value = "10", value_parser = value_parser!(u16).range(1..))]
    key_count: u16,

    /// Maximum number of reads and writes in a transaction
    #[arg(long, value_name = "N", default_value = "4", value_parser = value_parser!(u16).range(1..=1000))]
    max_txn_length: u16,

    /// Number of writes after which transactions and logs move on to a new key
    #[arg(long, value_name = "N", default_value = "16", value_parser = value_parser!(u64).range(1..))]
    max_writes_per_key: u64,

    /// Stop the run after this many messages [default: 500000, plus 200 per operation]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    max_messages: Option<u64>,

    /// Run the test this many times with consecutive seeds, and stop at the first run that is not valid
    #[arg(long, value_name = "N", default_value = "1", value_parser = value_parser!(u64).range(1..))]
    #[serde(skip, default = "single_run")]
    test_count: u64,

    /// Accepted for Maelstrom's scripts, and ignored: nodes always end with the run
    #[arg(long, hide = true)]
    #[serde(skip)]
    leave_db_running: bool,

    /// Accepted for Maelstrom's scripts, and ignored: see --json
    #[arg(long, hide = true)]
    #[serde(skip)]
    logging_json: bool,
}

/// The flags that `harness challenge` has, too.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommonArgs {
    /// Program that runs a node
    #[arg(long, value_name = "FILE")]
    #[serde(default, serialize_with = "lossy_path")]
    pub(crate) bin: Option<PathBuf>,

    /// Arguments for the program; put them after -- if one starts with a dash
    #[arg(value_name = "ARGUMENTS")]
    pub(crate) arguments: Vec<String>,

    /// Also fail on a malformed reply, an uncaught error in a thread, or a cluster that stops making progress
    #[arg(long)]
    pub(crate) strict: bool,

    /// Apply only Maelstrom's own checks, which miss some wrong results
    #[arg(long, overrides_with = "strict")]
    #[serde(default, rename = "maelstrom-rules")]
    pub(crate) maelstrom_rules: bool,

    /// Run this seed in virtual time, where it repeats exactly [default: a random seed, in real time]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,

    /// Output directory
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    #[serde(skip)]
    pub(crate) out: PathBuf,

    #[command(flatten)]
    #[serde(skip)]
    pub(crate) output: Output,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) logging: Logging,

    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) seeds: SeedArgs,
}

impl TestArgs {
    /// Validates the flags and builds the test. The test keeps `origin`, the parsed command, for saving and
    /// repeating its runs.
    pub(crate) fn into_test(self, origin: &NodeCase) -> Result<Test, CliError> {
        let settings = self.settings()?;
        let is_mixed = self.common.seeds.is_mixed(self.common.seed);
        for (flag, is_given) in
            [("--leave-db-running", self.leave_db_running), ("--logging-json", self.logging_json)]
        {
            if is_given {
                Board::new().line(&format!("warning: {flag} has no effect here"));
            }
        }
        let mut seeds = self.common.seeds.check(&settings, self.common.seed, self.test_count)?;
        let CommonArgs { bin, arguments, out, output, logging, .. } = self.common;
        let bin =
            bin.ok_or_else(|| CliError::usage("--bin is missing: name the program that runs a node"))?;
        let program = Program::find(&bin, arguments)?;
        flags::writable_directory("--out", &out)?;
        output.reports.check()?;
        if let ([name], None) = (self.nodes.as_slice(), self.node_count)
            && name.parse::<u16>().is_ok()
        {
            Board::new().line(&format!(
                "warning: as in Maelstrom, --nodes {name} means one node named {name}; for a number of nodes, use \
                 --node-count {name}"
            ));
        }

        let named_faults: Vec<FaultKind> =
            self.nemesis.iter().filter_map(|name| name.trim().parse().ok()).collect();
        if let Some(seeds) = &mut seeds
            && settings.nemesis.iter().all(|kind| named_faults.contains(kind))
        {
            seeds.rule.enough_runs = report::ENOUGH_RUNS_FOR_NAMED_KINDS;
        }
        Ok(Test {
            settings,
            program,
            out,
            output,
            logging,
            count: self.test_count,
            origin: origin.clone(),
            is_drop_in: crate::is_drop_in(&origin.invoked_as),
            title: None,
            targets: None,
            seeds,
            is_mixed,
            named_faults,
            rules: &[],
            majority: None,
        })
    }

    pub(crate) fn settings(&self) -> Result<DriverSettings, CliError> {
        let mut settings = DriverSettings::new(self.workload, self.node_count.unwrap_or_default());
        if self.node_count.is_none() {
            let in_file = self.nodes_file.as_deref().map(names_in).transpose()?.unwrap_or_default();
            settings.nodes = nodes(&[in_file, self.nodes.clone()].concat())?;
        }
        settings.seed = self.common.seed.unwrap_or_else(|| rand::random::<u32>().into());
        settings.strict = self.common.strict;
        settings.needs_progress = self.common.strict;
        settings.needs_safety = !self.common.maelstrom_rules;
        settings.concurrency =
            concurrency(self.concurrency.as_deref().unwrap_or("1n"), settings.nodes.len())?;
        if let Some(seconds) = self.time_limit {
            settings.time_limit = nanoseconds("--time-limit", seconds)?;
        }
        settings.settle = nanoseconds("--settle", self.settle)?;
        settings.rate = self.rate.unwrap_or(settings.rate);
        if !(0.0..=MAX_RATE).contains(&settings.rate) {
            return Err(CliError::usage(format_args!("--rate must be between 0 and {MAX_RATE}")));
        }

        settings.latency = self.latency.unwrap_or_default() * MILLISECOND;
        settings.distribution = self.latency_dist.unwrap_or(settings.distribution);
        settings.max_messages = self.max_messages;
        settings.nemesis = fault_kinds(&self.nemesis)?;
        match self.nemesis_interval {
            Some(..0.01) => return Err(CliError::usage("--nemesis-interval must be at least 0.01 seconds")),
            Some(seconds) => settings.nemesis_interval = nanoseconds("--nemesis-interval", seconds)?,
            None if settings.nemesis != [FaultKind::Partition] => settings.nemesis_interval = SHORT_INTERVAL,
            None => {}
        }

        settings.topology = self.topology;
        settings.availability = self.availability;
        let levels = self.consistency_models.iter().map(|name| level(name));
        settings.levels = levels.try_collect().map_err(flags::of("--consistency-models"))?;
        settings.key_count = self.key_count.into();
        settings.max_txn_length = self.max_txn_length.into();
        settings.max_writes_per_key = self.max_writes_per_key;

        if !settings.nemesis.is_empty() {
            settings.choices = self.choices();
        }
        // The fraction of successful ops depends on the load, so with `--availability`, seeds may vary only
        // the fault interval.
        if self.availability.is_some() {
            settings.choices.retain(|choice| *choice == Choice::Interval);
        }
        Ok(settings)
    }

    /// Returns the settings that may vary by seed, because the user didn't fix them with a flag.
    fn choices(&self) -> Vec<Choice> {
        let names_nodes = self.node_count.is_some() || !self.nodes.is_empty() || self.nodes_file.is_some();
        let named = [
            // `--concurrency` also fixes the node count, because a value such as `2n` depends on it.
            (Choice::NodeCount, names_nodes || self.concurrency.is_some()),
            (Choice::Concurrency, self.concurrency.is_some()),
            (Choice::Rate, self.rate.is_some()),
            (Choice::TimeLimit, self.time_limit.is_some()),
            (Choice::Latency, self.latency.is_some()),
            (Choice::Distribution, self.latency.is_some() || self.latency_dist.is_some()),
            (Choice::Interval, self.nemesis_interval.is_some()),
            (Choice::Clients, false),
        ];
        named.into_iter().filter(|(_, is_named)| !is_named).map(|(choice, _)| choice).collect()
    }
}

fn single_run() -> u64 {
    1
}

/// Returns a parser for an enum's variant names, which also lists the names in `--help`.
fn named<T>() -> impl TypedValueParser<Value = T>
where
    T: FromStr<Err = strum::ParseError> + VariantNames + Clone + Send + Sync + 'static,
{
    PossibleValuesParser::new(T::VARIANTS).try_map(|name| name.parse::<T>())
}

fn nanoseconds(flag: &str, seconds: f64) -> Result<u64, CliError> {
    Ok(flags::seconds(flag, seconds, MAX_TIME)?.as_nanos().try_into().expect("a day fits"))
}

fn names_in(path: &Path) -> Result<Vec<String>, CliError> {
    let usage_error =
        |why: &dyn std::fmt::Display| CliError::usage(format_args!("--nodes-file {}: {why}", path.display()));
    let text = history::read_text(path).map_err(|error| usage_error(&error))?;
    let names: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    if names.is_empty() {
        return Err(usage_error(&"the file has no node names"));
    }
    Ok(names)
}

fn nodes(names: &[String]) -> Result<Vec<NodeId>, CliError> {
    if names.is_empty() {
        return Ok((1..=5).map(NodeId).collect());
    }
    if names.len() > MAX_NODES.into() || !names.iter().all_unique() {
        return Err(CliError::usage(format_args!("--nodes must be at most {MAX_NODES} different names")));
    }
    let node = |name: &String| {
        // Restrict node names, because they are used as message addresses and as log file names.
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric()) && (1..=40).contains(&name.len());
        let is_client = name.strip_prefix('c').is_some_and(|number| number.parse::<u64>().is_ok());
        NodeId::named(name).filter(|_| is_plain && !is_client).ok_or_else(|| {
            CliError::usage(format_args!(
                "--nodes: `{name}` must be 1 to 40 letters and digits, and not a client's name such as c1"
            ))
        })
    };
    names.iter().map(node).collect()
}

fn concurrency(text: &str, nodes: usize) -> Result<usize, CliError> {
    let (number, factor) = text.strip_suffix('n').map_or((text, 1), |number| (number, nodes));
    let clients = number.parse::<usize>().ok().and_then(|number| number.checked_mul(factor));
    clients.filter(|clients| (1..=MAX_CLIENTS).contains(clients)).ok_or_else(|| {
        CliError::usage(format_args!(
            "--concurrency must be a number such as 10 or 2n, of 1 to {MAX_CLIENTS} clients"
        ))
    })
}

fn fault_kinds(names: &[String]) -> Result<Vec<FaultKind>, CliError> {
    let mut kinds = Vec::new();
    for name in names.iter().map(|name| name.trim()) {
        match name {
            "none" => {}
            "all" => kinds.extend(FaultKind::ALL),
            "packets" => kinds.extend([FaultKind::Loss, FaultKind::Late, FaultKind::Duplicates]),
            _ => kinds.push(name.parse::<FaultKind>().map_err(|_| {
                flags::unknown(
                    "--nemesis",
                    "fault",
                    name,
                    &[FaultKind::VARIANTS, &["packets", "all", "none"]].concat(),
                )
            })?),
        }
    }
    Ok(kinds.into_iter().sorted().dedup().collect())
}

fn availability(text: &str) -> Result<f64, String> {
    let share = if text == "total" { Some(1.0) } else { text.parse().ok() };
    share
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| "expected total, or a number from 0 to 1".to_owned())
}

/// Parses an isolation level by its name in Elle, Jepsen's transaction checker. Without predicate reads,
/// Elle's repeatable read is equivalent to serializable.
fn level(name: &str) -> Result<Level, transactions::UnknownLevel> {
    if name.trim() == "repeatable-read" { "serializable".parse() } else { name.parse() }
}

fn level_name(name: &str) -> Result<String, transactions::UnknownLevel> {
    level(name).map(|_| name.to_owned())
}
