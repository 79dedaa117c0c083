//! Turns the violated invariants of a system file into findings.

use std::time::Duration;

use engine::{Finding, Kind};
use history::{History, Operation};
use itertools::Itertools as _;
use workload::application::{self, Ruling};

use crate::report::findings::{CheckFinding, Timeline};

impl Timeline<'_> {
    /// Returns a finding for each violated invariant of the system file.
    pub(super) fn of_invariants<O: Operation>(
        &self,
        invariants: &[application::Finding],
        check: usize,
        history: &History<O, O::Ret>,
    ) -> Vec<CheckFinding> {
        // The check of an application has a witness only for the first violation.
        let mut check = Some(check);
        let mut findings = Vec::new();
        for application::Finding { name, reason, ops, anomaly, .. } in
            invariants.iter().filter(|one| one.verdict == Ruling::Invalid)
        {
            let anomaly = anomaly.map_or_else(String::new, |anomaly| format!(" ({anomaly})"));
            let signature = format!("invariant: {name}{anomaly}");
            let mut finding = Finding::new(Kind::Invariant, signature, format!("\"{name}\": {reason}"));
            finding.former_signatures.push(format!("history: {}", application::NAME));

            // An invariant may name either line of an operation.
            let named = history.attempts.iter().filter(|attempt| {
                let mut lines = [Some(attempt.invoked), attempt.completed].into_iter().flatten();
                lines.any(|line| ops.contains(&line.index))
            });
            finding.ops = named.clone().map(|attempt| attempt.invoked.index).collect();
            finding.nodes =
                named.filter_map(|attempt| attempt.node).unique().map(|node| node.to_string()).collect();
            let is_its_line = |line: &&history::NemesisOp| {
                application::Finding::recorded_in(line).iter().any(|one| one.name == *name)
            };
            if let Some(line) = history.nemesis.iter().find(is_its_line) {
                finding = self.placed_at(finding, Duration::from_nanos(line.time));
            }
            findings.push((finding, check.take()));
        }
        findings
    }
}
