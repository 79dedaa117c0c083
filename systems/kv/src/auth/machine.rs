//! The state machine that checks the caller of each request before it passes the request to the store.

use bytes::Bytes;
use raft::machine::Unreadable;
use raft::{Entry, Membership, StateMachine};

use super::access::Access;
use super::codec::{self, Request};
use super::request::{AuthError, Caller};
use super::snapshot;
use crate::codec::Malformed;
use crate::command::{Command, Query};
use crate::reply::Reply;
use crate::snapshot::Frozen;
use crate::store::Store;

/// The feature level that all members must support before a log entry may identify its caller.
const AUTH_LEVEL: u32 = 1;

/// A key-value store with users and permissions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthStore {
    store: Store,
    access: Access,
}

/// The result of a request to an [`AuthStore`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthReply {
    /// The caller was authorized, and the store has handled the request.
    Store(Reply),
    /// A [`Change`](super::Change) was applied.
    Changed,
    /// The request had no effect.
    Rejected(AuthError),
}

impl AuthStore {
    /// Wraps a store. There are no users yet, and authentication is off.
    pub fn new(store: Store) -> AuthStore {
        AuthStore { store, access: Access::default() }
    }

    /// Returns the inner store. Access through it bypasses all permission checks.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the inner store for offline commands, which change it without going through the log.
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// The users, roles and tokens.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Invalidates all login tokens. This bypasses the Raft log, so it is only for offline commands.
    pub fn remove_tokens(&mut self) {
        self.access.tokens.remove_where(|_| true);
    }

    /// Checks that the caller may execute this command in the current state.
    pub fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), AuthError> {
        self.access.authorize_command(caller, command, &self.store.leases)
    }

    /// True once any auth change has been applied. Such an entry only enters the log if all members support
    /// authentication.
    fn has_reached_auth_level(&self) -> bool {
        self.access.version > 0
    }
}

impl StateMachine for AuthStore {
    type Query = (Caller, Query);
    type Reply = AuthReply;
    type Frozen = Frozen;

    fn check(&self, entry: &Bytes) -> Result<(), Unreadable> {
        match codec::decode(entry) {
            // Let a truncated entry pass. No release can decode it, so every node rejects it in `apply` and
            // the replicas stay equal.
            Ok(_) | Err(Malformed::Short) => Ok(()),
            Err(error) => Err(Unreadable(format!("a command of the key-value store {error}"))),
        }
    }

    fn level(&self) -> u32 {
        AUTH_LEVEL
    }

    fn level_of(&self, entry: &Bytes) -> u32 {
        if self.check(entry).is_err() {
            return u32::MAX;
        }
        // Require the feature level only until the first auth change is applied. A newly added member counts
        // as level 0 until it starts, so a permanent requirement would block all authenticated writes in the
        // meantime. Dropping it is safe, because an old release can't read the state and therefore can't
        // join.
        if codec::has_caller(entry) && !self.has_reached_auth_level() { AUTH_LEVEL } else { 0 }
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> AuthReply {
        self.store.local.term = entry.id.term;
        let result = match codec::decode(command) {
            Ok((caller, Request::Command(command))) => self
                .authorize(&caller, &command)
                .map(|()| AuthReply::Store(self.store.apply_command(entry, &command))),
            Ok((caller, Request::Change(change))) => {
                self.access.apply(&caller, &change).map(|()| AuthReply::Changed)
            }
            Err(error) => {
                Ok(AuthReply::Store(Reply { revision: self.store.revision(), result: Err(error.into()) }))
            }
        };
        result.unwrap_or_else(AuthReply::Rejected)
    }

    fn membership(&mut self, entry: &Entry, membership: &Membership) -> AuthReply {
        AuthReply::Store(self.store.membership(entry, membership))
    }

    fn query(&self, (caller, query): &(Caller, Query)) -> AuthReply {
        match self.access.authorize_query(caller, query, &self.store.leases) {
            Ok(()) => AuthReply::Store(self.store.query(query)),
            Err(error) => AuthReply::Rejected(error),
        }
    }

    fn freeze(&self) -> Frozen {
        let mut frozen = self.store.freeze();
        // Omit the users and roles until the first auth change, so that members with an older release can
        // still read the snapshot.
        if self.has_reached_auth_level() {
            frozen.access = Some(self.access.clone());
        }
        frozen
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        let mut pieces = pieces.peekable();
        self.access = Access::default();
        while let Some(piece) = pieces.next_if(snapshot::is_access) {
            snapshot::load(&mut self.access, &piece)
                .map_err(|error| Unreadable(format!("a piece of the users and roles {error}")))?;
        }
        self.store.restore(&mut pieces)
    }

    fn encode_reply(reply: &AuthReply, out: &mut Vec<u8>) {
        snapshot::put_reply(reply, out);
    }

    fn decode_reply(from: &mut Bytes) -> Result<AuthReply, Unreadable> {
        snapshot::get_reply(from).map_err(|error| Unreadable(format!("a reply {error}")))
    }
}
