//! Starts a new cluster after the permanent loss of a quorum.
//!
//! A cluster that has lost a majority of its voters and their disks can no longer commit, because it can't
//! know what those nodes acknowledged. To continue, an operator must accept that writes may be lost, and
//! start a new cluster from one survivor's state. The new cluster has a different name, so that old nodes
//! can't join it if they return.
//!
//! Recovery applies the survivor's whole log. The last entries may be uncommitted, but a follower can't tell,
//! because it receives an entry before it learns of the commit. Applying them all preserves every
//! acknowledged write that the survivor has, and writes with an unknown outcome may take effect. If several
//! nodes survive, the operator picks the node with the greatest last entry ID, comparing terms first and then
//! indexes.
//!
//! ```text
//! old directory ──salvage──► state, sessions, last entry ──plant──► new directory: identity, one snapshot
//! ```
//!
//! The old directory is unchanged, apart from normal startup recovery, which truncates a torn tail. The new
//! directory is usable only after [`Salvaged::plant`] returns. The caller then renames it to its final name.

use std::sync::Arc;

use raft::{Checkpoint, Entry, EntryId, Membership, Now, SessionId, StateMachine, Wall};
use wal::{Completion, Disk, Identity, Source, Wal};

use crate::interface::Effects;
use crate::replica::{Config, OpenError, Replica};
use crate::sessions::{self, Sessions};
use crate::snapshots::with_header;

/// The state recovered from a surviving node.
pub struct Salvaged<M: StateMachine> {
    /// The state machine.
    pub machine: M,
    /// The last entry that was applied to `machine`.
    pub last: EntryId,
    /// The timestamp of entry `last`.
    pub stamp: Wall,
    /// The membership as of entry `last`.
    pub members: Arc<Membership>,
    sessions: Sessions<M::Reply>,
}

/// An error while writing the new data directory.
#[derive(Debug, thiserror::Error)]
pub enum PlantError {
    /// The disk cannot be opened.
    #[error(transparent)]
    Log(#[from] wal::OpenError),
    /// The disk already contains a node's data.
    #[error("the directory already contains data of {0}")]
    NotBlank(Identity),
    /// The snapshot cannot be written.
    #[error("the snapshot cannot be written: {0}")]
    Unwritten(String),
}

impl<M: StateMachine> Salvaged<M> {
    /// Reads a node's data and applies its whole log. `membership` is the initial membership. See
    /// [`Config::membership`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Replica::open`], or if this build can't apply an entry.
    pub fn from_disk<D: Disk>(
        identity: Identity,
        membership: Membership,
        machine: M,
        disk: D,
    ) -> Result<Salvaged<M>, OpenError> {
        let config = Config::new(identity, membership, SessionId(0));
        // There are no peers and no clients, so the effects are ignored.
        let mut effects = Effects::default();
        let mut replica = Replica::open(config, machine, disk, Now::default(), &mut effects)?;
        let log = replica.raft.log();
        let last = log.last();
        let stamp = log.last_stamp();
        let members = Arc::clone(log.membership());
        let entries: Vec<Entry> = log.between(replica.applied, last.index).to_vec();
        for entry in &entries {
            replica.apply(entry, &mut effects);
        }
        if let Some(why) = effects.halt {
            return Err(OpenError::Snapshot(why));
        }
        Ok(Salvaged { machine: replica.machine, last, stamp, members, sessions: replica.sessions })
    }

    /// Wraps a state that has no log, such as a backup saved by a client.
    pub fn from_state(machine: M) -> Salvaged<M> {
        let (last, members) = (EntryId::new(1, 1), Arc::default());
        Salvaged { machine, last, stamp: Wall(0), members, sessions: Sessions::new(sessions::LIMIT) }
    }

    /// Initializes a blank disk for node `identity`, with a snapshot of this state and the given members. The
    /// caller must first copy the state's attachments to the disk.
    ///
    /// # Errors
    /// The disk is not blank, an attachment is missing, or a write failed.
    pub fn plant<D: Disk>(
        &self,
        identity: &Identity,
        members: Membership,
        disk: D,
    ) -> Result<(), PlantError> {
        let (mut wal, found) = Wal::open(disk, identity, wal::Options::default())?;
        if found.snapshot.is_some() || !found.entries.is_empty() {
            return Err(PlantError::NotBlank(identity.clone()));
        }
        let failed = |why: &dyn std::fmt::Display| PlantError::Unwritten(why.to_string());
        let attachments = self.machine.attachments();
        if !(1..).zip(&*attachments).all(|(number, attachment)| wal.has_attachment(number, *attachment)) {
            return Err(failed(&"the state has attachments, which are not copied"));
        }
        // A snapshot must end at an entry, so use index 1 as a placeholder if the log was empty.
        let id = self.last.max(EntryId::new(1, 1));
        let checkpoint = Checkpoint { id, stamp: self.stamp, membership: Arc::new(members), since: id.index };
        wal.begin_draft(Source::Taken, &checkpoint).map_err(|why| failed(&why))?;
        let sessions = self.sessions.pieces(M::encode_reply);
        let state = with_header(sessions, &attachments).into_iter().chain(self.machine.freeze());
        for piece in state {
            written(&mut wal)?;
            wal.add_state(&piece);
        }
        wal.finish_draft(Source::Taken).map_err(|why| failed(&why))?;
        while !written(&mut wal)? {}
        wal.close().map(drop).map_err(|why| failed(&why))
    }
}

/// Waits for the snapshot's queued writes. Returns true if the snapshot is now complete and durable.
fn written<D: Disk>(wal: &mut Wal<D>) -> Result<bool, PlantError> {
    match wal.settle_draft(Source::Taken) {
        Some(Completion::Snapshot(..)) => Ok(true),
        Some(Completion::GivenUp(_, why) | Completion::Failed(why)) => {
            Err(PlantError::Unwritten(why.to_string()))
        }
        Some(_) => Ok(false),
        None => Err(PlantError::Unwritten("the disk returned no result".to_owned())),
    }
}
