//! Records leader changes over time, for the run's report.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Time};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::probe::Leadership;

/// The maximum number of observations to record, which bounds memory use in a very long run.
const MAX_OBSERVATIONS: usize = 100_000;

/// A change of leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaderChange {
    /// When the change was observed, relative to the start of the run.
    #[serde(rename = "seconds", serialize_with = "to_seconds", deserialize_with = "from_seconds")]
    pub at: Time,
    /// The new leader, which always differs from the previous one.
    pub(crate) leader: NodeId,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference to the field")]
fn to_seconds<S: Serializer>(time: &Time, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.since(Time::default()).as_secs_f64())
}

fn from_seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
    let since_start = Duration::try_from_secs_f64(f64::deserialize(deserializer)?);
    Ok(Time::default().after(since_start.map_err(serde::de::Error::custom)?))
}

/// The leader over time. Each entry holds until the next, and `None` means that no leader was known.
pub(crate) type Observations = Vec<(Time, Option<NodeId>)>;

/// Records the cluster's leader over time, in a background task that stops when this value is dropped.
pub(crate) struct Leaders {
    seen: Arc<Mutex<Observations>>,
    _task: AbortOnDropHandle<()>,
}

impl Leaders {
    /// Starts recording each update of `leadership`, with a timestamp from `now`.
    pub(crate) fn record(
        mut leadership: watch::Receiver<Leadership>,
        now: impl Fn() -> Time + Send + 'static,
    ) -> Leaders {
        let seen: Arc<Mutex<Observations>> = Arc::default();
        let noted = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            for _ in 0..MAX_OBSERVATIONS {
                let leader = leadership.borrow_and_update().leader;
                noted.lock().unwrap_or_else(PoisonError::into_inner).push((now(), leader));
                if leadership.changed().await.is_err() {
                    return;
                }
            }
        });
        Leaders { seen, _task: AbortOnDropHandle::new(task) }
    }

    /// All observations so far.
    pub(crate) fn observations(&self) -> Observations {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Returns each change of leader, paired with the previous leader. A node that is reelected, or reappears
/// after a partition, doesn't count as a change.
pub(crate) fn successions(observations: &[(Time, Option<NodeId>)]) -> Vec<(NodeId, LeaderChange)> {
    let known = observations.iter().filter_map(|&(at, leader)| Some(LeaderChange { at, leader: leader? }));
    let pairs = known.tuple_windows().map(|(before, change)| (before.leader, change));
    pairs.filter(|(previous, change)| *previous != change.leader).collect()
}
