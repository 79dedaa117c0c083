//! A series: the runs of an [`Engine`] for many seeds, alone or divided into parts.
//!
//! A series without `--part` is part 1/1 that keeps no file and may end early. It gets its verdict from the same code
//! as the parts and as `harness merge`, so they cannot disagree. Parts never talk to each other: the seeds of a [`Part`]
//! follow from its number.

mod doubts;
mod finding;
mod merge;
mod page;
mod part;
mod part_folder;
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

use engine::{Example, Folder, Outcome, Totals, run_seeds, stamp};

pub use self::merge::{MergeArgs, merge};
use self::part::length;
pub use self::part::{Part, PartArgs};
use self::part_folder::PartFolder;
pub use self::record::Definition;
use self::record::Record;
use self::run_list::ListedRun;
pub use self::seeds::seeds;
pub use self::summary::Summary;
use crate::exit::{Exit, Refusal};
use crate::flags::count;
use crate::signals::is_interrupted;
use crate::{Board, Output, threads};

/// A part saves its totals at most this often. If it is killed, the runs since then are repeated.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);
/// The width of the progress bar.
const BAR: u64 = 24;

/// A way to run the case of a seed.
pub trait Engine: Sync {
    /// All that a run has shown.
    type Run: Send;

    /// Whether several runs can share the machine. Otherwise they take turns, and show their own progress.
    const IS_PARALLEL: bool = true;

    /// Draws the case of a seed, and runs it. A folder of the run belongs into `out`. An error ends the series.
    fn run(&self, seed: u64, out: &Path) -> Result<Self::Run, Refusal>;

    /// What a run adds to its series. None if it was interrupted: that ends the series, and the seed stays unfinished.
    fn outcome(&self, seed: u64, run: &Self::Run) -> Option<Outcome>;

    /// Repeats a failed run that has no folder, reduces it, saves it in `out`, and updates the example.
    fn reduce(&self, _example: &mut Example, _out: &Path) -> Result<(), Refusal> {
        Ok(())
    }

    /// Reduces a failed run as [`Engine::reduce`] does, and preserves its finding with this signature. An engine whose
    /// runs can have several findings overrides this method.
    fn reduce_finding(&self, _signature: &str, example: &mut Example, out: &Path) -> Result<(), Refusal> {
        self.reduce(example, out)
    }
}

/// A series at work.
pub struct Series {
    record: Record,
    /// Where its runs have their folders.
    out: PathBuf,
    /// None without `--part`.
    part_folder: Option<PartFolder>,
    /// Up to when the record counts the time.
    saved: Instant,
}

impl Series {
    /// Begins a series. A part goes on from the totals that an earlier process has left in `out`.
    pub fn open(out: &Path, definition: Definition, part: Option<Part>) -> Result<Series, Refusal> {
        let record = Record::new(definition, part.unwrap_or(Part::WHOLE));
        let mut series = Series { record, out: out.to_owned(), part_folder: None, saved: Instant::now() };
        if let Some(part) = part {
            let folder = PartFolder::open(out, part)?;
            series.record = folder.resume(series.record)?;
            series.out.clone_from(&folder.path);
            series.part_folder = Some(folder);
            series.save()?;
        }
        Ok(series)
    }

    /// Sets the command that the HTML report offers to repeat the whole series. Unlike the [`Definition`], it has paths.
    pub fn set_command(&mut self, command: String) {
        self.record.repeat = Some(command);
    }

    /// Whether `--part` has chosen it. A part goes on after a failure, and ends with [`Series::conclude_part`].
    pub fn is_part(&self) -> bool {
        self.part_folder.is_some()
    }

    /// Where its runs have their folders.
    pub fn out(&self) -> &Path {
        &self.out
    }

    /// The seeds that are left.
    pub fn unfinished(&self) -> Range<u64> {
        self.record.unfinished()
    }

    /// What is left of its [budget](Definition::within). The engine must end the series after that.
    pub fn time_left(&self) -> Option<Duration> {
        self.record.time_left()
    }

    /// The totals so far.
    pub fn totals(&self) -> &Totals {
        &self.record.totals
    }

    /// For a part, a line that says what there is to do.
    pub fn announcement(&self) -> String {
        if !self.is_part() {
            return String::new();
        }
        let earlier = match self.totals().runs {
            0 => String::new(),
            runs => format!("; {} finished earlier, in {}", count(runs, "run"), self.out.display()),
        };
        format!("part {}: seeds {:?}{earlier}\n", self.record.part, self.record.seeds())
    }

    /// Runs the seeds that are left. `take` gets each run in the order of the seeds, and can end the series.
    pub fn run<E: Engine>(
        &mut self,
        engine: &E,
        take: &mut dyn FnMut(u64, E::Run) -> Result<ControlFlow<()>, Refusal>,
    ) -> Result<(), Refusal> {
        self.run_on(&Board::new(), engine, take)
    }

    /// Runs the remaining seeds like [`Series::run`], and shows the progress on a board that the engine prints to as well.
    pub fn run_on<E: Engine>(
        &mut self,
        board: &Board,
        engine: &E,
        take: &mut dyn FnMut(u64, E::Run) -> Result<ControlFlow<()>, Refusal>,
    ) -> Result<(), Refusal> {
        if E::IS_PARALLEL {
            board.state(|| self.progress());
        }
        let threads = if E::IS_PARALLEL { threads::count() } else { 1 };
        let out = self.out.clone();
        let run = |seed| engine.run(seed, &out);

        // Counts a run, and then hands it to the caller.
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

        // An error of the engine, of the part's file or of the caller ends the loop.
        let flow =
            run_seeds(seeds, threads, &run, &mut |seed, run| match run.and_then(|run| step(seed, run)) {
                Ok(flow) => flow.map_break(Ok),
                Err(error) => ControlFlow::Break(Err(error)),
            });
        board.end();

        // The runs before an error count.
        let saved = self.save();
        flow.break_value().unwrap_or(Ok(())).and(saved)
    }

    fn count(&mut self, mut outcome: Outcome) -> Result<(), Refusal> {
        outcome.folder = outcome.folder.take().map(|folder| self.recorded_path(&folder));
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
        let filled = u128::from(done) * u128::from(BAR) / u128::from(all.max(1));
        let bar: String = (0..BAR).map(|cell| if u128::from(cell) < filled { '█' } else { '░' }).collect();
        match self.totals().invalid_runs() {
            0 => format!("{bar} {text}"),
            invalid => format!("{bar} {text}, {invalid} invalid"),
        }
    }

    /// A part may be copied to another machine, so the paths in its record are relative to its folder.
    pub fn recorded_path(&self, folder: &Path) -> PathBuf {
        let relative = folder.strip_prefix(&self.out).ok().filter(|_| self.is_part());
        relative.unwrap_or(folder).to_owned()
    }

    /// Changes the totals, and saves them.
    pub fn update(&mut self, change: impl FnOnce(&mut Totals)) -> Result<(), Refusal> {
        change(&mut self.record.totals);
        self.save()
    }

    /// Changes the example of the finding of this seed, after its run was saved or reduced.
    pub fn update_example(&mut self, seed: u64, change: impl FnOnce(&mut Example)) {
        let Totals { failures, unknown, .. } = &mut self.record.totals;
        let mut examples = failures.values_mut().chain(unknown.values_mut()).map(|group| &mut group.smallest);
        if let Some(example) = examples.find(|example| example.seed == seed) {
            change(example);
        }
    }

    /// Changes the example of the finding with this signature. One run can be the example of several findings.
    pub fn update_finding(&mut self, signature: &str, change: impl FnOnce(&mut Example)) {
        if let Some(group) = self.record.totals.failures.get_mut(signature) {
            change(&mut group.smallest);
        }
    }

    fn save(&mut self) -> Result<(), Refusal> {
        // Only whole milliseconds are counted now, and the rest next time.
        let millis = u64::try_from(self.saved.elapsed().as_millis()).unwrap_or_default();
        self.saved += Duration::from_millis(millis);
        self.record.millis += millis;
        self.part_folder.as_ref().map_or(Ok(()), |folder| folder.save(&self.record))
    }

    /// Reduces the smallest failure of each group. What is interrupted is not saved, so the next start does it again.
    pub fn reduce_failures(&mut self, engine: &impl Engine) -> Result<(), Refusal> {
        for (signature, group) in self.totals().failures.clone() {
            let mut example = group.smallest;
            if example.folder.is_some() {
                continue;
            }
            if !is_interrupted() {
                engine.reduce_finding(&signature, &mut example, &self.out)?;
            }
            if is_interrupted() {
                break;
            }
            example.folder = example.folder.take().map(|folder| self.recorded_path(&folder));
            self.update_finding(&signature, |old| *old = example);
            self.save()?;
        }
        Ok(())
    }

    /// The verdict on the runs so far.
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

    /// Returns the summary, and saves its HTML report and JSON: in the directory of the part, or in a new one in `OUT/series`.
    pub fn saved_summary(&self) -> Summary {
        let folder = if self.is_part() {
            Folder::open(&self.out)
        } else {
            let Range { start, end } = self.record.seeds();
            let name = format!("{}-{start}-{end}", stamp(SystemTime::now()));
            Folder::create_output(&self.out).and_then(|()| Folder::create(&self.out.join("series"), &name))
        };
        let mut summary = self.summary();
        summary.save(folder);
        summary
    }

    /// Returns the summary, and saves its HTML report and JSON in a directory that belongs to this series alone.
    pub fn summary_saved_in(&self, folder: &Folder) -> Summary {
        let mut summary = self.summary();
        summary.save(Ok(folder.clone()));
        summary
    }

    /// Prints the results of a part, writes the files for build servers, and returns its verdict. If its work has
    /// `ended` with an error, the files report that.
    pub fn conclude_part(self, ended: Result<(), Refusal>, output: &Output) -> Result<Exit, Refusal> {
        let mut summary = self.saved_summary();
        if let Err(error) = ended {
            return output.report(&summary.title(), summary.cases(), Err(error));
        }
        summary.name_file("results", &self.out);
        summary.conclude(output)
    }
}
