//! `harness maelstrom test`: runs a program in real time, checks the run, and reports it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use checker::Budget;
use clap::Args;
use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::run_log::{self, RunKind};
use report::{Output, RunDirectory, RunVerdict, render, signals, stamp};
use serde::{Deserialize, Serialize};

use crate::case::NodeCase;
use crate::challenges::Targets;
use crate::course::{RequiredProgress, Rule};
use crate::coverage;
use crate::driver::{Choice, DriverSettings, FaultKind, MILLISECOND, Record, Script};
use crate::live::Live;
use crate::output::{self, Report};
use crate::pipes::Pipes;
use crate::program::Program;
use crate::search::Case;
use crate::seeds::{self, CaseFile, Seeds};

/// A test, as the command line describes it.
#[derive(Clone, Debug)]
pub(crate) struct Test {
    pub(crate) settings: DriverSettings,
    pub(crate) program: Program,
    /// The output directory, which contains all run directories.
    pub(crate) out: PathBuf,
    pub(crate) output: Output,
    pub(crate) logging: Logging,
    /// The number of times to run the test (`--test-count`).
    pub(crate) count: u64,
    /// The subcommand and flags that this test was built from.
    pub(crate) origin: NodeCase,
    /// True if the harness was invoked as `maelstrom`. It then also prints the Maelstrom output that scripts
    /// look for.
    pub(crate) is_drop_in: bool,
    /// The title of the challenge or course step that this test grades, if any.
    pub(crate) title: Option<String>,
    pub(crate) targets: Option<Targets>,
    /// The checks that a course step adds to the workload's checker.
    pub(crate) rules: &'static [Rule],
    /// The progress that the majority side of a partition must make, if any.
    pub(crate) majority: Option<RequiredProgress>,
    /// True if the settings and the fault mix vary by seed.
    pub(crate) is_mixed: bool,
    /// The kinds of fault that `--nemesis` names one by one, rather than as part of a group such as `all`.
    pub(crate) named_faults: Vec<FaultKind>,
    /// The seeds to run or the case to replay. `None` for a plain real-time test.
    pub(crate) seeds: Option<Seeds>,
}

/// What is printed while a run goes on.
#[derive(Args, Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Logging {
    /// Print the standard error of the nodes
    #[arg(long)]
    pub(crate) log_stderr: bool,

    /// Print each message when it is sent
    #[arg(long)]
    pub(crate) log_net_send: bool,

    /// Print each message when it is delivered
    #[arg(long)]
    pub(crate) log_net_recv: bool,
}

impl Test {
    /// Creates the run directory, `OUT/WORKLOAD/TIME-SEED`, and links `latest` and `current` to it.
    pub(crate) fn create_run_directory(&self) -> Result<RunDirectory, CliError> {
        let name = format!("{}-{}", stamp(SystemTime::now()), self.settings.seed);
        let directory = RunDirectory::begin_run(&self.out, &self.settings.workload.to_string(), &name)
            .map_err(CliError::internal)?;

        // Create the symlinks that scripts written for Maelstrom expect. Ignore errors, because a concurrent
        // run may be creating the same links.
        let _ = fs::remove_file(self.out.join("current"));
        let _ = symlink("latest", self.out.join("current"));
        let _ = fs::remove_file(directory.path().with_file_name("latest"));
        let _ = symlink(
            directory.path().file_name().unwrap_or_default(),
            directory.path().with_file_name("latest"),
        );
        Ok(directory)
    }

    pub(crate) fn with_seed(&self, seed: u64) -> Test {
        let mut test = self.clone();
        test.settings.seed = seed;
        test
    }

    /// Generates the case for this test's seed. The case is the same in virtual and in real time.
    pub(crate) fn case(&self) -> Case {
        if self.is_mixed {
            return Case::of_seed(&self.settings, self.settings.seed);
        }
        Case::new(self.settings.clone(), Script::draw(&self.settings))
    }

    /// True if the seed determines any setting besides the fault interval, such as the node count or the
    /// rate.
    pub(crate) fn draws_settings(&self) -> bool {
        self.is_mixed && self.settings.choices.iter().any(|choice| *choice != Choice::Interval)
    }

    /// Returns a copy of this test with the settings of `case`, for reporting on that case. Keeps the test's
    /// seed.
    pub(crate) fn for_case(&self, case: &Case) -> Test {
        let mut test = self.clone();
        test.settings.clone_from(&case.settings);
        test.settings.seed = self.settings.seed;
        test.settings.choices.clear();
        test
    }

    /// Describes the settings that were generated for a case. Returns `None` if the settings don't vary by
    /// seed.
    pub(crate) fn drawn_settings(&self, Case { settings, .. }: &Case) -> Option<String> {
        let DriverSettings { nodes, concurrency, rate, latency, distribution, init_delay, .. } = settings;
        let late_init = if *init_delay > 0 { ", and one node gets its `init` late" } else { "" };
        self.draws_settings().then(|| {
            format!(
                "this seed runs with --node-count {} --concurrency {concurrency} --rate {rate} --latency {} \
                 --latency-dist {distribution}{late_init}",
                nodes.len(),
                latency / MILLISECOND
            )
        })
    }

    /// Appends a run of this test to the run log.
    pub(crate) fn log(&self, kind: RunKind) -> Result<(), CliError> {
        let time_limit = Duration::from_nanos(self.settings.time_limit);
        run_log::record(kind, time_limit, &self.origin.words()).map_err(CliError::internal)
    }

    /// Returns the command and flags that repeat only the run with this test's seed.
    pub(crate) fn saved_case(&self) -> NodeCase {
        let mut case = self.origin.with_seeds(None);
        let flags = case.common_mut();
        if self.seeds.as_ref().is_some_and(Seeds::is_series_of_one) {
            flags.seeds.seeds = Some(self.settings.seed.to_string());
        } else {
            flags.seed = Some(self.settings.seed);
        }
        // Add `--real-time` and `--no-mix` where needed to keep the original mode, because `--seed` alone
        // selects virtual time and generated settings.
        flags.seeds.real_time = self.seeds.as_ref().is_none_or(|seeds| seeds.is_real_time);
        flags.seeds.no_mix |= !self.is_mixed && flags.seeds.replay.is_none();
        case
    }

    /// Returns the shell command that repeats the run with this test's seed.
    pub(crate) fn repeat(&self) -> String {
        self.saved_case().command()
    }
}

/// Runs the tests in order, each with all its seeds or repetitions. Stops at the first test that is not
/// valid.
pub(crate) fn command(tests: impl AsRef<[Test]>) -> Result<Exit, CliError> {
    let tests = tests.as_ref();
    let first = tests.first().expect("there is a test");
    if first.seeds.as_ref().is_some_and(Seeds::is_part) {
        return seeds::part(tests);
    }
    let mut cases = Vec::new();
    let run = if first.seeds.is_some() { seeds::command } else { in_real_time };
    let result = run(tests, &mut cases);
    let title =
        first.title.clone().unwrap_or_else(|| format!("harness maelstrom: {}", first.settings.workload));
    first.output.report(&title, cases, result)
}

fn in_real_time(tests: &[Test], cases: &mut Vec<TestCase>) -> Result<Exit, CliError> {
    let json = tests.iter().any(|test| test.output.json);
    let repeated = tests.iter().flat_map(|test| {
        (0..test.count).map(move |repetition| test.with_seed(test.settings.seed.wrapping_add(repetition)))
    });

    let mut last: Option<Report> = None;
    for of_seed in repeated {
        let case = of_seed.case();
        let test = of_seed.for_case(&case);
        if !json {
            let gap = if last.is_some() { "\n" } else { "" };
            let seed = format!("seed {}", test.settings.seed);
            render::text(&format!("{gap}{}", output::announcement(&test, &seed)))?;
        }
        let began = Instant::now();
        let directory = test.create_run_directory()?;
        test.log(RunKind::Real)?;
        let planned = case.script;
        let record = run(&test, &planned, &directory)?;
        let mut results = crate::driver::check(&test.settings, &record, &Budget::default());
        output::grade(&test, &record, &mut results);
        if test.majority.is_some_and(|duty| !duty.suspects(&record).is_empty()) {
            let why =
                "a majority did nothing during a partition; only a run in virtual time tells slow from stuck";
            results.verdict = results.verdict.and(crate::driver::DriverVerdict::Unknown(why.to_owned()));
        }
        coverage::require_faults(&test, &planned, &record, &mut results);
        let case = Case::replaying(&case.settings, &record);
        results.remarks.extend(of_seed.drawn_settings(&case));
        if matches!(results.verdict, crate::driver::DriverVerdict::Invalid(_)) && !case.ops().is_empty() {
            let path = CaseFile::new(&of_seed, &case).write(&directory)?;
            results.remarks.push(format!(
                "to reduce this run, add `--replay {path} --shrink`; that is much faster without --real-time"
            ));
        }
        let report = last.insert(output::conclude(&test, &directory, &planned, &record, results)?);
        if let Some(signature) = &report.signature {
            seeds::save_finding(&of_seed, signature, &report.record.coverage, &directory, true)?;
        }
        cases.push(TestCase::from_record(&report.record, began.elapsed()));
        if !json {
            report.print_edn(&test)?;
            output::print(
                &test,
                report.record.verdict,
                &report.details(),
                &report.summary(report.record.verdict, None),
            )?;
        }
        if report.record.verdict != RunVerdict::Valid {
            break;
        }
    }

    let report = last.expect("there is a test");
    if json {
        render::json(&report.full_record())?;
    }
    Ok(report.record.verdict.into())
}

fn run(test: &Test, script: &Script, directory: &RunDirectory) -> Result<Record, CliError> {
    let Test { settings, program, logging, .. } = test;
    let logs = directory.file("node-logs");
    let files = directory.file(output::NODE_FILES);
    let unwritable = |error| CliError::internal(format_args!("{}: {error}", directory.path().display()));
    fs::create_dir(&files).map_err(unwritable)?;
    let mut live =
        Live::new(&logs, &settings.nodes, *logging, signals::stop_on_signal()).map_err(unwritable)?;

    let record = Pipes::open(program, &files, settings.nodes.len())
        .and_then(|mut pipes| crate::driver::run(settings, script, &mut pipes, &mut live));

    // Remove the nodes' working directory if it is empty.
    let _ = fs::remove_dir(&files);
    live.finish().map_err(unwritable)?;
    record.map_err(CliError::internal)
}
