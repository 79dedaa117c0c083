//! Runs a *series*: one run of an [`Engine`] for each seed in a range. The results are combined into one
//! verdict.
//!
//! `--part` splits a series across processes or machines. Each [`Part`] works out which seeds to run from its
//! part number, so parts never need to communicate. A part saves its totals as it goes, and can resume after
//! being killed if its [`Inputs`] are unchanged. `harness merge` then combines the parts.
//!
//! A series without `--part` is treated as part 1/1, except that it saves no progress and may stop early. The
//! same code computes the verdict for an unsplit series, a single part and `harness merge`, so their verdicts
//! are consistent.

mod doubts;
mod finding;
mod inputs;
mod merge;
mod page;
mod part;
mod part_directory;
mod record;
mod run_list;
mod seeds;
mod summary;
#[cfg(test)]
mod tests;
mod text;

use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use engine::run_seeds;
use history::text::count;

pub use self::inputs::{Inputs, checksum_of};
pub use self::merge::{MergeArgs, merge};
use self::part::length;
pub use self::part::{Part, PartArgs};
use self::part_directory::PartDirectory;
pub use self::record::Definition;
use self::record::Record;
use self::run_list::ListedRun;
pub use self::seeds::seeds;
pub use self::summary::Summary;
use crate::exit::{CliError, Exit};
use crate::signals::is_interrupted;
use crate::{Board, Example, Output, RunDirectory, RunOutcome, Totals, stamp, threads};

/// The minimum time between two periodic saves of a part's totals. If the process is killed, the runs since
/// the last save are repeated when the part resumes.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);
/// The width of the progress bar, in characters.
const BAR_WIDTH: u64 = 24;

/// An engine that can generate and run a case for any seed.
pub trait Engine: Sync {
    /// The full result of one run.
    type Run: Send;

    /// True if runs may execute concurrently. Otherwise they execute one at a time, and each shows its own
    /// progress.
    const IS_PARALLEL: bool = true;

    /// Generates the case for a seed, and runs it. Any run directory must be created in `out`. An error ends
    /// the series.
    fn run(&self, seed: u64, out: &Path) -> Result<Self::Run, CliError>;

    /// Returns the outcome that a run contributes to its series. `None` means that the run was interrupted,
    /// which ends the series and leaves the seed unfinished.
    fn outcome(&self, seed: u64, run: &Self::Run) -> Option<RunOutcome>;

    /// Reduces `example`, the failed run that was chosen to illustrate the finding with this signature. Saves
    /// the reduced run in `out`, and updates `example` to match. This is only called for runs that haven't
    /// been saved to a directory yet.
    fn reduce(&self, _signature: &str, _example: &mut Example, _out: &Path) -> Result<(), CliError> {
        Ok(())
    }
}

/// A series in progress.
pub struct Series {
    record: Record,
    /// The directory that contains the run directories.
    out: PathBuf,
    /// The directory in which a part saves its progress. `None` without `--part`.
    part_directory: Option<PartDirectory>,
    /// The time of the last save. Any time that has passed since then hasn't been added to `record` yet.
    saved: Instant,
    /// The reason why a part dropped the results of an earlier process, if it did.
    restart_reason: Option<&'static str>,
}

impl Series {
    /// Starts a series. An interrupted part resumes from the totals that it saved in `out`, unless its inputs
    /// have changed. `inputs` is only called for a part.
    pub fn open(
        out: &Path,
        definition: Definition,
        part: Option<Part>,
        inputs: &dyn Fn() -> Result<Inputs, CliError>,
    ) -> Result<Series, CliError> {
        let mut series = Series {
            record: Record::new(definition, part.unwrap_or(Part::WHOLE)),
            out: out.to_owned(),
            part_directory: None,
            saved: Instant::now(),
            restart_reason: None,
        };
        if let Some(part) = part {
            let directory = PartDirectory::open(out, part)?;
            let inputs = inputs()?;
            series.record.inputs = inputs.local_checksum();
            series.record.definition.scripts = inputs.portable_checksum();
            let (record, restart_reason) = directory.resume(series.record)?;
            series.record = record;
            series.restart_reason = restart_reason;
            series.restart_clock();
            series.out.clone_from(&directory.path);
            series.part_directory = Some(directory);
            series.save()?;
            // Replace the earlier verdict now, in case this process is killed.
            if restart_reason.is_some() {
                series.saved_summary();
            }
        }
        Ok(series)
    }

    /// Sets the command that the HTML report shows for repeating the whole series. The command is only
    /// displayed, so it may contain paths that are specific to this machine.
    pub fn set_command(&mut self, command: String) {
        self.record.repeat = Some(command);
    }

    /// True if `--part` was given. A part keeps going after a run fails, and must be finished by calling
    /// [`Series::conclude_part`].
    pub fn is_part(&self) -> bool {
        self.part_directory.is_some()
    }

    /// Returns the directory that contains the run directories.
    pub fn out(&self) -> &Path {
        &self.out
    }

    /// Returns the seeds that have not finished yet.
    pub fn unfinished(&self) -> Range<u64> {
        self.record.unfinished()
    }

    /// Returns the remaining time [budget](Definition::within). The engine must end the series when no time
    /// is left.
    pub fn time_left(&self) -> Option<Duration> {
        self.record.time_left()
    }

    /// Returns the first seed that hasn't finished, even if no time is left for it.
    pub fn next_seed(&self) -> Option<u64> {
        self.record.seeds().nth(usize::try_from(self.totals().runs).ok()?)
    }

    /// Changes the budget so that this much time is left. Parts can't do that, because they must all have the
    /// same budget.
    pub fn set_time_left(&mut self, time: Duration) {
        assert!(!self.is_part(), "a part has a fixed budget");
        let spent = Duration::from_millis(self.record.millis);
        self.record.definition = self.record.definition.clone().within(spent + time);
    }

    /// Excludes the time since the last save from the budget. Call this after preparing the first run.
    pub fn restart_clock(&mut self) {
        self.saved = Instant::now();
    }

    /// Returns the totals so far.
    pub fn totals(&self) -> &Totals {
        &self.record.totals
    }

    /// Returns a startup message that lists this part's seeds. For a resumed part, it also says how many runs
    /// have already finished. Without `--part`, the string is empty.
    pub fn announcement(&self) -> String {
        if !self.is_part() {
            return String::new();
        }
        let earlier = match (self.restart_reason, self.totals().runs) {
            (Some(reason), _) => format!("; starting over, because {reason}"),
            (None, 0) => String::new(),
            (None, runs) => format!("; {} finished earlier, in {}", count(runs, "run"), self.out.display()),
        };
        format!("part {}: seeds {:?}{earlier}\n", self.record.part, self.record.seeds())
    }

    /// Runs the remaining seeds. `take` is called with each result in seed order, and can return `Break` to
    /// end the series.
    pub fn run<E: Engine>(
        &mut self,
        engine: &E,
        take: &mut dyn FnMut(u64, E::Run) -> Result<ControlFlow<()>, CliError>,
    ) -> Result<(), CliError> {
        self.run_on(&Board::new(), engine, take)
    }

    /// Runs the remaining seeds like [`Series::run`], but shows progress on the given `board`, so that the
    /// engine can share the display.
    pub fn run_on<E: Engine>(
        &mut self,
        board: &Board,
        engine: &E,
        take: &mut dyn FnMut(u64, E::Run) -> Result<ControlFlow<()>, CliError>,
    ) -> Result<(), CliError> {
        if E::IS_PARALLEL {
            board.state(|| self.progress());
        }
        let threads = if E::IS_PARALLEL { threads::count() } else { 1 };
        let out = self.out.clone();
        let run = |seed| engine.run(seed, &out);

        // Count each run before passing it to the caller, so that the totals include a run that ends the
        // series.
        let seeds = self.unfinished();
        let mut step = |seed, run: E::Run| {
            let Some(outcome) = engine.outcome(seed, &run) else {
                return take(seed, run).map(|_| ControlFlow::Break(()));
            };
            self.count(outcome)?;
            if E::IS_PARALLEL {
                board.state(|| self.progress());
            }
            take(seed, run)
        };

        // Stop at the first error, whether it comes from the engine, from saving the part or from the caller.
        let flow =
            run_seeds(seeds, threads, &run, &mut |seed, run| match run.and_then(|run| step(seed, run)) {
                Ok(flow) => flow.map_break(Ok),
                Err(error) => ControlFlow::Break(Err(error)),
            });
        board.end();

        // Save even after an error, so that the completed runs are not lost.
        let saved = self.save();
        flow.break_value().unwrap_or(Ok(())).and(saved)
    }

    fn count(&mut self, mut outcome: RunOutcome) -> Result<(), CliError> {
        outcome.directory = outcome.directory.take().map(|directory| self.recorded_path(&directory));
        let rule = self.record.definition.rule();
        if run_list::has_room(&self.record.listed_runs, &outcome) {
            self.record.listed_runs.push(ListedRun::new(&outcome, rule));
        }
        let totals = rule.count(outcome);
        self.record.totals.add(totals);
        if self.saved.elapsed() >= SAVE_INTERVAL { self.save() } else { Ok(()) }
    }

    fn progress(&self) -> String {
        let runs = self.totals().runs;
        let (done, all, text) = if let Some(budget) = self.record.definition.budget_millis {
            let spent = self.record.millis.min(budget);
            (spent, budget, format!("{}/{} s, {}", spent / 1000, budget / 1000, count(runs, "run")))
        } else {
            let all = length(&self.record.seeds());
            (runs, all, format!("{runs}/{all} runs"))
        };
        let filled = u128::from(done) * u128::from(BAR_WIDTH) / u128::from(all.max(1));
        let bar: String =
            (0..BAR_WIDTH).map(|cell| if u128::from(cell) < filled { '█' } else { '░' }).collect();
        match self.totals().invalid_runs() {
            0 => format!("{bar} {text}"),
            invalid => format!("{bar} {text}, {invalid} invalid"),
        }
    }

    /// Returns the path to store for a run directory. A part may be copied to another machine, so it stores
    /// paths relative to its own directory.
    pub fn recorded_path(&self, directory: &Path) -> PathBuf {
        let relative = if self.is_part() { directory.strip_prefix(&self.out).ok() } else { None };
        relative.unwrap_or(directory).to_owned()
    }

    /// Changes the totals, and saves them.
    pub fn update(&mut self, change: impl FnOnce(&mut Totals)) -> Result<(), CliError> {
        change(&mut self.record.totals);
        self.save()
    }

    /// Applies `change` to the [`Example`] with this seed. Call this after saving or reducing a run. Only one
    /// run is kept as an example of each finding, so for any other run this does nothing.
    pub fn update_example(&mut self, seed: u64, change: impl FnOnce(&mut Example)) {
        let Totals { failures, unknown, .. } = &mut self.record.totals;
        let mut examples = failures.values_mut().chain(unknown.values_mut()).map(|group| &mut group.smallest);
        if let Some(example) = examples.find(|example| example.seed == seed) {
            change(example);
        }
    }

    /// Applies `change` to the run that illustrates the finding with this signature. A seed wouldn't identify
    /// the finding, because one run can illustrate several findings.
    pub fn update_finding(&mut self, signature: &str, change: impl FnOnce(&mut Example)) {
        if let Some(group) = self.record.totals.failures.get_mut(signature) {
            change(&mut group.smallest);
        }
    }

    fn save(&mut self) -> Result<(), CliError> {
        // `record` stores the elapsed time in whole milliseconds. Carry the remainder over to the next save,
        // so that rounding errors don't add up.
        let millis = u64::try_from(self.saved.elapsed().as_millis()).unwrap_or_default();
        self.saved += Duration::from_millis(millis);
        self.record.millis += millis;
        self.part_directory.as_ref().map_or(Ok(()), |directory| directory.save(&self.record))
    }

    /// Reduces the smallest failing run of each finding, unless that run already has a directory. An
    /// interrupted reduction isn't saved, so it starts over when the part resumes.
    pub fn reduce_failures(&mut self, engine: &impl Engine) -> Result<(), CliError> {
        for (signature, group) in self.totals().failures.clone() {
            let mut example = group.smallest;
            if example.directory.is_some() {
                continue;
            }
            if !is_interrupted() {
                engine.reduce(&signature, &mut example, &self.out)?;
            }
            if is_interrupted() {
                break;
            }
            example.directory = example.directory.take().map(|directory| self.recorded_path(&directory));
            self.update_finding(&signature, |old| *old = example);
            self.save()?;
        }
        Ok(())
    }

    /// Returns the summary and verdict for the runs so far.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        if self.is_part() {
            summary.add_part(self.record.clone(), &self.out);
        } else {
            summary.add_undivided(self.record.clone());
        }
        summary.apply_rule(self.record.part.count == 1);
        summary
    }

    /// Returns the summary, and saves it as an HTML report and as JSON. A part saves them in its own
    /// directory. An unsplit series saves them in a new directory under `OUT/series`.
    pub fn saved_summary(&self) -> Summary {
        let directory = if self.is_part() {
            RunDirectory::open(&self.out)
        } else {
            let Range { start, end } = self.record.seeds();
            let name = format!("{}-{start}-{end}", stamp(SystemTime::now()));
            RunDirectory::create_output(&self.out)
                .and_then(|()| RunDirectory::create(&self.out.join("series"), &name))
        };
        let mut summary = self.summary();
        summary.save(directory);
        summary
    }

    /// Returns the summary, and saves it as an HTML report and as JSON in the given directory. No other
    /// series may use that directory.
    pub fn summary_saved_in(&self, directory: &RunDirectory) -> Summary {
        let mut summary = self.summary();
        summary.save(Ok(directory.clone()));
        summary
    }

    /// Prints the results of a part, writes the CI report files, and returns the exit status. If `ended` is
    /// an error, the report files include that error.
    pub fn conclude_part(
        mut self,
        mut ended: Result<(), CliError>,
        output: &Output,
    ) -> Result<Exit, CliError> {
        if ended.is_ok() && !is_interrupted() && self.unfinished().is_empty() {
            self.record.is_concluded = true;
            ended = self.save();
        }
        let mut summary = self.saved_summary();
        if let Err(error) = ended {
            return output.report(&summary.title(), summary.cases(), Err(error));
        }
        summary.name_file("results", &self.out);
        summary.conclude(output)
    }
}
