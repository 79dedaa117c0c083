//! The admin RPCs that take and list a projection's snapshots. A snapshot is a file on one node that holds
//! the projection's state.

use std::io;
use std::time::Duration;

use events::access::Caller;
use projections::{Id, SnapshotError, StateFile, Storage as _, Version};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tonic::Status;

use super::service::unknown;
use super::{Service, StateFiles};
use crate::admin::Call;

/// Writes a snapshot of a projection's current state.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TakeSnapshot {
    pub(crate) name: String,
}

impl Call for TakeSnapshot {
    const NAME: &'static str = "TakeSnapshot";
    // Allow a long time, because the state to write can be many gigabytes.
    const TIMEOUT: Duration = Duration::from_mins(10);
    type Response = Snapshot;
}

/// Lists the snapshots of a projection's current version, oldest first.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ListSnapshots {
    pub(crate) name: String,
}

impl Call for ListSnapshots {
    const NAME: &'static str = "ListSnapshots";
    type Response = Vec<Snapshot>;
}

/// The description of a state file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) position: u64,
    pub(crate) file: String,
    /// The file's header, or the message of the error that reading it caused.
    pub(crate) header: Result<Header, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The time of the last event that the state includes, in nanoseconds since 1970.
    pub(crate) time: u64,
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

/// Asks the projections' thread for a snapshot. Only that thread writes state files. The reply is the
/// snapshot's position.
pub(super) struct SnapshotRequest {
    pub(super) id: Id,
    pub(super) reply: oneshot::Sender<Result<u64, SnapshotError>>,
}

impl Service {
    pub(super) async fn take_snapshot(
        &self,
        caller: &Caller,
        TakeSnapshot { name }: TakeSnapshot,
    ) -> Result<Snapshot, Status> {
        // Wait for the projection to catch up, so that the snapshot includes every event acknowledged before
        // this call.
        let last = self.admin_view(caller).await?.position();
        let (entry, _) = self.known(&name, Some(last), last).await?;

        let (reply, position) = oneshot::channel();
        let request = SnapshotRequest { id: entry.current.id(), reply };
        let queued = self.projections.snapshots.try_send(request);
        queued.map_err(|_| Status::resource_exhausted("too many snapshots are waiting; try again later"))?;
        self.projections.wake.notify_one();
        let position = position.await.map_err(|_| Status::unavailable("the node is stopping"))?;
        let position = position.map_err(|why| {
            Status::failed_precondition(format!("no snapshot of `{name}` was taken: {why}"))
        })?;

        let files = self.files.clone();
        Ok(self.reader.event_files().run(move |_, _| describe(&files, &entry.current, position)).await?)
    }

    pub(super) async fn list_snapshots(
        &self,
        caller: &Caller,
        ListSnapshots { name }: ListSnapshots,
    ) -> Result<Vec<Snapshot>, Status> {
        let registry = self.latest_registry(caller).await?;
        let entry = registry.entries().get(&name).ok_or_else(|| unknown(&name, &registry))?;
        let version = entry.current.clone();
        let files = self.files.clone();
        let listed = self.reader.event_files().run(move |_, _| {
            let mut positions = files.positions(&version.id());
            positions.sort_unstable();
            positions.into_iter().map(|position| describe(&files, &version, position)).collect()
        });
        Ok(listed.await?)
    }
}

fn describe(files: &StateFiles, version: &Version, position: u64) -> Snapshot {
    Snapshot {
        position,
        file: files.path(&version.id(), position).display().to_string(),
        header: read_header(files, version, position).map_err(|why| why.to_string()),
    }
}

fn read_header(files: &StateFiles, version: &Version, position: u64) -> io::Result<Header> {
    let (file, bytes) = files.open(&version.id(), position)?;
    let state = StateFile::open(file, bytes, &version.definition)?;
    Ok(Header { time: state.time().0, records: state.records(), bytes })
}
