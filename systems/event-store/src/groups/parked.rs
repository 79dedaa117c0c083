//! Replays or discards the parked events of a group.

use std::time::Instant;

use events::access::{Caller, Role};
use events::group::{Change, GroupId};
use serde::{Deserialize, Serialize};
use tonic::Status;
use wire::event_store::client::Empty;
use wire::event_store::client::groups::ReplayParkedReq;

use super::requests::group_id;
use super::{Groups, missing};
use crate::errors::missing_part;

/// The path of the gRPC method that discards parked events. It has its own route, because our published
/// `PersistentSubscriptions` trait lacks the method. It uses the same messages as `ReplayParked`.
pub(super) const TRUNCATE_PARKED: &str =
    "/event_store.client.persistent_subscriptions.PersistentSubscriptions/TruncateParked";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ParkedAction {
    /// Deliver the events again.
    Replay,
    /// Discard the events.
    Truncate,
}

/// The parked events that an action applies to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Extent {
    /// The events before this revision of the group's parked stream.
    Before(u64),
    /// This many of the oldest events.
    Oldest(u64),
}

impl Groups {
    /// Serves `ReplayParked` or `TruncateParked`.
    pub(super) async fn serve_parked(
        &self,
        caller: &Caller,
        action: ParkedAction,
        request: ReplayParkedReq,
    ) -> Result<Empty, Status> {
        let options = request.options.ok_or_else(|| missing_part("options"))?;
        let id = group_id(options.all.is_some(), options.stream_identifier.as_ref(), options.group_name)?;
        let stop = options.stop_at.map_or(Ok(u64::MAX), u64::try_from);
        let stop = stop.map_err(|_| Status::invalid_argument("stop_at must not be negative"))?;
        self.change_parked(caller, &id, action, Extent::Before(stop)).await?;
        Ok(Empty {})
    }

    /// Replays or discards parked events, and returns their number.
    pub(super) async fn change_parked(
        &self,
        caller: &Caller,
        id: &GroupId,
        action: ParkedAction,
        extent: Extent,
    ) -> Result<u64, Status> {
        let (view, term) = self.node.lead(caller, Role::Ops).await?;
        let group = view.group(id).ok_or_else(|| missing(id))?;
        let parked = group.parked(&view);
        let until = match extent {
            Extent::Before(revision) => revision.min(parked.end),
            Extent::Oldest(count) => parked.start.saturating_add(count).min(parked.end),
        };
        if until <= parked.start {
            return Ok(0);
        }

        let command = match action {
            ParkedAction::Replay => Change::Replay { id: id.clone(), until }.encode(),
            ParkedAction::Truncate => {
                // Don't truncate during a replay. The events being replayed are at the start of the parked
                // stream, so truncating would discard them too.
                let replaying = self.report(&view, group, term, Instant::now()).await?.replaying;
                if replaying > 0 {
                    return Err(Status::failed_precondition(format!(
                        "the group is replaying parked events ({replaying} left); try again when its consumers have finished them"
                    )));
                }
                group.truncate_parked(until)
            }
        };
        drop(view);
        match self.change(caller, command).await? {
            Ok(()) => self.wake(id),
            Err(None) => return Err(missing(id)),
            Err(Some(_)) => return Err(Status::aborted("the group was updated concurrently; try again")),
        }
        Ok(until - parked.start)
    }
}
