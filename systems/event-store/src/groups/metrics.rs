//! The Prometheus metrics of each consumer group. Metrics that also exist in `KurrentDB` use the same names
//! and labels, so that its dashboards work.
//!
//! Only the leader exports these metrics, so a sum over all nodes counts each group once.
//!
//! The labels name streams, which can be personal data. A caller who couldn't list the groups gets totals
//! instead. Hashed names wouldn't be safe, because stream names are easy to guess.

use std::time::Duration;

use events::group::Group;
use node::MetricsPage;
use tokio::time::timeout;
use tonic::Status;

use super::report::scan_deadline;
use super::{GroupReport, Groups};

/// The timeout for collecting group metrics. After it, `/metrics` omits them, so that a slow disk doesn't
/// hide the node's other metrics.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The series that a page has for each metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MetricsDetail {
    /// One series for each group, labeled with the names of the group and its stream.
    PerGroup,
    /// One series without labels, which covers all groups.
    Totals,
}

/// The way to combine the groups' values for [`MetricsDetail::Totals`].
#[derive(Clone, Copy)]
enum Total {
    Sum,
    Max,
    /// The metric is left out, because its values can't be combined.
    Omit,
}

/// A metric's name, its help text, its total, and a function that returns its value for a group (`None` if
/// unavailable).
type Metric = (&'static str, &'static str, Total, fn(&GroupReport) -> Option<u64>);

const METRICS: [Metric; 13] = [
    (
        "event_store_group_lag",
        "Events that the group's consumers still have to finish",
        Total::Sum,
        |group| group.lag,
    ),
    ("event_store_group_replaying", "Parked events that are being replayed", Total::Sum, |group| {
        Some(group.replaying)
    }),
    ("event_store_group_parked_by_nack_total", "Events that a consumer has parked", Total::Sum, |group| {
        Some(group.parked_by_nack)
    }),
    (
        "event_store_group_parked_after_retries_total",
        "Events parked because they had no retries left",
        Total::Sum,
        |group| Some(group.parked_after_retries),
    ),
    ("kurrentdb_persistent_sub_connections", "Connected consumers", Total::Sum, |group| {
        Some(group.consumers.len() as u64)
    }),
    ("kurrentdb_persistent_sub_in_flight_messages", "Events that consumers hold", Total::Sum, |group| {
        Some(group.in_flight)
    }),
    ("kurrentdb_persistent_sub_parked_messages", "Parked events", Total::Sum, |group| Some(group.parked)),
    (
        "kurrentdb_persistent_sub_oldest_parked_message_seconds",
        "Age of the oldest parked event",
        Total::Max,
        |group| Some(group.oldest_parked_seconds.unwrap_or(0)),
    ),
    ("kurrentdb_persistent_sub_items_processed_total", "Events sent to consumers", Total::Sum, |group| {
        Some(group.delivered)
    }),
    (
        "kurrentdb_persistent_sub_last_known_event_number",
        "Revision of the group's last event",
        Total::Omit,
        |group| {
            if group.is_of_all() { None } else { group.last_event }
        },
    ),
    (
        "kurrentdb_persistent_sub_checkpointed_event_number",
        "Revision of the checkpoint",
        Total::Omit,
        |group| {
            if group.is_of_all() { None } else { group.checkpoint }
        },
    ),
    (
        "kurrentdb_persistent_sub_last_known_event_commit_position",
        "Position of the group's last event",
        Total::Omit,
        |group| {
            if group.is_of_all() { group.last_event } else { None }
        },
    ),
    (
        "kurrentdb_persistent_sub_checkpointed_event_commit_position",
        "Position of the checkpoint",
        Total::Omit,
        |group| {
            if group.is_of_all() { group.checkpoint } else { None }
        },
    ),
];

impl Groups {
    /// The groups' part of `/metrics`.
    pub(crate) async fn metrics(&self, detail: MetricsDetail) -> String {
        match timeout(TIMEOUT, self.reports_if_leader()).await {
            Ok(Ok(reports)) => return render(&reports, detail),
            Ok(Err(why)) => {
                tracing::warn!(why = why.message(), "group metrics are missing from a scrape");
            }
            Err(_) => tracing::warn!("group metrics took too long, and are missing from a scrape"),
        }
        String::new()
    }

    async fn reports_if_leader(&self) -> Result<Vec<GroupReport>, Status> {
        let Ok(term) = self.node.leadership() else { return Ok(Vec::new()) };
        // Read the node's local state, because a scrape must not wait for a quorum.
        let view = self.node.streams.reader.view(false).await?;
        let groups: Vec<&Group> = view.groups().collect();
        let deadline = scan_deadline();
        let mut reports = Vec::new();
        for group in groups {
            reports.push(self.report(&view, group, term, deadline).await?);
        }
        Ok(reports)
    }
}

fn render(reports: &[GroupReport], detail: MetricsDetail) -> String {
    if reports.is_empty() {
        return String::new();
    }
    let labels: Vec<String> = reports.iter().map(labels).collect();
    let mut page = MetricsPage::default();
    for (name, help, total, value) in METRICS {
        let values = reports.iter().filter_map(value);
        let series: Vec<(String, Option<u64>)> = match (detail, total) {
            (MetricsDetail::PerGroup, _) => {
                let series = |(report, labels)| (format!("{name}{{{labels}}}"), value(report));
                reports.iter().zip(&labels).map(series).collect()
            }
            (MetricsDetail::Totals, Total::Sum) => {
                vec![(name.to_owned(), values.reduce(u64::saturating_add))]
            }
            (MetricsDetail::Totals, Total::Max) => vec![(name.to_owned(), values.max())],
            (MetricsDetail::Totals, Total::Omit) => continue,
        };
        page.head(name, help, if name.ends_with("_total") { "counter" } else { "gauge" });
        for (series, value) in series {
            if let Some(value) = value {
                page.line(&series, value);
            }
        }
    }
    page.into_text()
}

fn labels(report: &GroupReport) -> String {
    format!("event_stream_id=\"{}\",group_name=\"{}\"", escape(&report.stream), escape(&report.group))
}

/// Escapes a label value. The text format defines exactly these three escapes.
fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}
