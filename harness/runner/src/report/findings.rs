//! Collects the findings of a run, and adds the time and the faults to each.

use std::iter;
use std::time::{Duration, Instant};

use checker::{Diagnosis, Witness};
use engine::{Finding, Kind};
use history::{History, Operation};
use itertools::Itertools as _;
use nemesis::Time;
use workload::application::{self, Ruling};

use crate::cluster::failures::NodeFailure;
use crate::execution::findings::Check;
use crate::execution::play::Played;
use crate::logs::LogReport;

/// A finding lists only the latest of the faults that may have caused it.
const MAX_FAULTS: usize = 12;

/// A finding, and the index of the check whose witness is its evidence.
pub(crate) type CheckFinding = (Finding, Option<usize>);

/// Places findings among the faults of a run.
pub(super) struct Timeline<'a> {
    pub(super) played: &'a Played,
    /// The time 0 of the history.
    pub(super) origin: Instant,
}

impl Timeline<'_> {
    /// Records that the problem showed at `to`, and that faults since `from` may have caused it.
    fn place(&self, finding: &mut Finding, from: Duration, to: Duration) {
        let Played { faults, own, .. } = self.played;
        let built_in =
            faults.iter().map(|fault| (fault.began, fault.heal_effective, fault.fault.to_string()));
        let own = own.reports.iter().map(|fault| {
            (fault.began, fault.heal_effective, format!("{} {}", fault.fault, fault.nodes.iter().join(" ")))
        });
        let period = Time::default().after(from)..=Time::default().after(to);
        let active = built_in
            .chain(own)
            .filter(|(began, healed, _)| began <= period.end() && healed >= period.start());
        finding.faults = active.sorted().map(|(.., name)| name).tail(MAX_FAULTS).collect();
        finding.at_millis = u64::try_from(to.as_millis()).ok();
    }

    /// Places a finding that any earlier fault may have caused.
    pub(super) fn placed_at(&self, mut finding: Finding, time: Duration) -> Finding {
        self.place(&mut finding, Duration::ZERO, time);
        finding
    }

    pub(super) fn of_node(&self, NodeFailure { mut finding, started, noticed }: NodeFailure) -> Finding {
        let since_origin = |instant: Instant| instant.saturating_duration_since(self.origin);
        self.place(&mut finding, since_origin(started), since_origin(noticed));
        finding
    }

    /// Returns a finding for each pattern of the system file that a node has printed.
    pub(super) fn of_logs(&self, logs: &LogReport) -> Vec<Finding> {
        let findings = logs.findings().iter().map(|line| self.placed_at(line.finding(), line.time()));
        findings.collect()
    }

    /// Returns the findings of a check that has found this contradiction.
    pub(super) fn of_contradiction(
        &self,
        check: &Check,
        witness: &Witness,
        diagnosis: &Diagnosis,
    ) -> Vec<Finding> {
        let named = |name: &str| {
            let sentence = diagnosis.detail(name).unwrap_or(&witness.sentence);
            let mut finding = Finding::new(Kind::History, format!("history: {name}"), sentence);
            finding
                .former_signatures
                .extend(diagnosis.former_name(name).map(|former| format!("history: {former}")));
            // Earlier releases named no anomaly of a counter, and used the name of its checker instead.
            if check.name == "counter" {
                finding.former_signatures.push(format!("history: {}", check.name));
            }
            finding
        };

        // The diagnosis has the circumstances of its main anomaly only.
        let mut main = named(diagnosis.anomaly().unwrap_or(check.name));
        main.ops = witness.ops.iter().map(|op| op.invoked).collect();
        main.nodes =
            witness.ops.iter().filter_map(|op| op.node).unique().map(|node| node.to_string()).collect();
        if let Some((from, to)) = diagnosis.period() {
            self.place(&mut main, from, to);
        }
        iter::once(main).chain(diagnosis.anomalies().skip(1).map(named)).collect()
    }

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
                self.place(&mut finding, Duration::ZERO, Duration::from_nanos(line.time));
            }
            findings.push((finding, check.take()));
        }
        findings
    }
}
