//! Implements `harness suite`, which checks that the testing tools can find known bugs.
//!
//! `bugs-raft` enables each of the deliberate bugs in `raft` in turn, and searches for it using the model
//! checker, the simulator or real processes. As a control, it also runs a longer search without any bug,
//! which must find nothing. The results can be saved as a table that shows which method finds which bug.
//!
//! `bugs-kv`, `bugs-event-store` and `bugs-cache` do the same in the simulator. `bugs-kv` covers watches and
//! leases, and the other two cover the event store and the cache.
#![forbid(unsafe_code)]

mod model_checker;
mod markdown;
mod processes;
mod report;
mod servers;
mod shrunk;
mod simulator;
mod summary;

use std::path::PathBuf;
use std::time::Duration;

use strum::IntoStaticStr;

use clap::{Args, ValueEnum};
use engine::Verdict;
use frontend::Output;
use frontend::bugs;
use frontend::exit::{Exit, Refusal};
use frontend::flags::{seconds, writable_folder};
use frontend::formats::TestCase;
use frontend::render;
use frontend::threads;
use raft::Bug;
use serde_json::Value;
use sim::bug_search::{self, Visibility};

use simulator::{Mutant, Search};
use summary::Tally;

pub use frontend::bugs::SUITES;
pub use terminal::simulated;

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
pub struct SuiteArgs {
    /// Suite to run [see: harness list suites]
    #[arg(value_name = "NAME")]
    name: String,

    /// Comma-separated search methods, which always run in the order listed here [default: simulator]
    #[arg(long, alias = "world", value_name = "METHOD", value_enum, value_delimiter = ',')]
    method: Vec<Method>,

    /// Maximum search time per bug, in seconds: virtual time in the simulator, so that the result is the same
    /// on any machine, and real time with processes [default: 60000, or 120 with processes; the other
    /// suites: 18000]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true)]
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

/// A method to find bugs.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
enum Method {
    /// Explore all short runs of the Raft core
    #[value(name = "model-checker", alias = "model")]
    ModelChecker,
    /// Simulate clusters, and check every node after every step
    #[value(name = "simulator", alias = "sim")]
    Simulator,
    /// Simulate clusters with the faults of real processes, and check only what clients and operators see
    #[value(name = "black-box", alias = "outside")]
    BlackBox,
    /// Run real processes
    #[value(name = "processes", alias = "real")]
    Processes,
}

impl Method {
    /// The name on the command line.
    fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the method's older name, which result file names and the JSON key `world` still use.
    fn file_name(self) -> &'static str {
        match self {
            Method::ModelChecker => "model",
            Method::Simulator => "sim",
            Method::BlackBox => "outside",
            Method::Processes => "real",
        }
    }

    /// Returns the Raft bugs that this method can find.
    fn detectable(self) -> Vec<Bug> {
        match self {
            Method::ModelChecker => model::within(),
            Method::Simulator | Method::BlackBox => bug_search::detectable(),
            Method::Processes => processes::detectable(),
        }
    }
}

/// The default limit for each bug's search in the simulator, in virtual time.
const BUDGET: Duration = Duration::from_mins(1_000);
/// The default length of the control test (no bug enabled), as a multiple of the longest successful search.
const CONTROL: u32 = 20;
/// The maximum value of `--budget`: thirty years.
const MAX_BUDGET: Duration = Duration::from_hours(30 * 365 * 24);

/// Runs the suite, and prints the results.
pub fn suite(args: &SuiteArgs) -> Result<Exit, Refusal> {
    let known: Vec<&str> = bugs::suites().into_iter().map(|(name, _)| name).collect();
    if !known.contains(&args.name.as_str()) {
        let known = known.join(", ");
        return Err(Refusal::wrong(format_args!("unknown suite `{}`; known: {known}", args.name)));
    }
    if !cfg!(feature = "bugs") && !args.control_only {
        return Err(Refusal::wrong("this build has no bugs to enable: use --control-only"));
    }
    let budget = args.budget.map(|budget| seconds("--budget", budget, MAX_BUDGET)).transpose()?;
    if let Some(search) = servers::search(args, budget)? {
        prepare(args)?;
        let findings = in_simulator(search, args);
        let result = findings.print(&args.output);
        return args.output.report(&args.name, findings.cases, result);
    }
    let only = bugs::of_raft("--only", &args.only)?;
    prepare(args)?;
    let page = args.table.as_deref().map(markdown::Page::at).transpose()?;
    let mut methods = args.method.clone();
    methods.sort_unstable();
    methods.dedup();
    if methods.is_empty() && page.is_none() {
        methods.push(Method::Simulator);
    }
    if args.output.json && methods.len() != 1 {
        return Err(Refusal::wrong("--json needs a single --method"));
    }
    if args.shrink && methods != [Method::Simulator] {
        return Err(Refusal::wrong("--shrink needs --method simulator"));
    }
    let mut cases = Vec::new();
    let result = search_raft(&methods, &only, budget, page, args, &mut cases);
    args.output.report(&args.name, cases, result)
}

/// The results of one search method, in every output format.
struct Findings {
    tally: Tally,
    /// The text table, with a row for each bug.
    table: String,
    /// The text for `--verbose`.
    details: String,
    object: Value,
    /// The test cases for CI reports: one per bug, which fails if the bug wasn't found, and one for the
    /// control test.
    cases: Vec<TestCase>,
}

impl Findings {
    fn print(&self, output: &Output) -> Result<Exit, Refusal> {
        if output.json {
            render::json(&self.object)?;
        } else {
            render::text(&self.table)?;
            output.print_summary(&self.details, &self.tally.summary())?;
        }
        Ok(self.tally.verdict.into())
    }
}

/// Returns a suite's verdict: invalid if a run failed with no bug enabled, and otherwise unknown if the
/// results are incomplete, for example because a bug wasn't found.
fn verdict_of(has_false_alarm: bool, has_doubts: bool) -> Verdict {
    match (has_false_alarm, has_doubts) {
        (true, _) => Verdict::Invalid,
        (false, true) => Verdict::Unknown,
        (false, false) => Verdict::Valid,
    }
}

/// Builds the CI report entry for one bug's search, which passes if the bug was found.
fn case_of_bug(name: &str, is_found: bool, result: &str, took: Duration) -> TestCase {
    let mut case = TestCase::new(name, if is_found { Verdict::Valid } else { Verdict::Invalid }, result);
    case.took = took;
    case
}

/// Builds the CI report entry for the control test (no bug enabled), which fails on a false alarm.
fn case_of_control(false_alarm: Option<&str>, took: Duration) -> TestCase {
    case_of_bug("without a bug", false_alarm.is_none(), false_alarm.unwrap_or_default(), took)
}

/// Searches for the deliberate Raft bugs with each method, and updates the Markdown table in `page`, if
/// given.
fn search_raft(
    methods: &[Method],
    only: &[Bug],
    budget: Option<Duration>,
    page: Option<markdown::Page>,
    args: &SuiteArgs,
    cases: &mut Vec<TestCase>,
) -> Result<Exit, Refusal> {
    let has_control = args.control != Some(0);
    let mut exit = Exit::Valid;
    for &method in methods {
        let bugs = match (args.control_only, only.is_empty()) {
            (true, _) => Vec::new(),
            (_, true) => method.detectable(),
            (_, false) => select(method, only)?,
        };
        let mut findings = match method {
            Method::ModelChecker => model_checker::bugs_raft(&bugs, has_control).findings(),
            Method::Simulator => in_simulator(of_raft(&bugs, Visibility::WhiteBox, budget, args), args),
            Method::BlackBox => in_simulator(of_raft(&bugs, Visibility::BlackBox, budget, args), args),
            Method::Processes => with_processes(&bugs, budget, args)?,
        };
        exit = exit.worse(findings.print(&args.output)?);
        if let Some(page) = &page {
            page.keep(method.file_name(), &findings.object, has_control)?;
        }
        if methods.len() > 1 {
            findings
                .cases
                .iter_mut()
                .for_each(|case| case.name = format!("{}: {}", method.name(), case.name));
        }
        cases.append(&mut findings.cases);
    }
    page.map_or(Ok(()), |page| page.write())?;
    Ok(exit)
}

/// Checks that the report files and the `--out` directory can be written, and sets the number of threads.
fn prepare(args: &SuiteArgs) -> Result<(), Refusal> {
    args.output.reports.check()?;
    args.out.as_deref().map(|path| writable_folder("--out", path)).transpose()?;
    threads::use_threads(args.threads)
}

/// Returns the bugs given with `--only`. Fails if the method is the model checker and a bug is outside the
/// Raft core.
fn select(method: Method, only: &[Bug]) -> Result<Vec<Bug>, Refusal> {
    match only.iter().find(|bug| method == Method::ModelChecker && !model::shows(**bug)) {
        Some(bug) => Err(Refusal::wrong(format_args!(
            "--only {bug}: this bug is in the crate {}; the model checker runs only the Raft core and cannot find it",
            bug.crate_name()
        ))),
        None => Ok(only.to_vec()),
    }
}

/// Builds the settings for searching for these Raft bugs in the simulator.
fn of_raft(bugs: &[Bug], visibility: Visibility, budget: Option<Duration>, args: &SuiteArgs) -> Search {
    let mutant = |bug: Bug| Mutant {
        name: bug.name(),
        number: bug.number(),
        description: bug.description(),
        expected: bug.expected(),
        bugs: sim::bugs_of(&[bug]),
    };
    Search {
        suite: "bugs-raft",
        visibility,
        plans: bug_search::plans(visibility),
        bugs: bugs.iter().copied().map(mutant).collect(),
        undetectable: bug_search::UNDETECTABLE.into_iter().map(|(bug, why)| (mutant(bug), why)).collect(),
        all: bugs.len() == bug_search::detectable().len(),
        budget: budget.unwrap_or(BUDGET),
        control: (args.control.unwrap_or(CONTROL), 0),
    }
}

fn in_simulator(search: Search, args: &SuiteArgs) -> Findings {
    let outcome = simulator::run(search, args);
    Findings {
        tally: report::tally(&outcome),
        table: report::table(&outcome),
        details: report::details(&outcome),
        object: report::object(&outcome),
        cases: outcome.cases(),
    }
}

fn with_processes(bugs: &[Bug], budget: Option<Duration>, args: &SuiteArgs) -> Result<Findings, Refusal> {
    let out = args.out.clone().unwrap_or_else(|| PathBuf::from("histories/runs"));
    let budget = budget.unwrap_or(processes::BUDGET);
    let rounds = args.control.unwrap_or(processes::ROUNDS);
    let all = args.only.is_empty() && !args.control_only;
    processes::suite(&processes::Search { bugs, budget, rounds, threads: args.threads, out: &out, all })
}
