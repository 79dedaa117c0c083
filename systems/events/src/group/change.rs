//! The commands that change groups, and their effects. In the log they are JSON.

use std::sync::Arc;

use bytes::Bytes;
use raft::Entry;
use serde::{Deserialize, Serialize};

use super::{Definition, Group, GroupId, GroupSettings, MAX_GROUPS, visible_revisions};
use crate::append::{Append, Write};
use crate::codec::{Malformed, get_long, put_long};
use crate::event::EventId;
use crate::expected::Expected;
use crate::links::{is_computed, link};
use crate::recent::hash;
use crate::reply::{Reply, StoreError};
use crate::store::Store;

/// A client's request to change a group.
///
/// `Create` is rejected if the group exists or there are too many groups. The other changes are rejected if
/// the group doesn't exist. The error is [`StoreError::Unexpected`], whose `last` is the existing group's
/// version, if any.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Change {
    /// Creates a group.
    Create {
        /// The group's ID, filter and settings.
        definition: Definition,
        /// The position or revision at which the group starts. The server resolves it before proposing the
        /// change, because the state machine can't find the end of a computed stream such as `$ce-order`.
        start: u64,
    },
    /// Replaces the settings of a group.
    Update {
        /// The consumer group to update.
        id: GroupId,
        /// The group's new settings.
        settings: GroupSettings,
        /// The position or revision that `settings.start` resolves to. It only applies if that setting has
        /// changed and the group has no checkpoint yet.
        start: u64,
    },
    /// Deletes a group and its parked events.
    Delete {
        /// The consumer group to delete.
        id: GroupId,
    },
    /// Redelivers parked events.
    Replay {
        /// The consumer group whose parked events to redeliver.
        id: GroupId,
        /// The end of the replay (exclusive), as a revision of the group's parked stream.
        until: u64,
    },
}

/// A replicated command for a consumer group: a client's change, or a checkpoint of the group's progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Command {
    /// Creates, updates or deletes a group, or replays its parked events.
    Change(Change),
    /// Stores a group's checkpoint and newly parked events.
    Progress(Progress),
}

/// A log entry that stores a group's checkpoint and newly parked events. It is safe to apply twice, late or
/// out of order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Progress {
    pub(super) id: GroupId,
    /// The version of the group that the dispatcher serves.
    pub(super) version: u64,
    /// An ID for this entry. The store copies it to `Group::last_write`, which shows the dispatcher that the
    /// entry was applied.
    pub(super) write: u64,
    /// The checkpoint: consumers are done with all events before this position (in `$all`) or revision (in a
    /// stream).
    pub(super) next: u64,
    /// All parked events before this revision were replayed, and are finished.
    pub(super) replayed: u64,
    pub(super) parked: Vec<Parked>,
}

/// An event that is to be parked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parked {
    /// A deduplication key. It is stable across retries, and unique among the parked events of this version
    /// of the group.
    pub(super) number: u64,
    /// The target of the link to store, as `REVISION@STREAM`.
    pub(super) address: String,
    pub(super) note: ParkingNote,
}

/// The metadata of the link to a parked event.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ParkingNote {
    pub(super) reason: String,
    /// The position or revision of the event in the group's source.
    pub(super) subscription_event_number: u64,
    pub(super) position: u64,
}

/// Replaces the consumer's free-text reason in a parked link's metadata with a placeholder. Returns `None` if
/// the metadata is not a `ParkingNote`.
pub(crate) fn erase_parking_reason(metadata: &[u8]) -> Option<Bytes> {
    let note: ParkingNote = serde_json::from_slice(metadata).ok()?;
    Some(json(&ParkingNote { reason: "the event was erased".to_owned(), ..note }).into())
}

impl Change {
    /// Encodes the change for the log.
    pub fn encode(self) -> Bytes {
        Command::Change(self).encode()
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("strings and numbers always serialize")
}

impl Command {
    /// Encodes the command for the log.
    pub(crate) fn encode(self) -> Bytes {
        crate::Command::Group(Box::new(self)).encode(None)
    }

    /// Encodes the command as the body of a [`crate::Command`].
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_long(&json(self), out);
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<Command, Malformed> {
        serde_json::from_slice(&get_long(from)?).map_err(|_| Malformed::Unknown("change of a group"))
    }
}

impl Group {
    /// Encodes a command that discards the parked events before a revision of their stream. The store rejects
    /// it if the group has been updated or deleted since.
    pub fn truncate_parked(&self, before: u64) -> Bytes {
        // Discard the events by marking them as replayed and finished. `next: 0` leaves the checkpoint
        // unchanged. If `write` is stale by the time it is applied, the dispatcher just resends its last
        // entry, which is safe.
        let progress = Progress {
            id: self.definition.id.clone(),
            version: self.version,
            write: self.last_write,
            next: 0,
            replayed: before,
            parked: Vec::new(),
        };
        Command::Progress(progress).encode()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_long(&json(self), out);
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<Group, Malformed> {
        serde_json::from_slice(&get_long(from)?).map_err(|_| Malformed::Unknown("setting of a group"))
    }
}

fn unexpected(id: &GroupId, found: Option<&Group>) -> StoreError {
    StoreError::Unexpected { stream: id.to_string().into(), last: found.map(Group::version), since: 0 }
}

impl Store {
    pub(crate) fn change_group(&mut self, entry: &Entry, command: Command) -> Result<Reply, StoreError> {
        match command {
            Command::Change(Change::Create { definition, start: next }) => {
                let existing = self.view.groups.get(definition.id.to_string().as_bytes());
                if existing.is_some() || self.view.groups.len() >= MAX_GROUPS {
                    return Err(unexpected(&definition.id, existing.map(|group| &**group)));
                }
                let is_computed = is_computed(&self.view, &definition.id.source());
                let version = self.new_version();
                self.put_group(Group {
                    definition,
                    is_computed,
                    version,
                    next,
                    has_checkpoint: false,
                    replay_until: 0,
                    last_write: 0,
                });
            }
            Command::Change(Change::Update { id, settings, start: next }) => {
                let mut group = self.existing_group(&id)?;
                if !group.has_checkpoint && settings.start != group.definition.settings.start {
                    group.next = next;
                }
                group.definition.settings = settings;
                group.version = self.new_version();
                self.put_group(group);
            }
            Command::Change(Change::Delete { id }) => {
                self.existing_group(&id)?;
                self.view.groups.remove(id.to_string().as_bytes());
                self.drop_parked(entry, &id, u64::MAX);
            }
            Command::Change(Change::Replay { id, until }) => {
                let mut group = self.existing_group(&id)?;
                let end = group.parked(&self.view).end;
                group.replay_until = group.replay_until.max(until.min(end));
                self.put_group(group);
            }
            Command::Progress(progress) => self.record_progress(entry, progress)?,
        }
        Ok(Reply::Done { revisions: Vec::new(), position: self.view.position() })
    }

    fn record_progress(&mut self, entry: &Entry, progress: Progress) -> Result<(), StoreError> {
        let Progress { id, version, write, next, replayed, parked } = progress;
        let mut group = self.existing_group(&id)?;
        // Reject progress from an older version of the group, because an update may have changed where the
        // group starts.
        if group.version != version {
            return Err(unexpected(&id, Some(&group)));
        }

        // Give each link a deterministic ID and skip links that are already stored, because a dispatcher
        // resends an entry until it sees it applied.
        let stream = id.parked_stream();
        let to_link = |Parked { number, address, note }| {
            let id = u128::from(version) << 64 | u128::from(number);
            link(EventId(id.to_be_bytes()), address.as_bytes(), json(&note).into())
        };
        let mut events: Vec<_> = parked.into_iter().map(to_link).collect();
        events.retain(|event| self.recent.place(hash(&stream), event.id).is_none());
        if !events.is_empty() {
            let writes = vec![Write { stream, expected: Expected::Any, events }];
            self.append(entry, Append { writes, checks: Vec::new() }, false)?;
        }
        self.drop_parked(entry, &id, replayed);

        if next > group.next {
            group.next = next;
            group.has_checkpoint = true;
        }
        self.put_group(Group { last_write: write, ..group });
        Ok(())
    }

    /// Hides the parked events before a revision.
    fn drop_parked(&mut self, entry: &Entry, id: &GroupId, before: u64) {
        let stream = id.parked_stream();
        let visible = visible_revisions(&self.view, &stream);
        let before = before.min(visible.end);
        if before > visible.start {
            self.truncate(entry, &stream, before, None, true);
        }
    }

    /// Allocates a group version from a store-wide counter. Log indexes can't serve as versions, because a
    /// restored cluster reuses them.
    fn new_version(&mut self) -> u64 {
        self.view.last_group_version += 1;
        self.view.last_group_version
    }

    fn existing_group(&self, id: &GroupId) -> Result<Group, StoreError> {
        self.view.group(id).cloned().ok_or_else(|| unexpected(id, None))
    }

    pub(crate) fn put_group(&mut self, group: Group) {
        self.view.groups.insert(group.definition.id.to_string().into(), Arc::new(group));
    }
}
