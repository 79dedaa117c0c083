//! Describes a built-in client's capabilities. The [registry](crate::registry) lists these entries.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use nemesis::NodeId;
use system_file::url::Account;

use super::invariant::Query;
use super::protocol::{Probe, Protocol};
use crate::cluster::addresses::Endpoints;
use crate::connection::Login;

type CreateProbe = fn(Login, NodeId, &Endpoints) -> Arc<dyn Probe>;

/// Sends a request about the given key to a server. Returns whether the key exists afterwards, or `None` on
/// an error.
type SendMarker = for<'a> fn(&'a Login, SocketAddr, &'a str, MarkerRequest) -> BoxFuture<'a, Option<bool>>;

/// Finds a built-in client by its name.
pub(crate) type FindClient = fn(&str) -> Option<&'static ClientEntry>;

/// The SQL statements of each op of a system file.
pub(crate) type Statements = Arc<BTreeMap<String, Vec<String>>>;

/// A built-in client, which a system file selects with its `protocol` key.
#[derive(Debug)]
pub struct ClientEntry {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The default user and database of a fresh installation, if the client needs a login.
    pub(crate) login: Option<(&'static str, &'static str)>,
    pub(crate) create: fn(Login) -> Box<dyn Protocol>,
    /// Asks a server which cluster it belongs to.
    pub(crate) identify: for<'a> fn(&'a Login, SocketAddr) -> BoxFuture<'a, io::Result<Identity>>,
    /// Writes, reads or deletes a key that shows whether servers share their data, if the protocol has keys.
    pub(crate) marker: Option<SendMarker>,
    /// Creates the probe for a Compose service, if it differs from the protocol's usual probe.
    pub(crate) compose_probe: Option<CreateProbe>,
    /// Support for external clusters, if the client has it.
    pub(crate) for_running: Option<ForRunning>,
    /// Support for user-defined SQL ops and invariants, if the client speaks SQL.
    pub(crate) for_sql: Option<ForSql>,
}

/// A client's support for user-defined SQL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForSql {
    /// Creates a client whose ops are these transactions.
    pub(crate) create: fn(Login, Statements) -> Box<dyn Protocol>,
    /// Creates an invariant's query from a login, the SQL and the maximum number of rows.
    pub(crate) query: fn(Login, &str, usize) -> Box<dyn Query>,
    /// Creates a probe that accepts a rejected login as a sign of life. It is for databases that no client or
    /// invariant logs in to.
    pub(crate) probe_unused: fn(Login, NodeId, SocketAddr) -> Arc<dyn Probe>,
}

/// The settings for checking that the servers under test form a single cluster.
#[derive(Debug)]
pub(crate) struct IdentityCheck {
    pub(crate) client: &'static ClientEntry,
    pub(crate) login: Login,
    /// True if the harness grouped the services itself, because there is no system file.
    pub(crate) is_guessed: bool,
}

/// A request about the key that shows whether servers share their data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MarkerRequest {
    Write,
    Read,
    Delete,
}

/// A server's report about the cluster that it belongs to.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(crate) enum Identity {
    /// A description that all servers of one cluster share, such as "the cluster ID 5f0c".
    Cluster(String),
    /// The server isn't a replica, and has no usable cluster ID.
    Independent,
    /// The server is a replica, but shares no ID with its primary.
    Replica,
    /// The server reports no usable cluster ID, for example because it supports none of the queries.
    Unknown,
}

/// A client's support for external clusters, which may hold other users' data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForRunning {
    /// Creates a client that touches only tables or keys with this prefix, and whose `clean_up` removes them
    /// all.
    pub(crate) create: fn(Login, &str) -> Box<dyn Protocol>,
    /// Checks whether it is safe to write test data to one node, without changing anything.
    pub(crate) survey: for<'a> fn(&'a Login, Surveyed) -> BoxFuture<'a, Result<Survey, String>>,
}

impl ClientEntry {
    /// Returns the client's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns a one-line description of the client.
    pub fn description(&self) -> &'static str {
        self.description
    }

    /// Creates the client's protocol with the default login.
    pub(crate) fn protocol(&self) -> Box<dyn Protocol> {
        (self.create)(self.default_account().unwrap_or_default().into())
    }

    pub(crate) fn default_account(&self) -> Option<Account> {
        let (user, database) = self.login?;
        Some(Account::new(user, database))
    }
}

/// The minimum free space, in bytes, that an external store with a memory limit or quota must have before a
/// run. A full store rejects writes or evicts keys.
pub(crate) const MIN_FREE_BYTES: u32 = 64 << 20;

/// A node of an external cluster, which is checked before the run writes to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surveyed {
    pub(crate) address: SocketAddr,
    /// The total number of nodes that the user listed for this cluster.
    pub(crate) listed: usize,
}

/// The result of checking one node. Each entry is a message for the user.
#[derive(Default, Debug)]
pub(crate) struct Survey {
    /// The reasons why a run would be unsafe, such as a trigger that would fire on the test tables. Any
    /// hazard prevents the run.
    pub(crate) hazards: Vec<String>,
    /// Possible hazards that the server doesn't let us confirm. They become warnings.
    pub(crate) doubts: Vec<String>,
}
