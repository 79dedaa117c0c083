//! `harness crash`: checks that a program's files can survive a power failure at any point.
//!
//! The program runs on a disk that records every operation. The recording is then replayed to build *crash
//! states*, which are the file contents that a power failure could leave behind:
//!
//! 1. `record` runs the program, and `states` chooses the crash states to check. If there are too many to
//!    check them all, it samples from each group of similar crash points (see `crash_points`).
//! 2. `explore` uses `check` to run the user's command on each state, and groups the failures by message.
//! 3. `shrink` takes one failing state from each group, and reduces it until as little data as possible is
//!    lost. `fixes` then finds the syncs that would prevent the failure.
//! 4. `output` produces the verdict, the summary, the HTML report and the run directory.
//! 5. After a failure, `variations` runs the program a few more times to measure how often the failure
//!    recurs. `harness recheck` uses this failure rate, and `work` tells it whether a program still does its
//!    job.
//!
//! The `faulty-disk` crate decides which states are possible, and `runner` handles power failures in
//! clusters. This crate doesn't test a second power failure during recovery. It also tests only the thread
//! interleaving that was recorded.
#![forbid(unsafe_code)]

mod args;
mod blindness;
mod case;
mod check;
mod commands;
mod crash_points;
mod explore;
mod fixes;
mod orphans;
mod output;
mod record;
mod recording;
mod shrink;
mod states;
mod steps;
mod stored;
mod title;
mod variations;
mod work;

use std::path::Path;
use std::time::{Instant, SystemTime};

use itertools::Itertools as _;
use report::Board;
use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::render;
use report::{RunDirectory, RunVerdict, stamp};

pub use crate::args::CrashArgs;
use crate::args::CrashSettings;
pub use crate::case::CrashCase;
use crate::check::{CheckResult, Checker};
use crate::commands::Commands;
use crate::explore::{Example, Explorer, Group, Purpose};
use crate::fixes::SuggestedFix;
use crate::output::{Finding, Findings, Report};
use crate::record::Recorded;
use crate::work::Work;

/// The maximum number of failure kinds to reduce and report. A check that quotes corrupt data produces a new
/// kind for each state.
const MAX_KINDS: usize = 8;

/// Runs `harness crash`.
pub fn crash(args: CrashArgs) -> Result<Exit, CliError> {
    let settings = CrashSettings::new(args.case, args.out, args.output)?;
    report::threads::use_threads(settings.case.threads)?;
    faulty_disk::check_machine().map_err(CliError::internal)?;

    let began = Instant::now();
    let board = Board::new();
    let examined = examine(&settings, &settings.out, &board, Purpose::Search).and_then(|report| {
        if report.record.verdict == RunVerdict::Invalid {
            variations::save_finding(&settings, &report, &board)?;
        }
        Ok(report)
    });
    board.end();

    let mut cases = Vec::new();
    let result = examined.and_then(|report| {
        let case = cases.push_mut(TestCase::from_record(&report.record, began.elapsed()));
        case.name = settings.program_line();
        // If the test case has no failure reason, use the run's notes instead, so that CI reports show what a
        // valid run didn't test.
        if case.reason.is_empty() {
            case.reason = report.notes.iter().join("; ");
        }
        if settings.output.json {
            render::json(&report.full_record())?;
        } else {
            settings.output.print_summary(&report.details(), &report.summary())?;
        }
        Ok(report.record.verdict.into())
    });
    settings.output.report("power failures", cases, result)
}

/// Records the program, checks its states, and writes the run directory under `out`.
fn examine(
    settings: &CrashSettings,
    out: &Path,
    board: &Board,
    purpose: Purpose<'_>,
) -> Result<Report, CliError> {
    let started = SystemTime::now();
    let commands = Commands::start()?;
    board.phase("recording");
    let recorded = record::record(settings, &commands)?;

    let checker = Checker::new(settings, &commands, &recorded.output);
    let explorer = Explorer { checker: &checker, board, seed: settings.seed };
    let findings = if recorded.has_states() {
        require_sound_check(&recorded, &checker)?;
        find_failures(&recorded, &explorer, settings, purpose)?
    } else {
        Findings::default()
    };

    let name = format!("{}-{}", stamp(started), settings.seed);
    let directory = RunDirectory::begin_run(out, &settings.group(), &name)?;
    let report = Report::new(settings, &recorded, &findings, &checker, directory.path());
    report.save(&directory, &recorded, &findings)?;
    Ok(report)
}

/// Rejects a check that fails before the program starts or after it finishes, since no program could pass it.
fn require_sound_check(recorded: &Recorded, checker: &Checker<'_>) -> Result<(), CliError> {
    let recording = &recorded.recording;
    let mut states = Vec::new();
    if recorded.cut.is_none() {
        let end = recording.replay().until(recording.steps.len());
        states.push((end.files.image(), end.printed, "after the program has finished"));
    }
    let before = "before the program has started, with an empty {output}. Make it accept that state, or \
                  create the initial files with --setup";
    states.push((recording.start.image(), 0, before));

    for (image, printed, when) in states {
        if let CheckResult::Failed(check_failure) = checker.check(&image, printed)? {
            let hint = if check_failure.is_undecided { "; see --check-timeout" } else { "" };
            let why = format!(
                "--check fails without any power failure ({}{hint}), {when}\n{}",
                check_failure.ending, check_failure.output
            );
            return Err(CliError::usage(why.trim_end()));
        }
    }
    Ok(())
}

fn find_failures(
    recorded: &Recorded,
    explorer: &Explorer<'_>,
    settings: &CrashSettings,
    purpose: Purpose<'_>,
) -> Result<Findings, CliError> {
    let recording = &recorded.recording;
    let explored = explorer.explore(recording, settings.case.max_states, purpose)?;
    let mut kinds = Vec::new();
    for group in explored.groups.iter().take(MAX_KINDS) {
        explorer.board.phase(&format!("reducing failure {}", kinds.len() + 1));
        explorer.checker.set_budget(settings.reduce_for);
        kinds.push(examine_failure(recorded, explorer, group, settings)?);
    }
    explorer.checker.set_budget(settings.reduce_for);
    let fixes = kinds.iter().map(|finding| &finding.fix);
    let combined = fixes::combine(fixes, recording, explorer, settings.case.max_states)?;
    explorer.checker.set_budget(None);

    let blindness = if kinds.is_empty() { blindness::find(recorded, explorer, settings)? } else { None };

    let work = Work::measure(recorded, explorer.checker);
    let shortfall = if kinds.is_empty() {
        work.shortfall(settings.expected_work.as_ref(), recording, blindness, explorer.checker)?
    } else {
        None
    };
    // If the program was stopped early, don't save how much it wrote. `recheck` would demand a similar
    // amount, but a fixed program may have to write less in order to finish.
    let work = recorded.cut.is_none().then_some(work);
    Ok(Findings { explored, kinds, combined, blindness, work, shortfall })
}

fn examine_failure(
    recorded: &Recorded,
    explorer: &Explorer<'_>,
    group: &Group,
    settings: &CrashSettings,
) -> Result<Finding, CliError> {
    let recording = &recorded.recording;
    let checker = explorer.checker;
    let example = Example::new(group, recording);
    let mut finding =
        Finding { example, states: group.states, is_certain: false, fix: SuggestedFix::NotSearched };
    if group.check_failure.is_undecided {
        return Ok(finding);
    }
    let explains = settings.reduce_for.is_some();
    if explains {
        finding.example = shrink::shrink(finding.example, recording, checker)?;
    }

    // Confirm the failure by running its check alone, because concurrent checks can interfere with each
    // other.
    let Example { outcome, point, .. } = &finding.example;
    match checker.check_again(&outcome.image, point.printed)? {
        CheckResult::Failed(check_failure) if check_failure.is_undecided => {
            finding.example.check_failure = check_failure;
        }
        CheckResult::Failed(_) => {
            finding.is_certain = true;
            if explains {
                finding.fix = fixes::find(&finding.example, recording, explorer, settings.case.max_states)?;
            }
        }
        CheckResult::Passed | CheckResult::Skipped => {}
    }
    Ok(finding)
}
