//! Computes the verdict, JSON output and test cases for a series or some of its parts. The `text` and `page`
//! modules render the human-readable output.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use history::text::count;
use itertools::Itertools as _;
use serde_json::{Value, json};

use super::doubts::{self, Gap};
use super::finding::{GroupedFinding, file_of, runs_of};
use super::page::page;
use super::part::length;
use super::record::{Definition, Record};
use super::run_list::{self, ListedRun};
use crate::exit::{CliError, Exit};
use crate::formats::TestCase;
use crate::results::totals::Note;
use crate::words::{program, quote};
use crate::{
    Board, DirectoryError, Doubt, Example, Group, Known, Output, Rule, RunDirectory, RunVerdict, Synopsis,
    Tally, Totals, render,
};

/// The results of a series, or of some of its parts.
#[derive(Default)]
pub struct Summary {
    /// The series definition and the harness version. `None` until a part is added.
    origin: Option<(Definition, String)>,
    /// The running time of each part.
    durations: Vec<Duration>,
    totals: Totals,
    doubts: Vec<Doubt>,
    /// The cause of each [`Doubt::Incomplete`].
    gaps: Vec<Gap>,
    pub(super) listed_runs: Vec<ListedRun>,
    /// The command that repeats the whole series, if a part has recorded it.
    pub(super) repeat: Option<String>,
    /// True if the series stopped at a failure and skipped the remaining seeds.
    pub(super) ended_at_failure: bool,
    /// The result files and directories, each with its label in the output.
    pub(super) files: Vec<(&'static str, PathBuf)>,
    /// The first error from writing a file that the user requested. The verdict is still printed.
    error: Option<CliError>,
}

impl Summary {
    /// Adds a part whose files are in this directory.
    pub(super) fn add_part(&mut self, mut record: Record, directory: &Path) {
        let left = record.unfinished();
        if !left.is_empty() {
            self.add_gap(
                Gap::UnfinishedPart,
                format!("part {} has not finished: seeds {left:?} are left", record.part),
            );
        }
        relocate(&mut record.totals, directory);
        for run in &mut record.listed_runs {
            run.directory = run.directory.take().map(|own| directory.join(own));
        }
        self.add(record);
    }

    /// Adds the results of a series that ran without `--part`. Unfinished seeds make the verdict unknown,
    /// unless a run has failed.
    pub(super) fn add_undivided(&mut self, record: Record) {
        let left = record.unfinished();
        self.ended_at_failure = !left.is_empty() && !record.totals.failures.is_empty();
        if !left.is_empty() && !self.ended_at_failure {
            let all = length(&record.seeds());
            let missing = match record.time_left() {
                Some(time) => format!("{} s of the budget were left", time.as_secs()),
                None => format!("{} of {all} seeds did not finish, from seed {}", length(&left), left.start),
            };
            self.add_gap(Gap::Stopped, format!("stopped early: {missing}"));
        }
        self.add(record);
    }

    fn add(&mut self, record: Record) {
        self.durations.push(Duration::from_millis(record.millis));
        self.listed_runs.extend(run_list::of_record(&record));
        self.repeat = self.repeat.take().or(record.repeat);
        self.origin = Some((record.definition, record.version));
        self.totals.add(record.totals);
    }

    /// Adds only the failures of a part.
    pub(super) fn add_failures(&mut self, record: Record, directory: &Path) {
        let mut totals = Totals::default();
        totals.failures = record.totals.failures;
        relocate(&mut totals, directory);
        self.totals.add(totals);
    }

    /// Notes that some results are missing, or cannot be used.
    pub(super) fn add_gap(&mut self, gap: Gap, sentence: String) {
        self.gaps.push(gap);
        self.doubts.push(Doubt::Incomplete(sentence));
    }

    /// Applies the verdict rule, and records any reasons why the series is unknown. Call this after adding
    /// all parts.
    pub(super) fn apply_rule(&mut self, is_whole: bool) {
        if let Some((definition, _)) = &self.origin {
            self.doubts.extend(definition.rule().doubts(&self.totals, is_whole));
        }
    }

    pub(super) fn name_file(&mut self, name: &'static str, path: &Path) {
        self.files.push((name, path.to_owned()));
    }

    /// Lists the file in the output if it was written, and otherwise records the error.
    pub(super) fn note_written(&mut self, name: &'static str, path: &Path, written: Result<(), CliError>) {
        match written {
            Ok(()) => self.name_file(name, path),
            Err(error) => self.error = self.error.take().or(Some(error)),
        }
    }

    /// Saves the HTML report and the JSON results. The user didn't request these files, so a failure only
    /// prints a note.
    pub(super) fn save(&mut self, directory: Result<RunDirectory, DirectoryError>) {
        let saved = directory.and_then(|directory| {
            let path = directory.file(RunDirectory::PAGE);
            directory.write(RunDirectory::PAGE, page(self, &path))?;
            self.name_file("page", &path);
            directory.save_summary(&self.object())
        });
        if let Err(error) = saved {
            Board::new().line(&format!("note: the HTML report of the series was not written: {error}"));
        }
    }

    /// Writes the CI report files, prints the summary, and returns the exit status.
    pub(super) fn conclude(mut self, output: &Output) -> Result<Exit, CliError> {
        match output.reports.write(&self.title(), &self.cases()) {
            Ok(()) => output.reports.files().for_each(|(flag, path)| self.name_file(flag, path)),
            Err(error) => self.error = self.error.take().or(Some(error)),
        }
        if output.json {
            render::json(&self.object())?;
        } else {
            output.print_summary(&self.details(), &self.terminal())?;
        }
        let verdict = self.verdict();
        Ok(self.error.map_or(verdict.into(), CliError::print))
    }

    /// The verdict.
    pub fn verdict(&self) -> RunVerdict {
        Rule::verdict(&self.totals, &self.doubts)
    }

    /// Returns the totals of all runs.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the reasons why the series is not valid, other than the findings of its runs.
    pub fn doubts(&self) -> Vec<String> {
        self.doubts.iter().map(ToString::to_string).collect()
    }

    /// Returns one line for each kind of note. Another line explains the first inconclusive run, unless
    /// [`Summary::doubts`] already does.
    pub fn notes(&self) -> Vec<String> {
        let line = |Note { runs, seed, sentence, .. }: &Note| match runs.saturating_sub(1) {
            0 => format!("seed {seed}: {sentence}"),
            more => format!("seed {seed} and {more} more: {sentence}"),
        };
        let mut lines: Vec<String> = self.totals.notes.values().map(line).collect();
        let is_explained = self.doubts.iter().any(|doubt| matches!(doubt, Doubt::Inconclusive { .. }));
        if let Some(first) = self.totals.first_inconclusive.as_ref()
            && !is_explained
        {
            lines.push(format!("seed {} was inconclusive: {}", first.seed, first.sentence));
        }
        // Collapse whitespace, because a note can quote several lines of a program's output.
        lines.iter().map(|note| note.split_whitespace().join(" ")).collect()
    }

    /// Returns one line for each group of unknown runs, followed by [`Summary::doubts`].
    pub fn reasons_for_unknown(&self) -> Vec<String> {
        let groups = self.totals.unknown.values();
        let lines = groups
            .map(|group| format!("no verdict on {}: {}", runs_of(&group.seeds), group.smallest.sentence));
        lines.chain(self.doubts()).collect()
    }

    /// The findings of all runs, grouped by their signature. The failures come first.
    pub(super) fn findings(&self) -> impl Iterator<Item = GroupedFinding<'_>> {
        let failures = self.totals.ordered_failures().map(|entry| (RunVerdict::Invalid, entry));
        let unknown = self.totals.unknown.iter().map(|entry| (RunVerdict::Unknown, entry));
        failures.chain(unknown).map(|(verdict, (signature, group))| GroupedFinding {
            verdict,
            signature,
            group,
        })
    }

    /// The known findings that occurred in at least one run, each with its directory.
    pub(super) fn seen_known_findings(&self) -> impl Iterator<Item = (&String, &Known)> {
        self.totals.known.iter().filter(|(_, known)| !known.seeds.is_empty())
    }

    /// The findings that decide the verdict. If any run failed, findings with an unknown verdict are omitted.
    pub(super) fn deciding_findings(&self) -> Vec<GroupedFinding<'_>> {
        self.findings().filter(|finding| finding.verdict == self.verdict()).collect()
    }

    /// Explains why the series as a whole is unknown, for example because parts are missing. Returns `None`
    /// if there is no such reason.
    pub(super) fn synopsis_of_doubts(&self) -> Option<Synopsis> {
        doubts::synopsis(&self.doubts, &self.gaps, &self.totals)
    }

    /// A few words that name the result, such as `no violation in 20 runs` or `stale read of k0`.
    pub(super) fn headline(&self) -> String {
        let runs = count(self.totals.runs, "run");
        match (&self.deciding_findings()[..], self.synopsis_of_doubts()) {
            ([], None) if self.totals.known_runs > 0 => format!("no new finding in {runs}"),
            ([], None) => format!("no violation in {runs} with {}", count(self.totals.ops, "operation")),
            ([], Some(doubts)) => doubts.headline,
            ([finding], _) => finding.synopsis().headline,
            (findings, _) if self.verdict() == RunVerdict::Invalid => {
                format!("{} findings in {runs}", findings.len())
            }
            _ => format!("no verdict on {} of {runs}", self.totals.unknown_runs()),
        }
    }

    /// The command without its flags, such as `search`.
    pub(super) fn subcommand(&self) -> &str {
        self.origin.as_ref().map_or("merge", |(definition, _)| definition.subcommand())
    }

    /// Returns the series' command line, including its seeds, as a title for reports.
    pub fn title(&self) -> String {
        match &self.origin {
            Some((definition, _)) => format!("harness {} {}", definition.command, definition.seeds_flag()),
            None => "no results".to_owned(),
        }
    }

    /// Formats the run counts, for example `10 runs: 9 valid, 1 invalid, 0 unknown`.
    pub fn counts(&self) -> String {
        let totals = &self.totals;
        let inconclusive = match totals.inconclusive_runs() {
            0 => String::new(),
            runs => format!(", {runs} inconclusive"),
        };
        let known = match totals.known_runs {
            0 => String::new(),
            runs => format!(", {runs} with only known findings"),
        };
        format!(
            "{}: {} valid, {} invalid, {} unknown{inconclusive}{known}",
            count(totals.runs, "run"),
            totals.valid_runs(),
            totals.invalid_runs(),
            totals.unknown_runs()
        )
    }

    pub(crate) fn page_path(&self) -> Option<&PathBuf> {
        self.files.iter().find(|(name, _)| *name == "page").map(|(_, path)| path)
    }

    pub(super) fn facts(&self) -> String {
        let parts = count(self.durations.len(), "part");
        let Some((_, version)) = &self.origin else { return parts };
        let ends = [self.durations.iter().min(), self.durations.iter().max()].into_iter().flatten();
        let seconds = ends.map(|took| format!("{:.1}", took.as_secs_f64())).dedup().join(" to ");
        let Totals { ops, checksum, .. } = self.totals;
        let checksum = if checksum == 0 { String::new() } else { format!("; checksum {checksum:08x}") };
        format!("{parts} took {seconds} s; {}; version {version}{checksum}", count(ops, "operation"))
    }

    /// The tables of faults and of situations, each with its heading as the first row.
    pub(super) fn tables(&self) -> Vec<Vec<[String; 3]>> {
        let Totals { runs, faults, situations, .. } = &self.totals;
        let tables = [(["fault", "runs", "effective"], faults), (["situation", "runs", "times"], situations)];
        let filled = tables.into_iter().filter(|(_, tallies)| !tallies.is_empty());
        filled.map(|(heading, tallies)| table(heading, tallies, *runs)).collect()
    }

    /// Returns the summary as JSON. With `--part` or `merge`, this is the whole `--json` output. Other
    /// commands nest it under the key `series`.
    pub fn object(&self) -> Value {
        let (definition, version) = self.origin.clone().unzip();
        let mut object = json!(self.totals);
        object["search"] = json!(definition);
        object["version"] = json!(version);
        object["parts"] = json!(self.durations.len());
        object["doubts"] = json!(self.doubts());
        for (name, path) in &self.files {
            object[name] = json!(path.to_string_lossy());
        }
        object["verdict"] = json!(self.verdict());
        object
    }

    /// Returns the CI test case for the series as a whole. It is unknown unless [`Summary::doubts`] is empty.
    pub fn case_of_series(&self) -> TestCase {
        let verdict = if self.doubts.is_empty() { RunVerdict::Valid } else { RunVerdict::Unknown };
        TestCase {
            took: self.durations.iter().sum(),
            page: self.page_path().cloned(),
            ..TestCase::new("the series as a whole", verdict, &self.doubts().join("; "))
        }
    }

    /// Returns the CI test cases: one per finding, including known findings, and one for the whole series
    /// unless it stopped at a failure.
    pub fn cases(&self) -> Vec<TestCase> {
        let mut cases = Vec::new();
        if !self.ended_at_failure {
            cases.push(self.case_of_series());
        }
        for finding in self.findings() {
            let Example { seed, sentence, repeat, .. } = finding.example();
            let reason =
                format!("{}; seed {seed}: {sentence}; repeat: {repeat}", runs_of(&finding.group.seeds));
            let case = TestCase::new(finding.signature, finding.verdict, &reason);
            cases.push(TestCase { page: finding.run_report(), ..case });
        }
        for (directory, known) in self.seen_known_findings() {
            let reason = format!("{}, in {}", known.name, runs_of(&known.seeds));
            cases.push(TestCase::new(&format!("known: {directory}"), RunVerdict::Valid, &reason));
        }
        cases
    }
}

/// Resolves the paths in a part's totals against the part's current location, because it may have been copied
/// from another machine.
fn relocate(totals: &mut Totals, directory: &Path) {
    for Group { smallest, .. } in totals.failures.values_mut().chain(totals.unknown.values_mut()) {
        smallest.directory = smallest.directory.take().map(|own| directory.join(own));
        smallest.reduced_run = smallest.reduced_run.take().map(|own| directory.join(own));
        if let Some(replay) = file_of(smallest, "replay.json") {
            smallest.repeat = format!("{} sim --replay {}", program(), quote(&replay.to_string_lossy()));
        }
    }
}

#[expect(clippy::cast_precision_loss, reason = "the percentage is rounded for display")]
fn table(heading: [&str; 3], tallies: &BTreeMap<String, Tally>, runs: u64) -> Vec<[String; 3]> {
    let mut rows = vec![heading.map(str::to_owned)];
    for (name, tally) in tallies {
        let share = 100.0 * tally.runs as f64 / runs as f64;
        rows.push([name.clone(), format!("{share:.1}%"), tally.times.to_string()]);
    }
    rows
}
