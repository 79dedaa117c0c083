//! Runs seeds on all cores, and hands over their results in the order of the seeds.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;
use std::{fs, io, thread};

use checker::Budget;
use maelstrom_core::{Entry, Fate, FaultKind, Record, Results, Settings, Verdict};
use maelstrom_search::{Case, Program, Run, Subject};
use parts::Tally;
use runner::run_log::RunKind;
use terminal::exit::Refusal;
use terminal::live::Board;
use terminal::signals::stop_on_signal;
use terminal::threads;

use super::Seeds;
use crate::pipes::Pipes;
use crate::report;
use crate::test::Test;

/// The width of the progress bar.
const BAR: u64 = 24;

/// What the runs of one test share.
pub(super) struct Trials<'a> {
    pub(super) test: &'a Test,
    pub(super) seeds: &'a Seeds,
    /// False on a machine that does not allow tracing.
    pub(super) is_virtual: bool,
    program: Program,
}

/// The run of a seed.
pub(super) struct Trial {
    pub(super) seed: u64,
    pub(super) case: Case,
    pub(super) run: Run,
    /// What a second run did, if the first was invalid.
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
            Repetition::SameFailure => "a second run failed in the same way, but with other messages",
            Repetition::NoFailure => "a second run did not repeat the failure",
        }
    }
}

impl<'a> Trials<'a> {
    pub(super) fn new(test: &'a Test, seeds: &'a Seeds) -> Result<Trials<'a>, Refusal> {
        seeds.use_threads()?;
        fs::create_dir_all(&test.out).map_err(terminal::flags::of("--out"))?;
        let tracing = maelstrom_search::check_machine();
        if let Err(why) = &tracing {
            Board::new().line(&format!("note: runs are in real time, and do not repeat exactly: {why}"));
        }
        let program = Program::new(&test.program.path, &test.program.arguments);
        Ok(Trials { test, seeds, is_virtual: tracing.is_ok(), program })
    }

    pub(super) fn announcement(&self) -> String {
        let Range { start, end } = self.seeds.range;
        let seeds = if end - start == 1 { format!("seed {start}") } else { format!("seeds {start}..{end}") };
        let time = if self.is_virtual { "virtual" } else { "real" };
        report::announcement(self.test, &format!("{seeds} in {time} time"))
    }

    /// Calls `work` with what the runs of this test have in common.
    pub(super) fn with_subject<T>(
        &self,
        work: impl FnOnce(Subject<'_>) -> io::Result<T>,
    ) -> Result<T, Refusal> {
        let check = |settings: &Settings, record: &Record| self.check(settings, record);
        let subject = Subject::new(&self.program, &self.test.out, &check, stop_on_signal());
        work(subject).map_err(Refusal::broken)
    }

    fn check(&self, settings: &Settings, record: &Record) -> Results {
        let mut results = maelstrom_core::check(settings, record, &Budget::default());
        report::grade(self.test, record, &mut results);
        results
    }

    fn run_case(&self, case: &Case) -> Result<Run, Refusal> {
        self.with_subject(|mut subject| {
            if self.is_virtual {
                return case.run(subject);
            }
            let Case { settings, script, .. } = case;
            let directory = subject.working_directory()?;
            let mut pipes = Pipes::open(&self.test.program, directory.path(), settings.nodes.len())?;
            let record = maelstrom_core::run(settings, script, &mut pipes, &mut subject)?;
            drop(pipes);
            let results = self.check(settings, &record);
            Ok(Run::untraced(record, results))
        })
    }

    /// Whether some kind of op never succeeded, and does without the faults. Among many mixes of faults, a few leave even
    /// a correct program no chance. That is not the program's failure.
    fn is_overwhelmed(&self, case: &Case, run: &Run) -> Result<bool, Refusal> {
        let lacks_success = |run: &Run| run.finding().is_some_and(|finding| finding.rule == "no-success");
        if !lacks_success(run) || case.script.faults.is_empty() {
            return Ok(false);
        }
        let mut calm = case.clone();
        calm.script.faults.clear();
        Ok(!lacks_success(&self.run_case(&calm)?))
    }

    /// Runs a seed, and once more if it is invalid. None if that was interrupted.
    pub(super) fn trial(&self, seed: u64) -> Result<Option<Trial>, Refusal> {
        let mut case = self.seeds.case(&self.test.settings, seed);
        let mut run = self.run_case(&case)?;
        if self.is_overwhelmed(&case, &run)? {
            case.settings.needs_successes = false;
            run.results = self.check(&case.settings, &run.record);
        }
        let mut repetition = None;
        if let Some(finding) = run.finding() {
            let again = self.run_case(&case)?;
            repetition = Some(match again.finding() {
                _ if again.record == run.record => Repetition::Exact,
                Some(other) if other.rule == finding.rule => Repetition::SameFailure,
                _ => Repetition::NoFailure,
            });
        }
        Ok((!is_interrupted()).then_some(Trial { seed, case, run, repetition }))
    }

    /// Runs these seeds until `take` has had enough. What it gets does not depend on the number of threads.
    pub(super) fn run(
        &self,
        seeds: Range<u64>,
        mut take: impl FnMut(Trial) -> Result<ControlFlow<()>, Refusal>,
    ) -> Result<(), Refusal> {
        let board = Board::new();
        let unstarted = Mutex::new(seeds.clone());
        let result = thread::scope(|scope| {
            // Each seed gets a channel for its result. The queue of those keeps the order, and limits how far threads get
            // ahead of a slow seed.
            let (queue, pending) = mpsc::sync_channel(2 * threads::count());
            for _ in 0..threads::count() {
                let (queue, unstarted) = (queue.clone(), &unstarted);
                scope.spawn(move || {
                    loop {
                        let (sender, receiver) = mpsc::channel();
                        let mut unstarted = unstarted.lock().unwrap_or_else(PoisonError::into_inner);
                        let Some(seed) = unstarted.next().filter(|_| queue.send(receiver).is_ok()) else {
                            return;
                        };
                        drop(unstarted);
                        // The search may have ended meanwhile.
                        let _ = sender.send(self.trial(seed));
                    }
                });
            }
            drop(queue);

            for (done, receiver) in (0..).zip(pending) {
                board.state(|| progress(done, seeds.end - seeds.start));
                // Logged here, since it depends on the load how far the threads are ahead when a search ends.
                self.test.log(if self.is_virtual { RunKind::Virtual } else { RunKind::Real })?;
                let Some(trial) = receiver.recv().map_err(Refusal::broken)?? else { break };
                if take(trial)?.is_break() {
                    break;
                }
            }
            Ok(())
        });
        board.end();
        result
    }
}

pub(super) fn is_interrupted() -> bool {
    stop_on_signal().load(Ordering::Relaxed)
}

fn progress(done: u64, all: u64) -> String {
    let filled = u128::from(done) * u128::from(BAR) / u128::from(all);
    let bar: String = (0..BAR).map(|cell| if u128::from(cell) < filled { '█' } else { '░' }).collect();
    format!("{bar} {done}/{all} runs")
}

impl Trial {
    /// Whether its faults let some kind of op never succeed. Such a run proves little.
    pub(super) fn is_overwhelmed(&self) -> bool {
        !self.case.settings.needs_successes
    }

    /// The time up to the last message.
    pub(super) fn duration(&self) -> Duration {
        Duration::from_nanos(self.run.record.journal.entries.last().map_or(0, Entry::time))
    }

    /// What the run adds to the results of a search.
    pub(super) fn results(&self, test: &Test) -> parts::Results {
        let Run { record, results, leaks, .. } = &self.run;
        let faults = test
            .settings
            .nemesis
            .iter()
            .map(|kind| (kind.to_string(), Tally::of_run(effects(record, *kind))));
        let leaks =
            leaks.iter().map(|(name, times)| (format!("not repeatable: {name}"), Tally::of_run(*times)));
        let mut sums = parts::Results {
            runs: 1,
            conclusive: (!self.is_overwhelmed() && !matches!(results.verdict, Verdict::Unknown(_))).into(),
            ops: results.ops.count,
            checksum: checksum(record),
            faults: faults.collect(),
            situations: leaks.collect(),
            ..parts::Results::default()
        };
        if self.is_overwhelmed() && results.verdict == Verdict::Valid {
            sums.situations.insert(parts::OVERWHELMED.to_owned(), Tally::of_run(1));
        }
        let case = |sentence| parts::Case {
            seed: self.seed,
            sentence,
            ops: results.ops.count,
            faults: record.script.faults.len() as u64,
            repeat: test.with_seed(self.seed).repeat(),
            ..parts::Case::default()
        };
        match (&results.verdict, self.repetition) {
            (Verdict::Invalid(finding), Some(repetition)) => {
                sums.failed(
                    finding.rule.to_owned(),
                    case(format!("{}; {}", finding.sentence, repetition.text())),
                );
            }
            (Verdict::Unknown(why), _) => sums.undecided(case(why.clone())),
            _ => {}
        }
        sums
    }
}

/// A checksum of all messages and lines of output, with their times.
fn checksum(record: &Record) -> u32 {
    let mut writer = crc32c::Crc32cWriter::new(io::sink());
    serde_json::to_writer(io::BufWriter::new(&mut writer), &record.journal.entries)
        .expect("a sink takes everything");
    writer.crc32c()
}

/// How many messages or nodes a kind of fault has affected. A record does not tell `isolate` from `partition`.
fn effects(Record { journal, script, .. }: &Record, kind: FaultKind) -> u64 {
    let mut fates = BTreeMap::new();
    for entry in &journal.entries {
        let affected = match entry {
            Entry::Message(sent) if sent.fate == Fate::Cut => FaultKind::Partition,
            Entry::Message(sent) if sent.fate == Fate::Lost => FaultKind::Loss,
            Entry::Message(sent) if sent.fate == Fate::Duplicate => FaultKind::Duplicates,
            _ => continue,
        };
        *fates.entry(affected).or_default() += 1;
    }
    let injected =
        script.faults.iter().filter(|planned| planned.fault.name() == kind.to_string()).count() as u64;
    match kind {
        FaultKind::Pause | FaultKind::Kill => injected,
        FaultKind::Late if injected > 0 => journal.disturbed.saturating_sub(fates.values().sum()),
        FaultKind::Isolate => fates.get(&FaultKind::Partition).copied().unwrap_or_default(),
        _ => fates.get(&kind).copied().unwrap_or_default(),
    }
}
