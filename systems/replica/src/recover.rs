//! Starting a new cluster after a quorum was lost for good.
//!
//! A cluster that has lost more than half of its voters, with their disks, can commit nothing any more: it
//! cannot know what the lost nodes had acknowledged. To continue, an operator has to decide: *this is the
//! state now, and other acknowledgements do not count.* The result is a new cluster that begins with the
//! state of the old one. It has another name, so that nodes of the old cluster cannot take part if they come
//! back.
//!
//! The state is that of one surviving node, including all entries of its log. The last ones may never have
//! been committed. But a committed and acknowledged entry may look the same, because a follower learns of a
//! commit later than of the entry. So all of them are executed: acknowledged writes are kept as far as the
//! survivor has them, and writes in doubt may have happened. If there are several survivors, the operator
//! takes the one whose last entry has the greatest id: by term first, then by index.
//!
//! ```text
//! the old folder ──salvage──► state, sessions, last entry ──plant──► a blank folder: identity, one snapshot
//! ```
//!
//! The old folder is only read, except for what every start does to it (a torn tail is cut off). The new one
//! can be used only after [`Salvaged::plant`] has returned: the caller gives the folder its final name then.

use std::sync::Arc;

use raft::{Checkpoint, Entry, EntryId, Membership, Now, SessionId, StateMachine, Wall};
use wal::{Completion, Disk, Identity, Source, Wal};

use crate::interface::Effects;
use crate::replica::{Config, OpenError, Replica};
use crate::sessions::{self, Sessions};
use crate::snapshots::with_count;

/// The state that is left of a cluster.
pub struct Salvaged<M: StateMachine> {
    /// The state machine.
    pub machine: M,
    /// The last entry that it includes.
    pub last: EntryId,
    /// The timestamp of that entry.
    pub stamp: Wall,
    /// The members at that entry.
    pub members: Arc<Membership>,
    sessions: Sessions<M::Reply>,
}

/// Why a new folder cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum PlantError {
    /// The disk cannot be opened.
    #[error(transparent)]
    Log(#[from] wal::OpenError),
    /// The disk has data of a node.
    #[error("the directory already contains data of {0}")]
    NotBlank(Identity),
    /// The snapshot cannot be written.
    #[error("the snapshot cannot be written: {0}")]
    Unwritten(String),
}

impl<M: StateMachine> Salvaged<M> {
    /// Reads the data of a node, and executes all of its log. `membership` is the one at the beginning of the
    /// log: see [`Config::membership`].
    ///
    /// # Errors
    /// As [`Replica::open`].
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
        let (last, stamp, members) = (log.last(), log.last_stamp(), Arc::clone(log.membership()));
        let entries: Vec<Entry> = log.between(replica.applied, last.index).to_vec();
        for entry in &entries {
            replica.apply(entry, &mut effects);
        }
        if let Some(why) = effects.halt {
            return Err(OpenError::Snapshot(why));
        }
        Ok(Salvaged { machine: replica.machine, last, stamp, members, sessions: replica.sessions })
    }

    /// A state of unknown origin, such as one saved by a client.
    pub fn from_state(machine: M) -> Salvaged<M> {
        let (last, members) = (EntryId::new(1, 1), Arc::default());
        Salvaged { machine, last, stamp: Wall(0), members, sessions: Sessions::new(sessions::LIMIT) }
    }

    /// Writes the data of the node `identity` to a blank disk. Its log begins after this state, with these
    /// members. The caller has put the attachments of the state on the disk.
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
        // An empty log cannot be the end of a snapshot, so its first entry stands for the initial state.
        let id = self.last.max(EntryId::new(1, 1));
        let checkpoint = Checkpoint { id, stamp: self.stamp, membership: Arc::new(members), since: id.index };
        wal.begin_draft(Source::Taken, &checkpoint).map_err(|why| failed(&why))?;
        let sessions = self.sessions.pieces(M::encode_reply);
        let state = with_count(sessions, &attachments).into_iter().chain(self.machine.freeze());
        for piece in state {
            written(&mut wal)?;
            wal.add_state(&piece);
        }
        wal.finish_draft(Source::Taken).map_err(|why| failed(&why))?;
        while !written(&mut wal)? {}
        wal.close().map(drop).map_err(|why| failed(&why))
    }
}

/// Waits until everything that was added to the draft is written. Returns whether it has become a snapshot.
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
