//! Implements `harness suite`, which checks that the testing tools can find known bugs.
//!
//! `bugs-raft` enables each of the deliberate bugs in `raft` in turn, and searches for it using the model
//! checker, the simulator or real processes. As a control, it also runs a longer search without any bug,
//! which must find nothing. The results can be saved as a table that shows which method finds which bug.
//!
//! `bugs-kv`, `bugs-event-store` and `bugs-cache` do the same in the simulator. `bugs-kv` covers watches and
//! leases, and the other two cover the event store and the cache.
//!
//! Each method has a module that runs its searches and returns `Results`. `output` prints the results, and
//! `markdown` saves them for the manual.

mod markdown;
mod model_checker;
mod output;
mod processes;
mod results;
mod servers;
mod simulator;
mod stored;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use raft::Bug;
use report::exit::{CliError, Exit};
use report::flags::{in_seconds, seconds, writable_directory};
use report::formats::TestCase;
use report::words::{program, quote};
use report::{Output, bugs, threads};
use sim::bug_search::{self, Visibility};

use self::markdown::Page;
use self::output::Report;
use self::simulator::Suite;

/// Search for known bugs, and print a table of the results.
///
/// bugs-raft searches for every bug that can be enabled in raft. Each search tries the same sequence of
/// workloads, faults and seeds, until a run fails or the budget is spent. As a control, raft is then tested
/// in the same way with no bug enabled, for many times as long as the longest successful search; no control
/// run may fail. With real processes, each search is a `harness search`. The model checker explores the
/// scenarios of `harness model --bounds ci` instead.
///
/// bugs-kv, bugs-event-store and bugs-cache do the same for watches and leases, the event store and the
/// cache, in the simulator only. Their control uses different seeds and lasts five times as long as the
/// longest successful search.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 every bug was found and the control passed, 1 the control failed,
           2 a bug was not found, 254 wrong arguments, 255 the harness itself failed.
Example:   harness suite bugs-raft --method simulator --only forget-vote
           harness suite bugs-raft --method model-checker,simulator \\
             --table docs/learning/bugs-raft.md
           harness suite bugs-event-store --only seal-drops-last")]
pub(crate) struct SuiteArgs {
    /// Suite to run [see: harness list suites]
    #[arg(value_name = "NAME")]
    name: String,

    /// Comma-separated search methods, which always run in the order listed here [default: simulator]
    #[arg(long, value_name = "METHOD", value_enum, value_delimiter = ',')]
    method: Vec<Method>,

    /// Maximum search time per bug, in seconds: virtual time in the simulator, so that the result is the same
    /// on any machine, and real time with processes [default: 60000, or 120 with processes; the other
    /// suites: 18000]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, value_parser = in_seconds)]
    budget: Option<f64>,

    /// Length of the control test, which has no bug enabled: a multiple of the longest successful search;
    /// with processes, a multiple of 32 runs; with the model checker, 0 skips it
    /// [default: 20, or 1 with processes; the other suites: 5]
    #[arg(long, value_name = "TIMES")]
    control: Option<u32>,

    /// Search only for this bug, by name or number; repeatable [see: harness list bugs]
    #[arg(long, value_name = "BUG", conflicts_with = "control_only")]
    only: Vec<String>,

    /// Skip the bug searches, and run only the control test, for as long as --budget
    #[arg(long)]
    control_only: bool,

    /// Also reduce each failure that the simulator finds, and replay it from its file
    #[arg(long, conflicts_with = "control_only")]
    shrink: bool,

    /// Output directory to use in the printed commands that reproduce a failure [default: histories/runs]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Update the table in this Markdown file, and save the results in a directory next to it. Without
    /// --method, no search is run and the table is built from earlier results
    #[arg(long, value_name = "FILE", conflicts_with = "control_only")]
    table: Option<PathBuf>,

    /// Number of concurrent runs [default: one per core; with processes, as many as fit]
    #[arg(long, value_name = "N")]
    threads: Option<usize>,

    #[command(flatten)]
    output: Output,
}

impl SuiteArgs {
    /// Returns the command that searches for one bug of this suite, with additional `flags`.
    fn command(&self, method: Method, bug: &str, flags: &str) -> String {
        format!("{} suite {} --method {method} --only {bug} {flags}{}", program(), self.name, self.out_flag())
    }

    /// Returns the ` --out DIR` suffix for printed commands, or an empty string.
    fn out_flag(&self) -> String {
        self.out.as_ref().map_or_default(|out| format!(" --out {}", quote(&out.to_string_lossy())))
    }
}

/// A method to find bugs.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
enum Method {
    /// Explore all short runs of the Raft core
    ModelChecker,
    /// Simulate clusters, and check every node after every step
    Simulator,
    /// Simulate clusters with the faults of real processes, and check only what clients and operators see
    BlackBox,
    /// Run real processes
    Processes,
}

impl Method {
    /// Returns the Raft bugs that this method can find.
    fn detectable(self) -> Vec<Bug> {
        match self {
            Method::ModelChecker => model::within(),
            Method::Simulator | Method::BlackBox => bug_search::detectable(),
            Method::Processes => processes::detectable(),
        }
    }
}

/// The maximum value of `--budget`: thirty years.
const MAX_BUDGET: Duration = Duration::from_hours(30 * 365 * 24);

/// Runs the suite, and prints the results.
pub(crate) fn suite(args: &SuiteArgs) -> Result<Exit, CliError> {
    let known: Vec<&str> = bugs::SUITES.into_iter().map(|(name, _)| name).collect();
    if !known.contains(&args.name.as_str()) {
        let known = known.join(", ");
        return Err(CliError::usage(format_args!("unknown suite `{}`; known: {known}", args.name)));
    }
    if !cfg!(feature = "bugs") && !args.control_only {
        return Err(CliError::usage("this build has no bugs to enable: use --control-only"));
    }
    let budget = args.budget.map(|budget| seconds("--budget", budget, MAX_BUDGET)).transpose()?;
    if let Some(suite) = servers::suite(args, budget)? {
        prepare(args)?;
        let report = Report { args, method: Method::Simulator, results: &suite.run(args) };
        return args.output.report(&args.name, report.cases(), report.print());
    }
    let only = bugs::of_raft("--only", &args.only)?;
    prepare(args)?;
    let page = args.table.as_deref().map(Page::open).transpose()?;
    let mut methods = args.method.clone();
    methods.sort_unstable();
    methods.dedup();
    if methods.is_empty() && page.is_none() {
        methods.push(Method::Simulator);
    }
    if args.output.json && methods.len() != 1 {
        return Err(CliError::usage("--json needs a single --method"));
    }
    if args.shrink && methods != [Method::Simulator] {
        return Err(CliError::usage("--shrink needs --method simulator"));
    }
    let mut cases = Vec::new();
    let result = search_raft(&methods, &only, budget, page.as_ref(), args, &mut cases);
    args.output.report(&args.name, cases, result)
}

/// Searches for the deliberate Raft bugs with each method, and updates the Markdown table in `page`, if
/// given.
fn search_raft(
    methods: &[Method],
    only: &[Bug],
    budget: Option<Duration>,
    page: Option<&Page>,
    args: &SuiteArgs,
    cases: &mut Vec<TestCase>,
) -> Result<Exit, CliError> {
    let mut exit = Exit::Valid;
    for &method in methods {
        let bugs = if only.is_empty() && !args.control_only { method.detectable() } else { only.to_vec() };
        let results = match method {
            Method::ModelChecker => model_checker::run(&bugs, args)?,
            Method::Simulator => Suite::raft(&bugs, Visibility::WhiteBox, budget, args).run(args),
            Method::BlackBox => Suite::raft(&bugs, Visibility::BlackBox, budget, args).run(args),
            Method::Processes => processes::run(&bugs, budget, args)?,
        };
        let report = Report { args, method, results: &results };
        exit = exit.worse(report.print()?);
        for mut case in report.cases() {
            if methods.len() > 1 {
                case.name = format!("{method}: {}", case.name);
            }
            cases.push(case);
        }
        if let Some(page) = page {
            page.save(method, results)?;
        }
    }
    page.map_or(Ok(()), Page::write)?;
    Ok(exit)
}

/// Checks that the report files and the `--out` directory can be written, and sets the number of threads.
fn prepare(args: &SuiteArgs) -> Result<(), CliError> {
    args.output.reports.check()?;
    args.out.as_deref().map(|path| writable_directory("--out", path)).transpose()?;
    threads::use_threads(args.threads)
}
