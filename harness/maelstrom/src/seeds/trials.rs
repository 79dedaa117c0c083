//! Runs a Maelstrom node program for each seed of a series, by implementing [`Engine`].

use std::ops::Range;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use checker::Budget;
use report::exit::CliError;
use report::run_log::RunKind;
use report::series::Engine;
use report::signals::{is_interrupted, stop_on_signal};
use report::{Board, Example, Finding, Kind, RunOutcome, Scratch};

use super::{Seeds, save};
use crate::coverage::{coverage, require_faults};
use crate::driver::{DriverSettings, DriverVerdict, Ending, Entry, Record, Results};
use crate::pipes::Pipes;
use crate::search::{Case, Program, Run, Subject};
use crate::test::Test;
use crate::{finding, output};

/// The label for an inconclusive run, in which the faults kept some kind of op from ever succeeding.
const OVERWHELMED: &str = "some kind of op never succeeded under the faults, but does without them";
/// The label for a run that exceeded its budget of system calls or messages, and was stopped.
const TOO_COSTLY: &str = "a run was cut short by its budget";
/// The maximum number of attempts to reproduce a replayed failure before reducing it.
const REPLAY_TRIES: u64 = 8;

/// The state shared by all runs of one test.
pub(super) struct Trials<'a> {
    pub(super) test: &'a Test,
    pub(super) seeds: &'a Seeds,
    /// False with `--real-time`, and on a machine that does not allow tracing.
    pub(super) is_virtual: bool,
    program: Program,
    /// Holds the working directories of the nodes.
    scratch: Scratch,
}

/// The case and the result for one seed.
pub(super) struct Trial {
    pub(super) seed: u64,
    pub(super) case: Case,
    pub(super) run: Run,
    /// The journal checksum of the original run, before any rerun with a longer time limit.
    checksum: u32,
    /// The result of repeating the run, if it was invalid.
    pub(super) repetition: Option<Repetition>,
}

#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Repetition {
    Exact,
    SameFailure,
    NoFailure,
}

impl Repetition {
    pub(super) fn text(self) -> &'static str {
        match self {
            Repetition::Exact => "a second run repeated it exactly",
            Repetition::SameFailure => "a second run failed in the same way, but with different messages",
            Repetition::NoFailure => "a second run did not repeat the failure",
        }
    }
}

impl<'a> Trials<'a> {
    pub(super) fn new(test: &'a Test) -> Result<Trials<'a>, CliError> {
        let seeds = test.seeds.as_ref().expect("all tests of a command have the same flags");
        seeds.use_threads()?;
        fs::create_dir_all(&test.out).map_err(report::flags::of("--out"))?;
        let scratch = Scratch::create(&test.out, "running-").map_err(report::flags::of("--out"))?;
        let tracing = if seeds.is_real_time { Ok(()) } else { crate::search::check_machine() };
        if let Err(why) = &tracing {
            Board::new().line(&format!("note: runs are in real time, and do not repeat exactly: {why}"));
        }
        let program = Program::new(&test.program.path, &test.program.arguments)
            .with_open_files(nemesis_net::open_files::users_limit());
        Ok(Trials { test, seeds, is_virtual: tracing.is_ok() && !seeds.is_real_time, program, scratch })
    }

    pub(super) fn announcement(&self) -> String {
        let Range { start, end } = self.seeds.range;
        let seeds = if end - start == 1 { format!("seed {start}") } else { format!("seeds {start}..{end}") };
        let time = if self.is_virtual { "virtual" } else { "real" };
        let title = format!("{seeds} in {time} time");
        if self.seeds.is_search() {
            return output::announcement(self.test, &title);
        }
        output::announcement(&self.test.for_case(&self.seeds.case(self.test, start)), &title)
    }

    /// Builds the [`Subject`] for this test, and passes it to `work`.
    pub(super) fn with_subject<T>(
        &self,
        work: impl FnOnce(Subject<'_>) -> io::Result<T>,
    ) -> Result<T, CliError> {
        let check = |settings: &DriverSettings, record: &Record| self.check(settings, record);
        let subject = Subject::new(&self.program, self.scratch.path(), &check, stop_on_signal());
        let real_run = |Case { settings, script, .. }: &Case| {
            let directory = subject.working_directory()?;
            let mut pipes = Pipes::open(&self.test.program, directory.path(), settings.nodes.len())?;
            let mut observer = subject;
            crate::driver::run(settings, script, &mut pipes, &mut observer)
        };
        let subject = if !self.is_virtual {
            subject.in_real_time(&real_run)
        } else if self.seeds.is_search() && self.test.settings.max_messages.is_none() {
            subject.with_budget()
        } else {
            subject
        };
        work(subject).map_err(CliError::internal)
    }

    fn check(&self, settings: &DriverSettings, record: &Record) -> Results {
        let mut results = crate::driver::check(settings, record, &Budget::default());
        output::grade(self.test, record, &mut results);
        results
    }

    pub(super) fn run_case(&self, case: &Case) -> Result<Run, CliError> {
        self.with_subject(|subject| case.run(subject))
    }

    /// Runs a case. A failure recorded in real time may not recur on the first attempt, so a replay with
    /// `--shrink` tries more seeds.
    fn first_run(&self, case: &mut Case) -> Result<Run, CliError> {
        let mut run = self.run_case(case)?;
        let tries = if self.seeds.replay.is_some() && self.seeds.shrinks { REPLAY_TRIES } else { 1 };
        for _ in 1..tries {
            if run.finding().is_some() || is_interrupted() {
                break;
            }
            case.settings.seed = case.settings.seed.wrapping_add(1);
            run = self.run_case(case)?;
        }
        Ok(run)
    }

    /// Records one run in the run log. Call this when a result is consumed, not when the run executes. Worker
    /// threads run ahead by an amount that depends on machine load, which would make the count
    /// nondeterministic.
    pub(super) fn log(&self) -> Result<(), CliError> {
        self.test.log(if self.is_virtual { RunKind::Virtual } else { RunKind::Real })
    }
}

impl Engine for Trials<'_> {
    /// `None` if the run was interrupted.
    type Run = Option<Trial>;

    /// Runs a seed. Repeats an invalid run to check that the failure is reproducible.
    fn run(&self, seed: u64, _: &Path) -> Result<Option<Trial>, CliError> {
        let mut case = self.seeds.case(self.test, seed);
        // `needs_progress` can extend a run past its time limit, which changes its checksum. In virtual time,
        // turn it off for the first run. `await_recovery` turns it on again if that run stalls.
        case.settings.needs_progress &= !self.is_virtual;
        let mut run = self.first_run(&mut case)?;
        let checksum = checksum(&run.record);
        if self.is_overwhelmed(&case, &run)? {
            case.settings.needs_successes = false;
            run.results = self.check(&case.settings, &run.record);
        }
        if self.may_be_stuck(&case, &run) {
            (case, run) = self.await_recovery(case, run)?;
        }
        if let Some(longer) = self.await_majorities(&case, &run)? {
            (case, run) = longer;
        }
        if self.seeds.is_alone {
            require_faults(&self.test.for_case(&case), &case.script, &run.record, &mut run.results);
        }
        let mut repetition = None;
        if let Some(finding) = run.finding() {
            let again = self.run_case(&case)?;
            repetition = Some(match again.finding() {
                _ if again.record == run.record => Repetition::Exact,
                Some(other) if other.signature() == finding.signature() => Repetition::SameFailure,
                _ => Repetition::NoFailure,
            });
        }
        Ok((!is_interrupted()).then_some(Trial { seed, case, run, checksum, repetition }))
    }

    fn outcome(&self, seed: u64, trial: &Option<Trial>) -> Option<RunOutcome> {
        let trial = trial.as_ref()?;
        let Run { record, results, leaks, .. } = &trial.run;
        let mut outcome = RunOutcome {
            seed,
            ops: results.ops.count,
            faults: record.script.faults.len() as u64,
            checksum: trial.checksum,
            repeat: self.test.with_seed(seed).repeat(),
            requested_faults: self.test.settings.nemesis.iter().map(ToString::to_string).collect(),
            coverage: coverage(&trial.case.settings, &trial.case.script, record),
            ..RunOutcome::default()
        };
        outcome.set_findings(trial.findings());
        for (name, times) in leaks {
            outcome.situations.insert(format!("not repeatable: {name}"), *times);
        }
        if trial.run.was_too_costly {
            outcome.situations.insert(TOO_COSTLY.to_owned(), 1);
        } else if outcome.finding.as_ref().is_some_and(|finding| finding.kind == Kind::Inconclusive) {
            outcome.situations.insert(OVERWHELMED.to_owned(), 1);
        }
        for (signature, sentence) in &results.stack_traces {
            outcome.notes.insert(format!("stack trace: {signature}"), sentence.clone());
        }
        if let Some(sentence) = output::stall_note(results) {
            outcome.notes.insert("no progress".to_owned(), sentence);
        }
        if let (DriverVerdict::Valid, Some(finding)) = (&results.verdict, results.stricter.first()) {
            outcome
                .notes
                .insert("invalid with --strict".to_owned(), format!("with --strict: {}", finding.sentence));
        }
        Some(outcome)
    }

    fn reduce(&self, signature: &str, example: &mut Example, out: &Path) -> Result<(), CliError> {
        // Rerun the seed, and reduce it only if the finding recurs. A real-time run may fail differently the
        // second time.
        if let Some(trial) = self.run(example.seed, out)?
            && let Some(finding) = trial.run.finding_named(signature).cloned()
        {
            save::save(self, out, trial, Some(&finding))?.describe_in(example);
        }
        Ok(())
    }
}

impl Trial {
    /// Returns the time from the start of the run to its last message or log line.
    pub(super) fn duration(&self) -> Duration {
        Duration::from_nanos(self.run.record.journal.entries.last().map_or(0, Entry::time))
    }

    /// Returns the reasons why the run is not valid.
    fn findings(&self) -> Vec<Finding> {
        let Run { record, results, .. } = &self.run;
        let mut findings: Vec<Finding> =
            results.findings().map(|broken| finding::convert(broken, record)).collect();
        let Some(first) = findings.first_mut() else { return Vec::from_iter(self.inconclusive_finding()) };
        let repetition = self.repetition.expect("an invalid run is repeated").text();
        first.sentence = format!("{}; {repetition}", first.sentence);
        findings
    }

    /// Returns the reason why a run that broke no rule is still not valid.
    fn inconclusive_finding(&self) -> Option<Finding> {
        let Run { record, results, was_stuck, was_too_costly, .. } = &self.run;
        // `needs_successes` is cleared when the faults kept some kind of op from ever succeeding. The checker
        // may then have nothing to check, so an unknown verdict is expected and counts as inconclusive.
        let is_overwhelmed = !self.case.settings.needs_successes && record.ending == Ending::Complete;
        if let DriverVerdict::Unknown(why) = &results.verdict
            && (!is_overwhelmed || results.is_suspicious)
        {
            let signature = match record.ending {
                _ if *was_too_costly => TOO_COSTLY,
                _ if *was_stuck => "virtual time cannot follow a node",
                Ending::Complete if record.outage.is_some() => "the cluster did not recover",
                Ending::Complete => "the check did not decide",
                _ => "the run reached a limit",
            };
            return Some(Finding::new(Kind::Undecided, signature, why));
        }
        if !is_overwhelmed {
            return None;
        }
        let sentence = if self.case.script.ops.is_some() {
            "an operation never succeeded, so this replay shows nothing".to_owned()
        } else {
            format!("{OVERWHELMED}; name fewer faults, or raise --time-limit")
        };
        Some(Finding::new(Kind::Inconclusive, OVERWHELMED, sentence))
    }
}

/// A checksum of all messages and lines of output, with their times.
fn checksum(record: &Record) -> u32 {
    let mut writer = crc32c::Crc32cWriter::new(io::sink());
    serde_json::to_writer(io::BufWriter::new(&mut writer), &record.journal.entries)
        .expect("writing to a sink never fails");
    writer.crc32c()
}
