//! Collects the findings of a run, and adds the time and the faults to each.

use std::time::{Duration, Instant};

use checker::{AnomalyReport, Circumstances, Diagnosis, Names};
use itertools::Itertools as _;
use nemesis::Time;
use report::{Finding, Kind, Source, Synopsis};

use super::stored;
use crate::cluster::failures::NodeFailure;
use crate::execution::findings::Check;
use crate::execution::play::Played;
use crate::logs::LogReport;

/// The maximum number of possible causes that a finding lists. The latest faults are kept.
const MAX_FAULTS: usize = 12;

/// The faults of a run over time, used to add the time and the possible causes to each finding.
pub(super) struct Timeline<'a> {
    pub(super) played: &'a Played,
    /// The time 0 of the history.
    pub(super) origin: Instant,
    pub(super) names: Names,
    pub(super) circumstances: Circumstances,
}

impl Timeline<'_> {
    /// Sets the finding's time to `to`, and describes the faults between `from` and `to` as its possible
    /// causes.
    fn place(&self, finding: &mut Finding, from: Duration, to: Duration) {
        self.list_faults(finding, from, to);
        let mut synopsis = finding.synopsis();
        synopsis.sentences.extend(self.circumstances.describe(from, to));
        self.damage(finding, from, to).iter().for_each(|message| synopsis.add_sentence(message));
        finding.synopsis = Some(synopsis);
    }

    /// Sets the machine-readable fields of a finding: its time (`to`), and the faults that were active
    /// between `from` and `to`.
    pub(super) fn list_faults(&self, finding: &mut Finding, from: Duration, to: Duration) {
        let period = Time::default().after(from)..=Time::default().after(to);
        let faults = self.played.faults.iter().enumerate();
        let active = faults
            .filter(|(_, fault)| fault.began <= *period.end() && fault.heal_effective >= *period.start());
        (finding.fault_ids, finding.faults) =
            active.map(|(id, injected)| (id, injected.fault.to_string())).tail(MAX_FAULTS).unzip();
        finding.at_millis = u64::try_from(to.as_millis()).ok();
    }

    /// Returns the finding with its time set, and with the faults up to that time as possible causes.
    pub(super) fn placed_at(&self, mut finding: Finding, time: Duration) -> Finding {
        self.place(&mut finding, Duration::ZERO, time);
        finding
    }

    pub(super) fn of_node(&self, failure: NodeFailure) -> Finding {
        let NodeFailure { mut finding, state, cause, started, noticed, .. } = failure;
        let [started, noticed] =
            [started, noticed].map(|instant| instant.saturating_duration_since(self.origin));
        let node = finding.nodes.iter().map(|node| self.names.node(node)).join(" and ");
        let event = if finding.kind == Kind::Crash { "crashed" } else { "failed to restart" };
        let cause = cause.map_or_default(|cause| format!(": {cause}"));

        let mut synopsis = Synopsis::new(format!("{node} {event}{cause}"));
        synopsis.add_sentence(&format!("By {:.2} s, {node} {state}", noticed.as_secs_f64()));
        synopsis.figure.clone_from(&finding.evidence);
        finding.synopsis = Some(synopsis);
        self.place(&mut finding, started, noticed);
        finding
    }

    /// Returns a finding for each `output.findings` pattern of the system file that matched a node's output.
    pub(super) fn of_logs(&self, logs: &LogReport) -> Vec<Finding> {
        let findings = logs.findings().iter().map(|line| self.placed_at(line.finding(), line.time()));
        findings.collect()
    }

    /// Returns a finding for each kind of anomaly that a check has found.
    pub(super) fn of_contradiction(&self, check: &Check, diagnosis: &Diagnosis) -> Vec<Finding> {
        diagnosis.reports().iter().map(|anomaly| self.of_anomaly(check, diagnosis, anomaly)).collect()
    }

    fn of_anomaly(&self, check: &Check, diagnosis: &Diagnosis, anomaly: &AnomalyReport) -> Finding {
        let name = anomaly.name().unwrap_or(&check.name);
        let witness = anomaly.witness();
        let sentence = diagnosis.detail(name).unwrap_or(&witness.sentence);
        let mut finding = Finding::new(Kind::History, format!("history: {name}"), sentence);
        finding.source = Source::Checker;
        finding.is_cycle = anomaly.is_cycle();
        finding.former_signatures = stored::former_signatures(diagnosis, name, &check.name);
        finding.checker = Some(check.name.clone());
        finding.ops = witness.ops.iter().map(|op| op.invoked).collect();
        finding.nodes =
            witness.ops.iter().filter_map(|op| op.node).unique().map(|node| node.to_string()).collect();

        let mut synopsis = anomaly.synopsis().clone();
        if let Some((from, to)) = anomaly.period() {
            self.list_faults(&mut finding, from, to);
            self.damage(&finding, from, to).iter().for_each(|message| synopsis.add_sentence(message));
        }
        finding.synopsis = Some(synopsis);
        finding
    }
}
