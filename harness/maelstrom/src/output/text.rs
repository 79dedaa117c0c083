//! Formats a run's report for the terminal.

use history::text::count as counted;
use itertools::Itertools as _;
use report::exit::CliError;
use report::render::Lines;
use report::{RunDirectory, RunVerdict, Synopsis, TerminalSummary};

use super::{Report, seconds};
use crate::challenges::Grade;
use crate::driver::{Counts, MILLISECOND};
use crate::test::Test;

/// Returns the header that is printed before running these seeds.
pub(crate) fn announcement(test: &Test, seeds: &str) -> String {
    let settings = &test.settings;
    let nodes = counted(settings.nodes.len(), "node");
    let clients = counted(settings.concurrency, "client");
    let faults =
        if settings.nemesis.is_empty() { "none".to_owned() } else { settings.nemesis.iter().join(", ") };
    let workload = settings.workload;
    let time = seconds(settings.time_limit / MILLISECOND * MILLISECOND);

    let mut lines = Lines::default();
    if test.draws_settings() {
        lines
            .add(format_args!("{seeds}: {workload}; faults: {faults}; settings without a flag vary by seed"));
    } else {
        lines.add(format_args!("{seeds}: {workload} on {nodes}, {clients}, {time} s; faults: {faults}"));
    }
    if let Some(title) = &test.title {
        lines.add(title);
    }
    lines.to_string()
}

/// Prints the result of a test. If the harness was invoked as `maelstrom`, also prints Maelstrom's final
/// line, because scripts look for it.
pub(crate) fn print(
    test: &Test,
    verdict: RunVerdict,
    details: &str,
    summary: &TerminalSummary,
) -> Result<(), CliError> {
    test.output.print_summary(details, summary)?;
    if test.is_drop_in { test.output.print(final_line(verdict)) } else { Ok(()) }
}

fn final_line(verdict: RunVerdict) -> &'static str {
    match verdict {
        RunVerdict::Valid => "Everything looks good!\n",
        RunVerdict::Invalid => "Analysis invalid!\n",
        RunVerdict::Unknown => "Errors occurred during analysis, but no anomalies found.\n",
    }
}

impl Report {
    /// Prints the EDN results in drop-in mode, because scripts search Maelstrom's output for them.
    pub(crate) fn print_edn(&self, test: &Test) -> Result<(), CliError> {
        self.edn.iter().try_for_each(|edn| test.output.print(&format!("\n{edn}\n")))
    }

    /// Returns the terminal summary of this run. `verdict` is the overall verdict for all seeds, and
    /// `reduction` is a sentence about how far the case was reduced.
    pub(crate) fn summary(&self, verdict: RunVerdict, reduction: Option<&str>) -> TerminalSummary {
        let mut out = TerminalSummary::new(verdict);
        out.finding(self.record.verdict, &self.synopsis());
        if let Some(sentence) = reduction {
            out.sentence(sentence);
        }
        for other in &self.other_findings {
            out.field("also", &other.sentence);
        }
        for stricter in &self.stricter {
            out.field(if self.strict { "also" } else { "with --strict" }, &stricter.sentence);
        }

        // Show the statistics that people compare when they solve a challenge.
        let is_shown = |name: &str| match name {
            "target" => true,
            "messages" | "latency" => self.targets.is_empty() && self.record.verdict == RunVerdict::Valid,
            _ => false,
        };
        for (name, text) in self.figures().into_iter().filter(|(name, _)| is_shown(name)) {
            out.field(name, text);
        }
        if self.record.verdict == RunVerdict::Valid {
            out.coverage(&self.record.coverage);
        }
        self.remarks.iter().for_each(|remark| out.field("note", remark));

        out.file_of_run("report", &self.directory, RunDirectory::PAGE);
        if self.record.verdict != RunVerdict::Valid {
            out.file_of_run("logs", &self.directory, "node-logs");
        }
        out.command("repeat", &self.record.commands.repeat);
        out
    }

    pub(crate) fn synopsis(&self) -> Synopsis {
        if let Some(synopsis) = &self.synopsis {
            return synopsis.clone();
        }
        let Some(reason) = &self.record.reason else {
            let ops = counted(self.ops.count, "operation");
            let rules = if self.maelstrom_rules { " of Maelstrom's rules" } else { "" };
            return Synopsis::new(format!("no violation{rules} in {ops}"));
        };
        let mut synopsis = Synopsis::new("the run can't show whether the program is correct");
        synopsis.add_sentence(reason);
        synopsis
    }

    /// Returns the text for `--verbose`: the figures, the faults, and the log of a node that has failed.
    pub(crate) fn details(&self) -> String {
        let mut lines = Lines::default();
        self.figures().into_iter().for_each(|(name, text)| lines.add(format_args!("{name:9} {text}")));
        self.record.faults.iter().for_each(|fault| lines.add(format_args!("{:9} {fault}", "fault")));
        if !self.node_output.is_empty() {
            lines.add("the end of the node's log:");
            self.node_output.iter().for_each(|line| lines.add(format_args!("  | {line}")));
        }
        lines.to_string()
    }

    /// Returns the run's statistics as pairs of a label and a formatted value.
    pub(super) fn figures(&self) -> Vec<(&'static str, String)> {
        let Counts { count, ok, fail, info, .. } = self.ops;
        let mut figures =
            vec![("ops", format!("{count} invoked: {ok} ok, {fail} failed, {info} with an unknown outcome"))];
        let per_op = self.messages.per_op.map_or_default(|per_op| format!(", {per_op:.1} per op"));
        figures.push(("messages", format!("{} between servers{per_op}", self.messages.servers.sent)));
        if self.missing_values > 0 {
            // Omit the latency. For a value that never reached every node, it would only reflect the length
            // of the run.
            let values = counted(self.missing_values, "value");
            figures.push(("latency", format!("not measured, since {values} never reached every node")));
        } else if let (Some(median), Some(maximum)) =
            (self.stable_latencies_ms.get(&50), self.stable_latencies_ms.get(&100))
        {
            figures.push((
                "latency",
                format!("until every read shows a value: median {median} ms, maximum {maximum} ms"),
            ));
        }
        for Grade { name, unit, value, below, met } in &self.targets {
            let result = if *met { "met" } else { "missed" };
            let digits = usize::from(unit.is_empty());
            figures.push((
                "target",
                format!("{name} below {below}{unit}: {result}, with {value:.digits$}{unit}"),
            ));
        }
        figures
    }
}
