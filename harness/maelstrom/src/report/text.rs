//! The report for a terminal.

use std::path::Path;

use engine::{Folder, Verdict};
use frontend::flags::count as counted;
use frontend::render::Lines;
use itertools::Itertools as _;
use maelstrom_core::Counts;
use maelstrom_core::MILLISECOND;

use super::{Report, seconds};
use crate::challenges::Grade;
use crate::test::Test;

/// What is printed before the runs of these seeds.
pub(crate) fn announcement(test: &Test, seeds: &str) -> String {
    let settings = &test.settings;
    let nodes = counted(settings.nodes.len() as u64, "node");
    let clients = counted(settings.concurrency as u64, "client");
    let faults =
        if settings.nemesis.is_empty() { "none".to_owned() } else { settings.nemesis.iter().join(", ") };
    let (workload, time) = (settings.workload, seconds(settings.time_limit / MILLISECOND * MILLISECOND));

    let mut lines = Lines::default();
    if test.draws_settings() {
        lines.add(format_args!("{seeds}: {workload}; faults: {faults}; each seed draws what no flag names"));
    } else {
        lines.add(format_args!("{seeds}: {workload} on {nodes}, {clients}, {time} s; faults: {faults}"));
    }
    if let Some(title) = &test.title {
        lines.add(title);
    }
    lines.to_string()
}

/// The last line that Maelstrom prints.
pub(crate) fn last_words(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Valid => "Everything looks good!\n",
        Verdict::Invalid => "Analysis invalid!\n",
        Verdict::Unknown => "Errors occurred during analysis, but no anomalies found.\n",
    }
}

impl Report {
    /// What is printed after it.
    pub(crate) fn text(&self) -> String {
        let mut lines = Lines::default();
        lines.add("");
        self.figures().into_iter().for_each(|(name, text)| lines.add(format_args!("{name:9} {text}")));
        lines.add("");
        self.add_verdict(&mut lines);

        for other in &self.other_findings {
            lines.add(format_args!("also invalid: {}", other.sentence));
        }
        for stricter in &self.stricter {
            let effect = if self.strict { "also" } else { "with --strict" };
            lines.add(format_args!("{effect} invalid: {}", stricter.sentence));
        }
        for remark in &self.remarks {
            lines.add(format_args!("note: {remark}"));
        }
        let here = std::env::current_dir().unwrap_or_default();
        let folder: &Path = self.folder.strip_prefix(here).unwrap_or(&self.folder);
        lines.add("");
        lines.add_whole(format_args!("page:   {}", folder.join(Folder::PAGE).display()));
        lines.add_whole(format_args!("logs:   {}", folder.join("node-logs").display()));
        lines.add_whole(format_args!("repeat: {}", self.commands.repeat));

        // Scripts search Maelstrom's output for its figures and for its last words.
        let Some(edn) = &self.edn else { return lines.to_string() };
        format!("\n{edn}{lines}{}\n{}", self.tried(), last_words(self.verdict))
    }

    /// The lines about its coverage.
    pub(crate) fn tried(&self) -> Lines {
        let mut lines = Lines::default();
        lines.add_coverage(&self.coverage, self.verdict);
        lines
    }

    fn add_verdict(&self, lines: &mut Lines) {
        match (&self.witness, &self.reason) {
            // The drawing explains a wrong answer, so it would mislead about a missing one.
            (Some(witness), _) if self.rule != Some("unanswered") => {
                lines
                    .add_evidence_after("invalid: ", &checker::Verdict::Invalid { witness: witness.clone() });
            }
            (_, Some(reason)) => lines.add(format_args!("{}: {reason}", self.verdict)),
            (_, None) if self.stricter.is_empty() => lines.add("valid"),
            (_, None) => lines.add("valid by Maelstrom's rules"),
        }
        if !self.node_output.is_empty() {
            lines.add("the end of its log:");
            self.node_output.iter().for_each(|line| lines.add(format_args!("  | {line}")));
        }
    }

    /// The figures of the run, each with a name.
    pub(super) fn figures(&self) -> Vec<(&'static str, String)> {
        let Counts { count, ok, fail, info, .. } = self.ops;
        let mut figures =
            vec![("ops", format!("{count} invoked: {ok} ok, {fail} failed, {info} without a known outcome"))];
        let per_op = self.messages.per_op.map(|per_op| format!(", {per_op:.1} per op")).unwrap_or_default();
        figures.push(("messages", format!("{} between servers{per_op}", self.messages.servers.sent)));
        if self.missing_values > 0 {
            // The stable latency of such a value only tells how long the run went on.
            let values = counted(self.missing_values as u64, "value");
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
            let (result, digits) = (if *met { "met" } else { "missed" }, usize::from(unit.is_empty()));
            figures.push((
                "target",
                format!("{name} below {below}{unit}: {result}, with {value:.digits$}{unit}"),
            ));
        }
        figures
    }
}
