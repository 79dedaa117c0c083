//! Reports the results of any search method as a table, a summary, JSON and test cases for CI.

use std::fmt::Write as _;
use std::time::Duration;

use history::text::{count, table};
use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::{RunVerdict, TerminalSummary, render};
use serde_json::{Value, json};

use super::results::{Reduction, Results, Row, Search, Undetectable};
use super::{Method, SuiteArgs};

/// The maximum length of a finding's description in the table, in characters.
const MAX_SENTENCE_LENGTH: usize = 72;
/// The maximum number of ops in a reduced case that counts as small, and so is easy to understand.
const SMALL_OPS: usize = 12;
/// The maximum number of faults in a reduced case that counts as small.
const SMALL_FAULTS: usize = 3;

/// A right-aligned column of the table: its heading, and the function that returns a cell.
type Column = (&'static str, fn(&Search) -> Option<String>);

const SEED: Column = ("seed", |search| Some(search.found.as_ref()?.seed?.to_string()));
const RUNS: Column = ("runs", |search| Some(search.runs?.to_string()));
const PROFILE: Column = ("profile", |search| search.found.as_ref()?.profile.clone());
const STEPS: Column = ("steps", |search| Some(search.found.as_ref()?.steps?.to_string()));
const STATES: Column = ("states", |search| Some(search.states?.to_string()));
const VIRTUAL_TIME: Column = ("virtual s", |search| Some(format!("{:.0}", search.virtual_seconds?)));
const REAL_TIME: Column = (" real s", |search| Some(format!("{:.2}", search.seconds)));

/// The results of one method, with the arguments that printed commands need.
pub(super) struct Report<'a> {
    pub(super) args: &'a SuiteArgs,
    pub(super) method: Method,
    pub(super) results: &'a Results,
}

impl Report<'_> {
    pub(super) fn print(&self) -> Result<Exit, CliError> {
        let output = &self.args.output;
        if output.json {
            render::json(&self.object())?;
        } else {
            render::text(&(self.table() + &self.reductions()))?;
            output.print_summary(&self.details(), &self.summary())?;
        }
        Ok(verdict(self.results).into())
    }

    /// Returns a test case for each bug, which passes if the bug was found, and a test case for the control,
    /// which passes if nothing was found.
    pub(super) fn cases(&self) -> Vec<TestCase> {
        let case = |name: &str, search: &Search, passes: bool| {
            let verdict = if passes { RunVerdict::Valid } else { RunVerdict::Invalid };
            let reason = match &search.found {
                Some(found) => found.to_string(),
                None if passes => String::new(),
                None => search.to_string(),
            };
            TestCase {
                took: Duration::from_secs_f64(search.seconds),
                ..TestCase::new(name, verdict, &reason)
            }
        };
        let Results { bugs, control, .. } = self.results;
        let bugs = bugs.iter().map(|row| case(&row.bug, &row.search, row.search.found.is_some()));
        bugs.chain([case("without a bug", control, control.found.is_none())]).collect()
    }

    fn object(&self) -> Value {
        let results = self.results;
        json!({
            "suite": self.args.name,
            "method": self.method.to_string(),
            "bugs": results.bugs,
            "undetectable": results.undetectable,
            "bugs_found": results.found().count(),
            "bugs_searched": results.bugs.len(),
            "control": results.control,
            "doubts": doubts(results),
            "verdict": verdict(results),
        })
    }

    /// Formats a row for each search. Without `--only`, also lists the bugs that weren't searched for.
    fn table(&self) -> String {
        if self.results.bugs.is_empty() {
            return String::new();
        }
        let columns: &[Column] = match self.method {
            Method::ModelChecker => &[PROFILE, STEPS, STATES, REAL_TIME],
            Method::Simulator | Method::BlackBox => &[SEED, RUNS, VIRTUAL_TIME, REAL_TIME],
            Method::Processes => &[SEED, RUNS, REAL_TIME],
        };
        // Pad the headings, so that the columns of different suites line up.
        let mut headings = vec![" ".repeat(3), format!("{:24}", "bug"), format!("{:10}", "found by")];
        let right_aligned: Vec<usize> = (headings.len()..).take(columns.len()).collect();
        headings.extend(columns.iter().map(|(heading, _)| format!("{heading:>5}")));
        headings.push("finding".to_owned());

        let mut rows = vec![headings];
        for Row { number, bug, search } in &self.results.bugs {
            let kind = search.found.as_ref().map_or("not found", |found| &found.kind);
            let mut cells = vec![number.clone().unwrap_or_default(), bug.clone(), kind.to_owned()];
            cells.extend(columns.iter().map(|(_, cell)| cell(search).unwrap_or_default()));
            cells.extend(search.found.as_ref().map(|found| shortened(&found.sentence)));
            rows.push(cells);
        }
        let mut lines = table(rows, &right_aligned);

        if self.args.only.is_empty() {
            let row = |Undetectable { bug, why, .. }: &Undetectable| {
                [bug.clone(), format!("not searched for, because {why}")]
            };
            lines.extend(table(self.results.undetectable.iter().map(row), &[]));
        }
        lines.join("\n") + "\n"
    }

    /// Formats the results of `--shrink`: how many failures became small, and the size of each.
    fn reductions(&self) -> String {
        let rows = self.results.bugs.iter();
        let reductions: Vec<_> =
            rows.filter_map(|row| Some((&row.bug, row.search.shrunk.as_ref()?))).collect();
        if reductions.is_empty() {
            return String::new();
        }
        let small = reductions.iter().filter(|(_, reduction)| is_small(reduction)).count();
        let all = reductions.len();
        let mut out =
            format!("reduced: {small} of {all} to at most {SMALL_OPS} ops and {SMALL_FAULTS} faults\n");
        for (bug, reduction) in reductions {
            let _ = writeln!(out, "{bug} reduced: {reduction}");
        }
        out
    }

    /// Returns the text for `--verbose`.
    fn details(&self) -> String {
        let mut out = String::new();
        for Row { bug, search, .. } in &self.results.bugs {
            if let Some(found) = &search.found {
                if let Some(directory) = &found.directory {
                    let _ = writeln!(out, "{bug}: see {}", directory.display());
                }
                if let Some(command) = &found.repeat {
                    let _ = writeln!(out, "repeat {bug}: {command}");
                }
            } else if let Some(command) = self.longer_search(bug) {
                let _ = writeln!(out, "search longer for {bug}: {command}");
            }
        }
        let Search { seconds, virtual_seconds, digest, .. } = &self.results.control;
        let lasted = virtual_seconds.map_or_default(|lasted| format!("{lasted:.0} virtual s in "));
        let digest = digest.as_ref().map_or_default(|digest| format!("; digest {digest}"));
        let _ = writeln!(out, "control: {lasted}{seconds:.1} s{digest}");
        out
    }

    fn summary(&self) -> TerminalSummary {
        let results = self.results;
        let verdict = verdict(results);
        let mut summary = TerminalSummary::new(verdict);
        if let Some(false_alarm) = &results.control.found {
            summary.section(verdict, "the control test failed, although no bug was enabled");
            summary.sentence(false_alarm);
            if let Some(command) = &false_alarm.repeat {
                summary.command("repeat", command);
            }
            return summary;
        }

        if results.bugs.is_empty() {
            summary.section(verdict, "searched for no bugs");
        } else {
            let searched = count(results.bugs.len(), "known bug");
            summary.section(verdict, format_args!("found {} of {searched}", results.found().count()));
        }
        match results.control.size() {
            Some(size) => summary.field("control", format_args!("no failure in {size} without a bug")),
            None => summary.field("not tested", "the code without a bug"),
        }
        for doubt in doubts(results) {
            summary.sentence(doubt);
        }
        if let Some(missed) = results.missed().next() {
            summary.field("hint", "raise --budget, or try a different --method");
            if let Some(command) = self.longer_search(&missed.bug) {
                summary.command("search longer", &command);
            }
        }
        summary
    }

    /// Returns the command that searches for one bug with twice the budget, if the method has a budget.
    fn longer_search(&self, bug: &str) -> Option<String> {
        let budget = 2 * self.results.budget?.as_secs().max(1);
        Some(self.args.command(self.method, bug, &format!("--budget {budget}")))
    }
}

/// Returns invalid if a run failed with no bug enabled. Otherwise returns unknown if the results are
/// incomplete, for example because a bug wasn't found.
fn verdict(results: &Results) -> RunVerdict {
    if results.control.found.is_some() {
        RunVerdict::Invalid
    } else if doubts(results).is_empty() {
        RunVerdict::Valid
    } else {
        RunVerdict::Unknown
    }
}

/// Returns the reasons why the results are incomplete.
fn doubts(results: &Results) -> Vec<String> {
    let mut doubts = results.doubts.clone();
    let missed: Vec<&str> = results.missed().map(|row| row.bug.as_str()).collect();
    if !missed.is_empty() {
        doubts.insert(0, format!("not found: {}", missed.join(", ")));
    }
    doubts
}

fn is_small(reduction: &Reduction) -> bool {
    matches!(reduction, Reduction::Reduced { ops: ..=SMALL_OPS, faults: ..=SMALL_FAULTS, repeats: true })
}

/// Truncates a sentence to `MAX_SENTENCE_LENGTH` characters.
fn shortened(sentence: &str) -> String {
    if sentence.chars().count() <= MAX_SENTENCE_LENGTH {
        return sentence.to_owned();
    }
    let first: String = sentence.chars().take(MAX_SENTENCE_LENGTH - 1).collect();
    format!("{}…", first.trim_end())
}

#[cfg(test)]
mod tests {
    use super::super::results::Detection;
    use super::*;

    #[test]
    fn long_sentences_are_cut_at_a_character() {
        assert_eq!(shortened("short"), "short");
        let long = shortened(&"é".repeat(200));
        assert_eq!(long.chars().count(), MAX_SENTENCE_LENGTH);
        assert!(long.ends_with('…'));
    }

    #[test]
    fn interrupt_does_not_hide_a_failed_control() {
        let mut results = Results { doubts: vec!["stopped early".to_owned()], ..Results::default() };
        assert_eq!(verdict(&results), RunVerdict::Unknown);

        results.control.found = Some(Detection::default());
        assert_eq!(verdict(&results), RunVerdict::Invalid);
    }
}
