//! A series in the terminal: its summary, and the details for `--verbose`.

use std::path::Path;

use super::finding::{GroupedFinding, runs_of};
use super::summary::Summary;
use crate::render::{Lines, abridged};
use crate::words::quote;
use crate::{RunDirectory, RunVerdict, TerminalSummary};

/// A sentence of at most this length fits in one summary row, so it is never shortened.
const ROW_LENGTH: usize = 96;

impl Summary {
    /// Returns the terminal summary, with one section per finding. If there is only one finding, the totals
    /// go in its section.
    pub fn terminal(&self) -> TerminalSummary {
        let verdict = self.verdict();
        let mut out = TerminalSummary::new(verdict);
        for (directory, known) in self.seen_known_findings() {
            out.section(RunVerdict::Unknown, format_args!("{directory}: {}", known.name));
            out.set_badge("known");
            out.sentence(format_args!("Seen in {}.", runs_of(&known.seeds)));
        }

        let findings = self.deciding_findings();
        let is_single = findings.len() == 1;
        let mut has_run_report = false;
        for finding in &findings {
            self.explain(&mut out, finding, is_single);
            has_run_report = point_to_files(&mut out, finding) && is_single;
            if !is_single {
                out.command("repeat", &finding.example().repeat);
            }
        }
        if !is_single {
            out.section(verdict, self.headline());
            if verdict == RunVerdict::Valid && self.totals().known_runs > 0 {
                out.set_badge("all known");
            }
        }

        if let Some(doubts) = self.synopsis_of_doubts() {
            doubts.sentences.iter().for_each(|sentence| out.sentence(sentence));
            // Show the hint only for an unknown verdict. Missing results can't change an invalid one.
            if let Some(hint) = doubts.hint
                && verdict == RunVerdict::Unknown
            {
                out.field("hint", hint);
            }
        }
        let runs = self.totals().runs;
        if !is_single && runs > 1 && self.totals().valid_runs() < runs {
            out.sentence(format_args!("{}.", self.counts()));
        }
        out.setbacks(&self.totals().coverage);
        self.notes().iter().for_each(|note| out.field("note", note));
        if findings.is_empty() {
            out.coverage(&self.totals().coverage);
        } else if self.subcommand() == "search" && !self.ended_at_failure {
            if let Some((tested, rest)) = self.totals().coverage.requests().tested() {
                out.field("tested", format!("{tested} {rest}"));
            }
            // List the workloads and roles that the search didn't reach, since they may hide more bugs.
            let untried = self.totals().coverage.untried_workloads_and_roles();
            if !untried.is_empty() {
                out.field("not tested", untried.join("; "));
            }
        }
        if !has_run_report {
            self.point_to_report(&mut out, "report");
        } else if runs > 1 {
            self.point_to_report(&mut out, "all runs");
        }

        if verdict == RunVerdict::Unknown
            && findings.is_empty()
            && let Some(first) =
                self.totals().first_inconclusive.as_ref().filter(|first| !first.repeat.is_empty())
        {
            out.command("repeat", &first.repeat);
        } else if let [finding] = &findings[..] {
            out.command("repeat", &finding.example().repeat);
        }
        out
    }

    /// Adds the path of the series' HTML report to a summary, if it has one.
    pub fn point_to_report(&self, out: &mut TerminalSummary, label: &str) {
        match self.page_path() {
            Some(path) if path.ends_with(RunDirectory::PAGE) => point_to(out, label, path),
            Some(path) => out.path(label, path),
            None => {}
        }
    }

    fn explain(&self, out: &mut TerminalSummary, finding: &GroupedFinding<'_>, is_single: bool) {
        out.finding(finding.verdict, &finding.synopsis());
        if finding.verdict == RunVerdict::Invalid && !self.totals().known.is_empty() {
            out.set_badge("new");
        }
        let is_search = self.subcommand() == "search";
        // Only `search` needs a list of steps. For other commands, the synopsis already shows the reduced
        // operations.
        if is_search && !finding.example().steps.is_empty() {
            out.field("steps", finding.example().steps.join(" "));
        }
        if let Some(reduction) = finding.reduction() {
            out.sentence(reduction);
        }

        let mut runs = String::new();
        if self.totals().runs > 1 {
            runs =
                if is_single { self.counts() } else { format!("Seen in {}", runs_of(&finding.group.seeds)) };
            runs.push('.');
        }
        if is_search && finding.verdict == RunVerdict::Invalid {
            let flag = format!("--ignore {}", quote(&abridged(finding.signature)));
            let both = format!("{runs} To skip it: {flag}");
            // Put the flag in the same row as the counts if both fit. Otherwise, add it as a command, which
            // is never truncated.
            if !runs.is_empty() && both.len() <= ROW_LENGTH {
                runs = both;
            } else {
                out.command("to skip it", &flag);
            }
        }
        if !runs.is_empty() {
            out.sentence(runs);
        }
    }

    /// Returns what `--verbose` prints before the summary: the totals, the findings that the summary leaves
    /// out, and the other files.
    pub fn details(&self) -> String {
        let mut out = Lines::default();
        out.add_whole(format_args!("series: {}", self.repeat.clone().unwrap_or_else(|| self.title())));
        out.add(self.facts());
        for line in history::text::table(self.tables().concat(), &[1, 2]) {
            out.add(line);
        }

        for finding in self.findings() {
            let GroupedFinding { verdict, signature, group } = finding;
            out.add(format_args!("{verdict} in {}: {signature}", runs_of(&group.seeds)));
            if verdict != self.verdict() {
                out.add(format_args!("  {}", group.smallest.sentence));
                out.add_whole(format_args!("  repeat: {}", group.smallest.repeat));
            }
            if let Some(directory) = &group.smallest.directory {
                out.add_whole(format_args!("  directory: {}", quote(&directory.to_string_lossy())));
            }
        }
        for (name, path) in self.files.iter().filter(|(name, _)| *name != "page") {
            out.add_whole(format_args!("{name}: {}", quote(&path.to_string_lossy())));
        }
        out.to_string()
    }
}

/// Adds the path of a finding's bug report, or else its HTML report, or else its directory. Returns true if
/// it added the HTML report.
fn point_to_files(out: &mut TerminalSummary, finding: &GroupedFinding<'_>) -> bool {
    if let Some(bug_report) = finding.bug_report() {
        point_to(out, "bug report", &bug_report);
    } else if let Some(report) = finding.run_report() {
        point_to(out, "report", &report);
        return true;
    } else if let Some(directory) =
        finding.example().directory.as_ref().filter(|directory| directory.is_dir())
    {
        // Show the run directory if there is no report, as when the cluster didn't start.
        out.path("files", directory);
    }
    false
}

/// Adds a file by its shortest path, which may go through the link `latest` or `latest-search`.
fn point_to(out: &mut TerminalSummary, label: &str, file: &Path) {
    let directory = file.parent().unwrap_or(file);
    out.file_of_run(label, directory, &file.file_name().unwrap_or_default().to_string_lossy());
}
