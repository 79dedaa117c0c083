//! The state machines that the API can serve.

use kv::auth::{AuthError, AuthReply, AuthStore, Caller};
use kv::{Command, Frozen, Query, Store};
use raft::StateMachine;

/// A state machine with a key-value store. The server runs an [`AuthStore`], but the public
/// [`EtcdApi`](crate::api::EtcdApi) takes a plain [`Store`] for backward compatibility.
pub(crate) trait Backend: node::Machine + StateMachine<Frozen = Frozen> {
    fn store(&self) -> &Store;

    /// Checks that the caller may execute this command in the current state.
    fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), AuthError>;

    fn wrap_query(caller: &Caller, query: Query) -> Self::Query;

    fn wrap_reply(reply: Self::Reply) -> AuthReply;
}

impl Backend for AuthStore {
    fn store(&self) -> &Store {
        AuthStore::store(self)
    }

    fn authorize(&self, caller: &Caller, command: &Command) -> Result<(), AuthError> {
        AuthStore::authorize(self, caller, command)
    }

    fn wrap_query(caller: &Caller, query: Query) -> (Caller, Query) {
        (caller.clone(), query)
    }

    fn wrap_reply(reply: AuthReply) -> AuthReply {
        reply
    }
}
