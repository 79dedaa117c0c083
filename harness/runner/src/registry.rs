//! Looks up the components of a run by name: a client, and a network environment for the nodes.
//!
//! The components are independent of each other. `harness list`, `--help`, system files and the error
//! messages for unknown names all get their names from this registry, so a new entry only has to be added
//! once.
//!
//! To add a client, create a directory for it in `clients`, and add an entry here. Workloads are registered
//! in [`workload::registry`], and network environments are registered in `cluster/places`.

use std::sync::Arc;
use std::time::Duration;

use nemesis::NodeId;

pub(crate) use crate::clients::command::ops::CommandOps;
use crate::clients::command::{Command, LaunchClient};
pub(crate) use crate::clients::http::Service as HttpService;
use crate::clients::http::{Http, OptionsOf};
use crate::clients::{etcd, kurrent, redis, sql};
pub use crate::cluster::interface::client_entry::ClientEntry;
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system::System;
use crate::cluster::places::NETWORKS;
pub use crate::cluster::places::PlaceEntry;
use crate::cluster::programs::Programs;
use crate::settings::secrets::Secrets;

static CLIENTS: &[ClientEntry] = &[etcd::CLIENT, redis::CLIENT, kurrent::CLIENT, sql::POSTGRES, sql::MYSQL];

/// Returns the built-in clients. A system file can supply its own client program instead.
pub fn clients() -> &'static [ClientEntry] {
    CLIENTS
}

/// Returns the client with this name.
pub(crate) fn client(name: &str) -> Option<&'static ClientEntry> {
    CLIENTS.iter().find(|entry| entry.name == name)
}

/// True if the client with this name speaks SQL.
pub(crate) fn speaks_sql(name: &str) -> bool {
    client(name).is_some_and(|client| client.for_sql.is_some())
}

/// Creates a client that sends the HTTP requests defined in a system file. `primary` is the node that is
/// assumed to be the leader.
pub(crate) fn http_client(service: HttpService, primary: NodeId, options: OptionsOf) -> Box<dyn Protocol> {
    Box::new(Http { service: Arc::new(service), primary, options })
}

/// Creates a client that runs a user's program. `has_custom_ops` is true if the system file defines custom
/// operations. The program is then assumed to support only those operations.
pub(crate) fn program_client(
    launch: LaunchClient,
    programs: Programs,
    secrets: Arc<Secrets>,
    primary: NodeId,
    start_timeout: Duration,
    has_custom_ops: bool,
) -> Box<dyn Protocol> {
    Box::new(Command::new(launch, programs, secrets, primary, start_timeout, has_custom_ops))
}

/// Returns the built-in servers. Third-party systems are in [`crate::systems::catalog`].
pub(crate) fn bundled() -> [Arc<dyn System>; 3] {
    [
        Arc::new(etcd::system::Raft::new()),
        Arc::new(redis::cache::Cache::new()),
        Arc::new(kurrent::EventStore::new()),
    ]
}

/// Returns the network environments that `--network` can select: a private network, or proxies.
pub fn places() -> &'static [PlaceEntry] {
    NETWORKS
}
