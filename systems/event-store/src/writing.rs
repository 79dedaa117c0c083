//! Appends events and deletes streams.
//!
//! Rarely taken async branches use `Box::pin`. This keeps an append's future small, which matters because the
//! future is moved several times before it runs.

use std::slice;
use std::sync::Arc;
use std::sync::Once;
use std::time::Duration;

use bytes::Bytes;
use events::access::{AuthStore, Caller};
use events::append::check_name;
use events::group::STREAM_PREFIX;
use events::{
    Append, Archive, Bug, Command, Damaged, Delete, EventId, Expected, Files, Limits, MultiAppend, NewEvent,
    Reply, State, StoreError, View, Write,
};
use node::Handle;
use raft::Bugs;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wire::event_store::client::AllStreamPosition;

use crate::args::MAX_APPEND_SIZE;
use crate::auth::{LocalAccess, typos};
use crate::deletion_features::DeletionFeatures;
use crate::errors::{Error, answered};
use crate::file_size::FileSize;
use crate::files::{EventFiles, Job};
use crate::incomplete::Incomplete;
use crate::metrics::{Figures, Metric};
use crate::projections::Outputs;

/// How much memory the appends in progress may reserve, in KiB. A larger append reserves all of it.
const MAX_MEMORY_KIB: u32 = 16 << 10;

/// The mean fsync time below which commits count as quick (see `commits_quickly`). The mean includes the
/// large syncs of event files, so a sync of the log then costs less than processing a burst of appends.
const QUICK_SYNC: Duration = Duration::from_millis(1);

/// Proposes appends and deletes to the Raft log.
#[derive(Clone)]
pub(crate) struct Writer {
    handle: Handle<AuthStore>,
    /// The largest append, in bytes.
    pub(crate) max: usize,
    files: FileSize,
    room: Arc<Semaphore>,
    /// Tracks the appends that have not reserved memory yet.
    pub(crate) incomplete: Incomplete,
    event_files: EventFiles,
    figures: Figures,
    bugs: Bugs,
    /// Streams that clients cannot change.
    pub(crate) outputs: Outputs,
    pub(crate) deletion_features: Arc<DeletionFeatures>,
    access: LocalAccess,
}

/// A job that looks for the events of a rejected append, in case an earlier attempt was applied.
#[derive(Clone)]
struct FindEarlierAttempt {
    view: View,
    write: Write,
    since: u64,
}

impl Job for FindEarlierAttempt {
    type Found = Option<(u64, u64)>;

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<Option<(u64, u64)>, Damaged> {
        self.view.done_before(archive, &self.write, self.since)
    }
}

/// The result of an append: the stream's last revision (`None` if it has no events), and the append's
/// position in `$all`.
pub(crate) type Place = (Option<u64>, u64);

impl Writer {
    pub(crate) fn new(
        handle: Handle<AuthStore>,
        (max, files): (usize, FileSize),
        event_files: EventFiles,
        figures: Figures,
        bugs: Bugs,
        access: LocalAccess,
    ) -> Writer {
        let room = Arc::new(Semaphore::new(MAX_MEMORY_KIB as usize));
        let outputs = Outputs::default();
        let incomplete = Incomplete::default();
        let deletion_features = Arc::new(DeletionFeatures::new(handle.clone()));
        Writer {
            handle,
            max,
            files,
            room,
            incomplete,
            event_files,
            figures,
            bugs,
            outputs,
            deletion_features,
            access,
        }
    }

    /// Waits until there is memory for an append of this size.
    pub(crate) async fn reserve_memory(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        let size = u32::try_from(size / 1024).map_or(MAX_MEMORY_KIB, |size| (size + 1).min(MAX_MEMORY_KIB));
        Arc::clone(&self.room).acquire_many_owned(size).await.ok()
    }

    /// Returns the identity for the server's own writes. While authentication is off, they are anonymous,
    /// because older releases can't decode a log entry that names a caller.
    ///
    /// If authentication was just enabled and this node doesn't know yet, the store rejects the write, and
    /// its sender retries.
    pub(crate) fn system_caller(&self) -> Caller {
        if self.access.is_enabled() { Caller::System } else { Caller::Anonymous }
    }

    /// Puts a caller's command into the log, and returns the store's reply.
    pub(crate) async fn propose(&self, caller: &Caller, command: Bytes) -> Result<Reply, Error> {
        let written = self.handle.write(caller.attach(command), None).await;
        if let Some(why) = self.handle.needs_upgrade(&written) {
            return Err(Error::Cluster { why, is_unknown: false });
        }
        answered(written)
    }

    async fn encode(&self, command: &Command) -> Result<Bytes, Error> {
        let limits = self.new_limits().await?;
        Ok(command.encode(limits))
    }

    /// Returns the event file size limits to attach to the next command, or `None` if the store already uses
    /// the configured limits.
    async fn new_limits(&self) -> Result<Option<Limits>, Error> {
        let latest = async {
            match answered(Box::pin(self.handle.read(())).await)? {
                Reply::View(view) => Ok(view),
                other => Err(unexpected_reply(&other)),
            }
        };
        self.files.change(latest).await
    }

    /// Whether this node knows a leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.handle.status().replica.leader.is_some()
    }

    /// True if this is a single-node cluster with fast fsyncs.
    pub(crate) fn commits_quickly(&self) -> bool {
        let is_alone = self.handle.known_members().nodes().len() == 1;
        is_alone && self.handle.mean_sync_time().is_some_and(|time| time < QUICK_SYNC)
    }

    /// The time since the Unix epoch on this node's clock.
    pub(crate) fn wall_time(&self) -> Duration {
        Duration::from_nanos(self.handle.clock().now().wall.0)
    }

    /// Appends events to a stream.
    pub(crate) async fn append(
        &self,
        caller: &Caller,
        stream: Bytes,
        expected: Expected,
        events: Vec<NewEvent>,
    ) -> Result<Place, Error> {
        if let Some(subject) = stream.strip_prefix(b"$$") {
            let metadata: Vec<_> = events.iter().map(|event| (subject, &event.data)).collect();
            Box::pin(self.deletion_features.before_metadata(&metadata)).await?;
        }
        self.append_prepared(caller, stream, expected, events).await
    }

    /// Like [`append`](Writer::append), but the caller must already have passed any metadata writes to
    /// [`DeletionFeatures::before_metadata`].
    pub(crate) async fn append_prepared(
        &self,
        caller: &Caller,
        stream: Bytes,
        expected: Expected,
        events: Vec<NewEvent>,
    ) -> Result<Place, Error> {
        self.warn_of_ignored_acl(&stream, &events);
        let write = Write { stream, expected, events };
        if expected == Expected::Exists {
            return Box::pin(self.append_to_existing(caller, write)).await;
        }
        self.append_within(caller, self.max, write, Vec::new()).await
    }

    async fn append_to_existing(&self, caller: &Caller, write: Write) -> Result<Place, Error> {
        loop {
            let place = self.append_within(caller, self.max, write.clone(), Vec::new()).await;
            if !matches!(place, Err(Error::Refused(StoreError::Unexpected { last: None, .. }, _))) {
                return place;
            }
            // The stream has no events, but it counts as existing if it has metadata. In that case, append
            // its first events on the condition that the metadata hasn't changed.
            let Reply::View(view) = answered(self.handle.read(()).await)? else { return place };
            let Some(check) = unchanged_metadata(&view, &write.stream) else { return place };
            let first = Write { expected: Expected::NoStream, ..write.clone() };
            match self.append_within(caller, self.max, first, vec![check]).await {
                // Another client has written the stream or its metadata in the meantime, so start over.
                Err(Error::Refused(StoreError::Unexpected { .. }, _)) => {}
                Err(Error::Refused(rejection, _)) => return Err(Error::Refused(rejection, write.expected)),
                done => return done,
            }
        }
    }

    /// Appends events to several streams, and returns the store's reply.
    pub(crate) async fn append_to_several(
        &self,
        caller: &Caller,
        append: &MultiAppend,
    ) -> Result<Reply, Error> {
        append.check(self.max)?;
        let mut metadata = Vec::new();
        for (stream, event) in &append.events {
            self.outputs.check_client(stream)?;
            self.warn_of_ignored_acl(stream, slice::from_ref(event));
            if let Some(subject) = stream.strip_prefix(b"$$") {
                metadata.push((subject, &event.data));
            }
        }
        if !metadata.is_empty() {
            Box::pin(self.deletion_features.before_metadata(&metadata)).await?;
        }
        let limits = self.new_limits().await?;
        let mut reply = None;
        for entry in append.entries(self.bugs) {
            // There is a single entry unless the planted bug `entry-per-stream` is enabled. If a later entry
            // fails, the append may be partly applied, so report an unknown outcome.
            let is_begun = reply.is_some();
            let in_doubt = |why| match why {
                Error::Cluster { why, is_unknown } => {
                    Error::Cluster { why, is_unknown: is_unknown || is_begun }
                }
                other => other,
            };
            reply = Some(
                self.propose(caller, Command::MultiAppend(entry).encode(limits)).await.map_err(in_doubt)?,
            );
        }
        match reply {
            Some(Reply::Done { .. }) => self.figures.add(Metric::Appended, append.events.len()),
            _ => self.figures.add(Metric::Rejected, 1),
        }
        reply.ok_or_else(|| Error::Request("the request has no events".to_owned()))
    }

    /// Appends events that the server generates. The size limit for clients does not apply.
    pub(crate) async fn append_own(
        &self,
        stream: Bytes,
        expected: Expected,
        events: Vec<NewEvent>,
    ) -> Result<Place, Error> {
        self.append_within(
            &self.system_caller(),
            MAX_APPEND_SIZE,
            Write { stream, expected, events },
            Vec::new(),
        )
        .await
    }

    async fn append_within(
        &self,
        caller: &Caller,
        max: usize,
        write: Write,
        checks: Vec<(Bytes, Expected)>,
    ) -> Result<Place, Error> {
        let expected = write.expected;
        let count = write.events.len();
        let append = Append { writes: vec![write], checks };
        append.check(max)?;
        // Keep only the encoded command. The events are slices of the connection's receive buffer, which
        // can't be reused until they are dropped.
        let command = self.encode(&Command::Append(append)).await?;
        let reply = if self.bugs.has(Bug::ExpectationBeforeLog) {
            Box::pin(self.check_before_log(caller, &command)).await?
        } else {
            self.propose(caller, command.clone()).await?
        };
        match reply {
            Reply::Done { revisions, position } => {
                self.figures.add(Metric::Appended, count);
                Ok((revisions.first().copied().flatten(), position))
            }
            Reply::Refused(rejection) => {
                let found = Box::pin(self.resolve_retry(&command, rejection, expected)).await;
                self.figures.add(Metric::Rejected, usize::from(matches!(found, Err(Error::Refused(..)))));
                found
            }
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Implements `Bug::ExpectationBeforeLog`: checks the expectations against this node's view, and proposes
    /// the append without them.
    async fn check_before_log(&self, caller: &Caller, command: &Bytes) -> Result<Reply, Error> {
        let view = match answered(self.handle.stale(()).await)? {
            Reply::View(view) => view,
            other => return Err(unexpected_reply(&other)),
        };
        match decode_append(command).checked_before_log(&view) {
            Ok(append) => self.propose(caller, self.encode(&Command::Append(append)).await?).await,
            Err(rejection) => Ok(Reply::Refused(rejection)),
        }
    }

    /// Checks whether a rejected append is a retry. If an earlier attempt was applied, returns that attempt's
    /// result.
    async fn resolve_retry(
        &self,
        command: &Bytes,
        rejection: StoreError,
        expected: Expected,
    ) -> Result<Place, Error> {
        let write = decode_append(command).writes.swap_remove(0);
        if let StoreError::Unexpected { ref stream, since, last: Some(_) } = rejection
            && *stream == write.stream
            && matches!(expected, Expected::Exactly(_) | Expected::NoStream)
        {
            let Reply::View(view) = answered(self.handle.read(()).await)? else {
                return Err(Error::Refused(rejection, expected));
            };
            let mut look = FindEarlierAttempt { view, write, since };
            if let Some((revision, position)) = self.event_files.read(&mut look).await? {
                return Ok((Some(revision), position));
            }
        }
        Err(Error::Refused(rejection, expected))
    }

    /// Deletes a stream, and returns the position at which the deletion takes effect.
    pub(crate) async fn delete(
        &self,
        caller: &Caller,
        stream: Bytes,
        expected: Expected,
        is_final: bool,
    ) -> Result<AllStreamPosition, Error> {
        check_name(&stream)?;
        self.outputs.check_client(&stream)?;
        if is_final && stream.strip_prefix(b"$$").unwrap_or(&stream).starts_with(STREAM_PREFIX.as_bytes()) {
            let why = "the stream of a group cannot be tombstoned; delete it to discard the parked events";
            return Err(Error::Request(why.to_owned()));
        }
        self.deletion_features.before_delete(&stream, is_final).await?;
        let id = EventId(rand::random());
        let delete = Delete { stream: stream.clone(), expected, is_final, id };
        let rejection = match self.propose(caller, self.encode(&Command::Delete(delete)).await?).await? {
            Reply::Done { position, .. } => return Ok(place(position)),
            Reply::Refused(rejection) => rejection,
            other => return Err(unexpected_reply(&other)),
        };
        // The store found no events. A stream that has only metadata still counts as existing, so report its
        // soft delete as a successful no-op.
        if !is_final
            && !matches!(expected, Expected::Exactly(_))
            && matches!(rejection, StoreError::Unexpected { last: None, .. })
            && let Reply::View(view) = answered(self.handle.read(()).await)?
            && view.state(&stream) == State::Missing
            && unchanged_metadata(&view, &stream).is_some()
        {
            return Ok(place(view.position()));
        }
        self.figures.add(Metric::Rejected, 1);
        Err(Error::Refused(rejection, expected))
    }

    /// Warns if a client writes an ACL that looks mistyped. Also warns, once per process, if authentication
    /// is off and ACLs aren't enforced.
    fn warn_of_ignored_acl(&self, stream: &Bytes, events: &[NewEvent]) {
        static WARNING: Once = Once::new();
        for event in events {
            typos::log(stream, &event.data);
        }
        let has_acl = |event: &NewEvent| event.data.windows(6).any(|text| text == b"\"$acl\"");
        let is_acl = stream == "$settings" || stream.starts_with(b"$$") && events.iter().any(has_acl);
        if is_acl && !self.access.is_enabled() {
            let stream = String::from_utf8_lossy(stream);
            WARNING.call_once(|| {
                tracing::warn!(
                    ?stream,
                    "$acl is stored, but not enforced until you run `event-store auth enable`"
                );
            });
        }
    }
}

pub(crate) fn place(position: u64) -> AllStreamPosition {
    AllStreamPosition { commit_position: position, prepare_position: position }
}

fn unexpected_reply(reply: &Reply) -> Error {
    Error::Cluster { why: format!("unexpected reply of the state machine: {reply:?}"), is_unknown: true }
}

/// Returns a check that the stream's metadata has not changed since `view`, or `None` if it has no metadata.
/// Deleting the stream also changes its metadata.
fn unchanged_metadata(view: &View, stream: &[u8]) -> Option<(Bytes, Expected)> {
    let metadata = [b"$$", stream].concat();
    match view.state(&metadata) {
        State::Present(revision) => Some((metadata.into(), Expected::Exactly(revision))),
        _ => None,
    }
}

/// Decodes an append that this node has encoded.
fn decode_append(command: &Bytes) -> Append {
    let Ok(Command::Append(append)) = Command::decode(command.clone()) else {
        unreachable!("the command is an encoded append")
    };
    append
}

#[cfg(test)]
mod tests {
    use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

    use super::*;

    #[test]
    fn append_does_not_revive_a_stream_deleted_meanwhile() {
        let mut store = events::Store::new();
        let mut apply = |command: &Command| {
            let entry =
                Entry { id: EntryId::new(1, 1), stamp: Wall(1), request: None, payload: Payload::Noop };
            (store.apply(&entry, &command.encode(None)), store.view())
        };
        let append = |stream: &'static str, id: u8, checks| {
            let event = NewEvent {
                id: EventId([id; 16]),
                kind: "x".into(),
                data: "{}".into(),
                ..NewEvent::default()
            };
            let write = Write { stream: stream.into(), expected: Expected::NoStream, events: vec![event] };
            Command::Append(Append { writes: vec![write], checks })
        };
        let (_, view) = apply(&append("$$a", 1, Vec::new()));
        let check = unchanged_metadata(&view, b"a").unwrap();
        apply(&append("a", 2, Vec::new()));
        let delete =
            Delete { stream: "a".into(), expected: Expected::Any, is_final: false, id: EventId([3; 16]) };
        apply(&Command::Delete(delete));
        let (rejected, view) = apply(&append("a", 4, vec![check]));
        assert!(matches!(rejected, Reply::Refused(StoreError::Unexpected { .. })), "{rejected:?}");
        assert_eq!(view.state(b"a"), State::Deleted(0));
        assert_eq!(unchanged_metadata(&view, b"b"), None);
    }
}
