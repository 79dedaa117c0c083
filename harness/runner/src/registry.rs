//! The three parts that a run combines, by name: a workload, a client, and a place for the nodes.
//!
//! They know nothing of each other. `harness list`, `--help`, system files and the messages about unknown names all
//! read these lists. To add a client, write its folder and a line here. Workloads have their line in
//! [`workload::registry`], and places in `cluster/places`.

use std::sync::Arc;
use std::time::Duration;

use nemesis::NodeId;
pub use workload::registry::entries as workloads;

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

static CLIENTS: &[ClientEntry] = &[etcd::CLIENT, redis::CLIENT, kurrent::CLIENT, sql::POSTGRES, sql::MYSQL];

/// The built-in clients. A system file can also have a client program.
pub fn clients() -> &'static [ClientEntry] {
    CLIENTS
}

/// The client with this name.
pub fn client(name: &str) -> Option<&'static ClientEntry> {
    CLIENTS.iter().find(|entry| entry.name == name)
}

/// The client that sends the requests of a system file. `primary` is the node that is assumed to lead.
pub(crate) fn http_client(service: HttpService, primary: NodeId, options: OptionsOf) -> Box<dyn Protocol> {
    Box::new(Http { service: Arc::new(service), primary, options })
}

/// The client that runs a program of the user. If the system file has ops of its own, the program knows no others.
pub(crate) fn program_client(
    launch: LaunchClient,
    programs: Programs,
    primary: NodeId,
    start_timeout: Duration,
    has_own_ops: bool,
) -> Box<dyn Protocol> {
    Box::new(Command::new(launch, programs, primary, start_timeout, has_own_ops))
}

/// Our own servers. The systems of others are in the [catalogue](crate::system::catalogue).
pub(crate) fn bundled() -> [Arc<dyn System>; 3] {
    [Arc::new(etcd::system::Raft), Arc::new(redis::cache::Cache), Arc::new(kurrent::EventStore)]
}

/// The places where nodes can run.
pub fn places() -> &'static [PlaceEntry] {
    NETWORKS
}

/// The place with this name.
pub fn place(name: &str) -> Option<&'static PlaceEntry> {
    NETWORKS.iter().find(|entry| entry.name() == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use workload::Name;

    /// Programs of earlier releases read `workloads`, and a run asks `serves`.
    #[test]
    fn clients_serve_the_workloads_that_they_list() {
        let of_systems =
            crate::system::catalogue::names().into_iter().map(|name| crate::system::find(&name).unwrap());
        for system in of_systems {
            let protocol = system.protocol();
            let served = Name::EVERY.into_iter().filter(|name| protocol.serves(name.entry()));
            let listed: BTreeSet<Name> = protocol.workloads().iter().copied().collect();
            assert_eq!(served.collect::<BTreeSet<_>>(), listed, "{}", system.name());
        }
    }

    #[test]
    fn released_protocols_are_in_the_registry() {
        assert!(crate::system::PROTOCOLS.into_iter().all(|name| crate::system::named(name).is_some()));
    }
}
