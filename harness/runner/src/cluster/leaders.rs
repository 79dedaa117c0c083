//! Records changes of leadership, for the report of a run.

use std::sync::{Arc, Mutex, PoisonError};

use nemesis::{NodeId, Time};
use serde::Serialize;
use serde::ser::SerializeStruct as _;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::probe::Leadership;

/// The most changes that are recorded, which bounds the memory of a very long run.
const MOST: usize = 100_000;

/// A change of leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderChange {
    /// When it was observed.
    pub at: Time,
    /// The new leader, which is another node than the previous one.
    pub leader: NodeId,
}

impl Serialize for LeaderChange {
    /// `{"seconds": 2.5, "leader": "n2"}`
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("LeaderChange", 2)?;
        fields.serialize_field("seconds", &self.at.since(Time::default()).as_secs_f64())?;
        fields.serialize_field("leader", &self.leader.to_string())?;
        fields.end()
    }
}

/// Records every change until it is dropped.
pub(crate) struct Leaders {
    seen: Arc<Mutex<Vec<LeaderChange>>>,
    _task: AbortOnDropHandle<()>,
}

impl Leaders {
    /// Starts to record the changes in `leadership`, with the time from `now`.
    pub(crate) fn record(
        mut leadership: watch::Receiver<Leadership>,
        now: impl Fn() -> Time + Send + 'static,
    ) -> Leaders {
        let seen: Arc<Mutex<Vec<LeaderChange>>> = Arc::default();
        let noted = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            let mut previous = leadership.borrow_and_update().leader;
            while leadership.changed().await.is_ok() {
                let Some(leader) = leadership.borrow_and_update().leader else { continue };
                // A node that is elected again, or is found again after a partition, has replaced no leader.
                let is_change = previous.replace(leader).is_some_and(|previous| previous != leader);
                let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
                if is_change && noted.len() < MOST {
                    noted.push(LeaderChange { at: now(), leader });
                }
            }
        });
        Leaders { seen, _task: AbortOnDropHandle::new(task) }
    }

    /// All changes so far.
    pub(crate) fn changes(&self) -> Vec<LeaderChange> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
