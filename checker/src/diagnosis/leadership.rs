//! Determines which node was the leader when an op completed, from the observations of a run.
//!
//! A run polls the nodes a few times a second, so it sees each leader change late. The descriptions therefore
//! give the times of the observations, and also mention a leader that was observed shortly afterwards.

use std::time::Duration;

use checker_core::Names;
use history::NodeId;
use serde::{Deserialize, Serialize};

use super::clock::{Clock, Period};

/// The assumed maximum delay between a leader change and its observation, in nanoseconds.
const MAX_LAG: u64 = 2_000_000_000;
/// How long a former leader is still described as deposed, in nanoseconds.
const DEPOSED_WINDOW: u64 = 30_000_000_000;

/// The leader changes that a run observed, in chronological order.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Leadership(Vec<Observation>);

/// An observed leader change. `leader` is `None` if no leader was seen from this time on.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
struct Observation {
    #[serde(rename = "from_s")]
    seconds: f64,
    leader: Option<NodeId>,
}

/// An uninterrupted time in which one node was seen to lead.
#[derive(Clone, Copy)]
struct Tenure {
    leader: NodeId,
    from: u64,
    to: u64,
}

/// The leader when an op completed, whether the responding node was a deposed leader, and a sentence that
/// describes both.
pub(super) struct Seen {
    pub(super) leader: Option<NodeId>,
    pub(super) is_deposed: bool,
    pub(super) sentence: String,
}

impl FromIterator<(Duration, Option<NodeId>)> for Leadership {
    fn from_iter<I: IntoIterator<Item = (Duration, Option<NodeId>)>>(all: I) -> Leadership {
        let all = all.into_iter().map(|(time, leader)| Observation { seconds: time.as_secs_f64(), leader });
        let mut all: Vec<Observation> = all.collect();
        all.dedup_by_key(|seen| seen.leader);
        Leadership(all)
    }
}

impl Leadership {
    /// Describes the leadership at the time when `node` completed an op. Returns `None` if no leader was ever
    /// observed.
    pub(super) fn during(&self, op: Period, node: Option<NodeId>, clock: Clock) -> Option<Seen> {
        let tenures = self.tenures();
        tenures.first()?;
        let (past, future) = tenures.split_at(tenures.partition_point(|tenure| tenure.from <= op.to));
        let current = past.last().filter(|tenure| tenure.to > op.to);
        let leader = current.map(|tenure| tenure.leader);
        let own = past.iter().rfind(|tenure| Some(tenure.leader) == node);

        let now = clock.time(op.to);
        let mut is_deposed = false;
        let mut sentence = match (current, own, past.last()) {
            (Some(current), ..) if leader == node => {
                format!(
                    "{} responded as the leader, which it had been since {}",
                    current.leader,
                    clock.time(current.from)
                )
            }
            (Some(current), Some(own), _) if op.to.saturating_sub(own.to) <= DEPOSED_WINDOW => {
                is_deposed = true;
                let (until, since) = (clock.time(own.to), clock.time(current.from));
                format!(
                    "{} had been deposed: it led until {until}, and {} since {since}",
                    own.leader, current.leader
                )
            }
            (Some(current), ..) => {
                let asked = node.map_or_else(String::new, |node| format!(", and {node} responded"));
                format!("{} had been the leader since {}{asked}", current.leader, clock.time(current.from))
            }
            (None, _, Some(last)) => {
                format!(
                    "none was known at {now}; {} had been known as the leader until {}",
                    last.leader,
                    clock.time(last.to)
                )
            }
            (None, _, None) => format!("none was known at {now}"),
        };
        let is_soon =
            |next: &&Tenure| next.from.saturating_sub(op.to) <= MAX_LAG && Some(next.leader) != leader;
        if let Some(next) = future.first().filter(is_soon) {
            sentence = format!("{sentence}; {} was seen to lead at {}", next.leader, clock.time(next.from));
        }
        Some(Seen { leader, is_deposed, sentence })
    }

    /// Describes the last leader change in this period, and counts the changes. Returns `None` if no change
    /// was observed in the period or within `MAX_LAG` after it.
    pub(super) fn changes(&self, period: Period, names: &Names, clock: Clock) -> Option<String> {
        let tenures = self.tenures();
        let changes: Vec<&[Tenure]> =
            tenures.windows(2).filter(|pair| pair[0].leader != pair[1].leader).collect();
        let within =
            |end: u64| changes.iter().filter(move |pair| (period.from..=end).contains(&pair[1].from));
        let count = within(period.to).count();
        // If no change was observed in the period, use the first change shortly after it. Observations lag,
        // so that change may have happened within the period.
        let last =
            within(period.to).next_back().or_else(|| within(period.to.saturating_add(MAX_LAG)).next())?;

        let [old, new] = [last[0], last[1]].map(|tenure| names.node(tenure.leader));
        let change = format!("{new} had replaced {old} as leader by {}", clock.time(last[1].from));
        Some(if count > 1 {
            format!("The leader changed {count} times; {change}.")
        } else {
            format!("{change}.")
        })
    }

    fn tenures(&self) -> Vec<Tenure> {
        let time = |seen: &Observation| {
            let time = Duration::try_from_secs_f64(seen.seconds).unwrap_or_default();
            u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
        };
        let ends = self.0.iter().skip(1).map(time).chain([u64::MAX]);
        let all = self.0.iter().zip(ends);
        all.filter_map(|(seen, to)| Some(Tenure { leader: seen.leader?, from: time(seen), to })).collect()
    }
}
