//! The tables or keys that a run creates in an external cluster, which it must leave as it found it.
//!
//! Built-in clients give every name a prefix that is unique to the run, and [`cleanup`](super::cleanup)
//! removes everything with that prefix. This protects other users' data, but not features that react to all
//! data. For example, a replication subscriber to all tables stops at the first row of a table that it lacks.
//! So each node is checked for such hazards before anything is created.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;

use history::printable;
use itertools::Itertools as _;

use super::interface::client_entry::{ClientEntry, ForRunning, Survey, Surveyed};
use super::interface::protocol::Protocol;
use crate::connection::Remote;
use crate::error::Error;

/// The tables or keys that one run creates in an external cluster.
#[derive(Clone, Debug)]
pub(crate) struct ForeignData {
    pub(crate) remote: Remote,
    /// The prefix of all of the run's table or key names.
    pub(crate) prefix: String,
    client: ForRunning,
}

impl ForeignData {
    /// Describes the data with this name prefix in the cluster `remote`. Returns `None` if the client doesn't
    /// support external clusters.
    pub(crate) fn new(remote: Remote, prefix: String, client: &ClientEntry) -> Option<ForeignData> {
        Some(ForeignData { remote, prefix, client: client.for_running? })
    }

    /// Creates a protocol whose clients touch only tables or keys with the run's prefix.
    pub(crate) fn protocol(&self) -> Box<dyn Protocol> {
        (self.client.create)(self.remote.login.clone(), &self.prefix)
    }

    /// Checks each node for anything that makes writing test data unsafe, such as a trigger, and returns
    /// warnings. Fails if a node is unsafe or can't be checked.
    pub(crate) async fn survey(&self, addresses: &[SocketAddr]) -> Result<Vec<String>, Error> {
        let login = &self.remote.login;
        let mut warnings = Vec::new();
        for &address in addresses {
            let host = login.transport.host(address);
            let survey = (self.client.survey)(login, Surveyed { address, listed: addresses.len() }).await;
            let Survey { hazards, doubts } = survey.map_err(|why| {
                let why = self.remote.explain(&why);
                Error::Plan(format!("cannot determine whether a run would harm {host}: {}", printable(&why)))
            })?;
            if !hazards.is_empty() {
                let hazards = hazards.iter().map(|hazard| printable(hazard)).join("; ");
                return Err(Error::Plan(format!("the run was not started on {host}: {hazards}")));
            }
            warnings.extend(doubts.iter().map(|doubt| format!("{host}: {}", printable(doubt))));
        }
        Ok(warnings)
    }
}

impl fmt::Display for ForeignData {
    /// Formats the data like `the tables harness_0c1f44a2_* in postgres://tester@db:5432/scratch`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = &self.remote.url;
        let objects = if url.is_sql() { "tables" } else { "keys" };
        write!(f, "the {objects} {}* in {}", self.prefix, url.without_parameters())
    }
}

/// Generates a random prefix for tables or keys. It ignores the run's seed, so that repeating a run never
/// finds leftover data.
pub(crate) fn new_prefix() -> String {
    format!("harness_{:08x}_", RandomState::new().hash_one(()) >> 32)
}

/// True if `text` has the format that [`new_prefix`] produces.
pub(crate) fn is_prefix(text: &str) -> bool {
    let random = text.strip_prefix("harness_").and_then(|rest| rest.strip_suffix('_'));
    random.is_some_and(|random| random.len() == 8 && random.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
