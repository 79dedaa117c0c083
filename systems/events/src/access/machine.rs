//! The state machine that authorizes each command before the store executes it.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::machine::{Attachment, Content, Unreadable};
use raft::{Entry, Membership, StateMachine};

use super::{AccessError, LEVEL, RESETS_LEVEL};
use crate::command::Command;
use crate::reply::{Reply, StoreError};
use crate::snapshot::Frozen;
use crate::store::{Store, required_level};

/// The first byte of an encoded [`AccessError`]. No encoded [`Reply`] starts with it.
const REJECTED: u8 = 5;

/// An event store that has users, and enforces their permissions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthStore(Store);

impl From<Store> for AuthStore {
    fn from(store: Store) -> AuthStore {
        AuthStore(store)
    }
}

impl From<AuthStore> for Store {
    fn from(machine: AuthStore) -> Store {
        machine.0
    }
}

impl AuthStore {
    /// The underlying store, without any permission check.
    pub fn store(&self) -> &Store {
        &self.0
    }
}

impl StateMachine for AuthStore {
    type Query = ();
    type Reply = Result<Reply, AccessError>;
    type Frozen = Frozen;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        required_level(command).map(drop)
    }

    fn level(&self) -> u32 {
        RESETS_LEVEL
    }

    fn level_of(&self, command: &Bytes) -> u32 {
        match Command::level_of(command) {
            // Report feature level 0 if the store already uses access control and this command's level, so
            // that the command doesn't wait for members to upgrade. A new member counts as level 0 until it
            // has caught up, and would block all authenticated writes. This is safe, because an older release
            // already can't read this store.
            Ok(level) if self.0.view.level >= level.max(LEVEL) => 0,
            Ok(level) => level,
            Err(_) => u32::MAX,
        }
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Self::Reply {
        let store = &mut self.0;
        let logged = match store.prepare(entry, command) {
            Ok(logged) => logged,
            Err(why) => return Ok(store.reject(entry, StoreError::Malformed(why))),
        };
        // The node that accepted the request may have had outdated permissions, so only this check is
        // authoritative.
        store.view.authorize_command(&logged.caller, &logged.command)?;
        match logged.command {
            Command::Access(change) => store.change_access(entry.stamp, *change),
            _ => Ok(store.execute(entry, logged)),
        }
    }

    fn membership(&mut self, entry: &Entry, membership: &Membership) -> Self::Reply {
        Ok(self.0.membership(entry, membership))
    }

    /// Returns a view. The reader then authorizes its request against that view.
    fn query(&self, query: &()) -> Self::Reply {
        Ok(self.0.query(query))
    }

    fn freeze(&self) -> Frozen {
        self.0.freeze()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        self.0.restore(pieces)
    }

    fn attachments(&self) -> Arc<[Attachment]> {
        self.0.attachments()
    }

    fn unstored(&self) -> Option<Content> {
        self.0.unstored()
    }

    fn stored(&mut self, attachment: Attachment) {
        self.0.stored(attachment);
    }

    fn encode_reply(reply: &Self::Reply, out: &mut Vec<u8>) {
        match reply {
            Ok(reply) => reply.encode(out),
            Err(error) => out.put_slice(&[REJECTED, error.code()]),
        }
    }

    fn decode_reply(from: &mut Bytes) -> Result<Self::Reply, Unreadable> {
        if from.first() != Some(&REJECTED) {
            return Store::decode_reply(from).map(Ok);
        }
        from.advance(1);
        match from.try_get_u8().ok().and_then(AccessError::from_code) {
            Some(error) => Ok(Err(error)),
            None => Err(Unreadable("a reply of the event store has an unknown access error".to_owned())),
        }
    }
}
