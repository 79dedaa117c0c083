//! The admin RPCs behind `event-store projection rebuild`. They start a rebuild, and report its progress on
//! every node.

use std::time::Duration;

use events::access::Caller;
use events::{EventId, Expected, View};
use futures_util::future::join_all;
use projections::registry::{Named, STREAM};
use projections::{Fold, RebuildState};
use raft::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::Service;
use super::service::unknown;
use crate::admin::{self, Call};

/// The time after which another node counts as unreachable.
const PEER_TIMEOUT: Duration = Duration::from_secs(4);

/// Asks all nodes to rebuild a projection.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StartRebuild {
    pub(crate) name: String,
}

impl Call for StartRebuild {
    const NAME: &'static str = "StartRebuild";
    type Response = WatchRebuild;
}

/// Requests the progress of a rebuild on all nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WatchRebuild {
    name: String,
    version: u64,
    /// The position of the event that requested the rebuild.
    request: u64,
}

impl Call for WatchRebuild {
    const NAME: &'static str = "WatchRebuild";
    type Response = Vec<(String, NodeProgress)>;
}

/// Requests the progress of a rebuild on the node that receives this call.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WatchNode(pub(super) WatchRebuild);

impl Call for WatchNode {
    const NAME: &'static str = "WatchNodeRebuild";
    type Response = NodeProgress;
}

/// The progress of a rebuild on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum NodeProgress {
    /// `position` of `last` events have been replayed. Both numbers count events, so they exclude the gaps
    /// that restores leave in the positions.
    Replaying {
        position: u64,
        last: u64,
    },
    Done {
        position: u64,
        records: usize,
    },
    Failed {
        reason: String,
    },
    /// The node did not report its progress, for example because it is down or runs an older version.
    Unknown {
        reason: String,
    },
}

impl Service {
    pub(super) async fn start_rebuild(
        &self,
        caller: &Caller,
        StartRebuild { name }: StartRebuild,
    ) -> Result<WatchRebuild, Status> {
        let registry = self.latest_registry(caller).await?;
        let entry = registry.entries().get(&name).ok_or_else(|| unknown(&name, &registry))?;
        let version = entry.current.number;

        // The event names the version, so it has no effect if a concurrent command replaces or deletes the
        // projection.
        let event = Named { name: name.clone(), version }.rebuild_request(EventId(rand::random()));
        let (_, request) = self.writer.append(caller, STREAM.into(), Expected::Any, vec![event]).await?;
        Ok(WatchRebuild { name, version, request })
    }

    pub(super) async fn watch_rebuild(
        &self,
        rebuild: WatchRebuild,
    ) -> Result<Vec<(String, NodeProgress)>, Status> {
        let members = self.handle.known_members().nodes();
        let reports = members.into_iter().map(|member| self.progress_of(member, rebuild.clone()));
        join_all(reports).await.into_iter().collect()
    }

    /// Returns a cluster member's name and the rebuild's progress on that member.
    async fn progress_of(
        &self,
        member: NodeId,
        rebuild: WatchRebuild,
    ) -> Result<(String, NodeProgress), Status> {
        let name = self.handle.name(member).unwrap_or_else(|| member.to_string());
        if member == self.handle.replica_status().id {
            return Ok((name, self.own_progress(WatchNode(rebuild)).await?));
        }
        let progress =
            match timeout(PEER_TIMEOUT, admin::ask_peer(&self.handle, member, &WatchNode(rebuild))).await {
                Ok(Ok(progress)) => progress,
                // Mention both possible causes, because an older release also responds to this RPC with
                // `Unavailable`.
                Ok(Err(why)) if why.code() == Code::Unavailable => {
                    NodeProgress::Unknown { reason: "it is unavailable or runs an older version".to_owned() }
                }
                Ok(Err(why)) => NodeProgress::Unknown { reason: why.message().to_owned() },
                Err(_) => NodeProgress::Unknown { reason: "no response".to_owned() },
            };
        Ok((name, progress))
    }

    pub(super) async fn own_progress(&self, WatchNode(rebuild): WatchNode) -> Result<NodeProgress, Status> {
        let WatchRebuild { name, version, request } = rebuild;
        // If this node hasn't applied the rebuild request yet, do a linearizable read. A partitioned node
        // then returns an error instead of reporting no progress forever.
        if self.figures.position() < request {
            self.view(true).await?;
        }
        let last = self.figures.position();
        let known = self.projections.latest(request, u64::MAX).await;
        let view = self.view(false).await?;
        if known.position < request {
            return Ok(replaying(&view, 0, last));
        }
        let Some((entry, shown)) = known.current(&name).filter(|(entry, _)| entry.current.number == version)
        else {
            return Err(Status::aborted(format!("`{name}` was replaced or deleted during the rebuild")));
        };

        // Report the latest rebuild even if a later request started it, because it also satisfies this
        // request. A paused projection only replays up to where it was paused.
        let last = entry.paused_at.unwrap_or(last);
        Ok(match &shown.rebuild {
            Some((_, RebuildState::Replaying(position))) => replaying(&view, *position, last),
            Some((_, RebuildState::Failed(why))) => NodeProgress::Failed { reason: why.to_string() },
            _ => after_replay(&view, &shown.fold, shown.records, request, last),
        })
    }
}

/// Returns the progress of a replay that has reached `position`, and will end at position `last`.
fn replaying(view: &View, position: u64, last: u64) -> NodeProgress {
    NodeProgress::Replaying {
        position: view.count_events_up_to(position),
        last: view.count_events_up_to(last),
    }
}

/// Returns a rebuild's progress after the rebuilt state has replaced the old state. The rebuild isn't done
/// until the new state reaches position `request` (or `last`, if lower).
fn after_replay(view: &View, fold: &Fold, records: usize, request: u64, last: u64) -> NodeProgress {
    let position = fold.position();
    match fold.failure() {
        Some(failure) => NodeProgress::Failed { reason: format!("the projection {failure}") },
        None if position < request.min(last) => replaying(view, position, last),
        None => NodeProgress::Done { position, records },
    }
}
