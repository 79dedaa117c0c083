//! Diagnoses an invalid history: names its anomalies, and reports the leader and the faults at the time.
//!
//! A wrong result often appears long after its cause. For example, data lost in a restart may not be read
//! until the next fault is active. A diagnosis therefore lists every fault between the contradicted op and
//! the wrong result, and doesn't blame any of them.

mod account;
mod anomaly;
mod circumstances;
mod clock;
mod evidence;
mod figure;
mod hidden;
mod leadership;
mod report;

use std::time::Duration;

use checker_core::Assessment;
use history::{History, Untyped};
use serde::Serialize;

pub(crate) use self::anomaly::{LOST_WRITE, MISSED_WRITE};
pub use self::circumstances::Circumstances;
use self::evidence::Evidence;
pub use self::hidden::assess_fully;
pub use self::leadership::Leadership;
pub use self::report::AnomalyReport;
use self::report::Context;
use crate::draw::html::Totals;
use crate::synopsis::Synopsis;

/// The label for an unclassified contradiction when it is listed next to named anomalies.
const UNNAMED: &str = "impossible result";

/// The anomalies of an invalid history. Times use the history's clock, and are serialized in seconds.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Diagnosis {
    /// The first of the `anomalies`.
    anomaly: Option<String>,
    anomalies: Vec<String>,
    /// The context of the main anomaly.
    #[serde(flatten)]
    context: Context,
    /// One report per entry of `anomalies`. If no anomaly has a name, the reports describe the checker's
    /// witnesses.
    #[serde(skip)]
    reports: Vec<AnomalyReport>,
}

impl Diagnosis {
    /// Diagnoses an invalid history. Returns `None` for any other verdict.
    ///
    /// Pass `Some` as `leadership` for a history that the harness recorded, even if it observed no leader.
    /// With `None`, the history counts as imported, and the descriptions include line indexes.
    pub fn from_assessment(
        history: &History<Untyped<'_>, ()>,
        assessment: &Assessment,
        leadership: Option<&Leadership>,
    ) -> Option<Diagnosis> {
        Diagnosis::with_totals(history, assessment, leadership, None)
    }

    /// Diagnoses the history of a run that may have kept only some keys in memory. If so, `totals` has the
    /// counts for the other keys. See [`Diagnosis::from_assessment`].
    pub fn with_totals(
        history: &History<Untyped<'_>, ()>,
        assessment: &Assessment,
        leadership: Option<&Leadership>,
        totals: Option<&Totals>,
    ) -> Option<Diagnosis> {
        let evidence = Evidence::new(history, assessment.witness()?, assessment, totals);
        let reports: Vec<AnomalyReport> = evidence
            .anomalies()
            .iter()
            .map(|anomaly| AnomalyReport::new(&evidence, anomaly, leadership))
            .collect();
        let mut anomalies = Vec::new();
        if reports.iter().any(|report| report.name().is_some()) {
            anomalies.extend(reports.iter().map(|report| report.name().unwrap_or(UNNAMED).to_owned()));
        }
        Some(Diagnosis {
            anomaly: anomalies.first().cloned(),
            anomalies,
            context: reports[0].context.clone(),
            reports,
        })
    }

    /// Returns the evidence of each kind of anomaly, with the most harmful first.
    pub fn reports(&self) -> &[AnomalyReport] {
        &self.reports
    }

    fn report(&self, anomaly: &str) -> Option<&AnomalyReport> {
        self.reports.iter().find(|report| report.name() == Some(anomaly))
    }

    /// The name of the main anomaly, such as `stale read` or `G1c`. `None` if the contradiction couldn't be
    /// classified.
    pub fn anomaly(&self) -> Option<&str> {
        self.anomaly.as_deref()
    }

    /// The names of all anomalies that the history proves, most severe first, so a `lost write` leads the
    /// list. An unclassified contradiction appears as `impossible result`, but only if some other anomaly has
    /// a name.
    pub fn anomalies(&self) -> impl Iterator<Item = &str> {
        self.anomalies.iter().map(String::as_str)
    }

    /// Returns the name that earlier releases used for one of the [anomalies](Diagnosis::anomalies), if it
    /// differed. For example, a stale read of a list used to be `G-single-realtime`. Only such isolation
    /// labels are returned.
    pub fn former_name(&self, anomaly: &str) -> Option<&str> {
        self.report(anomaly)?.former_name.as_deref()
    }

    /// Returns a one-line description of the missed write behind one of the
    /// [anomalies](Diagnosis::anomalies). Returns `None` for other anomalies, which their witness's sentence
    /// describes.
    pub fn detail(&self, anomaly: &str) -> Option<&str> {
        self.report(anomaly)?.detail.as_deref()
    }

    pub(crate) fn has(&self, anomaly: &str) -> bool {
        self.anomalies().any(|name| name == anomaly)
    }

    /// The time span of the main anomaly. See [`AnomalyReport::period`].
    pub fn period(&self) -> Option<(Duration, Duration)> {
        self.reports.first()?.period()
    }

    /// The start time of the first fault that was active during the main anomaly's
    /// [period](Diagnosis::period).
    pub fn first_fault(&self) -> Option<Duration> {
        self.context.faults.first().and_then(|fault| Duration::try_from_secs_f64(fault.from_s).ok())
    }

    /// Returns the synopsis of the main anomaly, with the faults and leader changes around it.
    pub fn synopsis(&self) -> Synopsis {
        self.synopses().next().cloned().unwrap_or_default()
    }

    /// Returns a synopsis for each of the [anomalies](Diagnosis::anomalies), or for each reported witness if
    /// no anomaly has a name.
    pub fn synopses(&self) -> impl Iterator<Item = &Synopsis> {
        self.reports.iter().map(AnomalyReport::synopsis)
    }

    /// For each of the [synopses](Diagnosis::synopses), returns the indexes at which its operations were
    /// invoked.
    pub fn op_indexes(&self) -> impl Iterator<Item = Vec<u64>> {
        self.reports.iter().map(|report| report.witness().ops.iter().map(|op| op.invoked).collect())
    }

    /// Returns the summary lines `anomaly: …`, `leader: …` and `faults: …`. A line is omitted if there is no
    /// information for it.
    pub fn lines(&self) -> Vec<String> {
        let anomalies = self.anomalies().map(|name| match self.detail(name) {
            Some(detail) => format!("anomaly: {name}: {detail}"),
            None => format!("anomaly: {name}"),
        });
        anomalies.chain(self.context.lines.iter().cloned()).collect()
    }
}

#[cfg(test)]
mod tests;
