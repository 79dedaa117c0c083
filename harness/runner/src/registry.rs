//! The three parts that a run combines, by name: a workload, a client, and a place for the nodes.
//!
//! They know nothing of each other. `harness list`, `--help`, system files and the messages about unknown names all
//! read these lists. To add a client or a place, write its folder and a line here; workloads have their line in
//! [`workload::registry`].

use futures_util::future::BoxFuture;
pub use workload::registry::entries as workloads;

use crate::cluster::places::{self, Opening, Place};
use crate::error::Error;
use crate::login::Login;
use crate::protocol::Protocol;
use crate::running::{Survey, Surveyed};
use crate::system::ClusterMap;
use crate::{etcd, kurrent, redis, sql};

static CLIENTS: &[ClientEntry] = &[etcd::CLIENT, redis::CLIENT, kurrent::CLIENT, sql::POSTGRES, sql::MYSQL];

static PLACES: &[PlaceEntry] = &[places::private::ENTRY, places::proxies::ENTRY];

/// The built-in clients. A system file can also have a client program.
pub fn clients() -> &'static [ClientEntry] {
    CLIENTS
}

/// The client with this name.
pub fn client(name: &str) -> Option<&'static ClientEntry> {
    CLIENTS.iter().find(|entry| entry.name == name)
}

/// The places where nodes can run.
pub fn places() -> &'static [PlaceEntry] {
    PLACES
}

/// The place with this name.
pub fn place(name: &str) -> Option<&'static PlaceEntry> {
    PLACES.iter().find(|entry| entry.name == name)
}

/// A built-in client, for the key `protocol` of a system file.
#[derive(Debug)]
pub struct ClientEntry {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The user and the database that a new installation has, if the client logs in.
    pub(crate) login: Option<(&'static str, &'static str)>,
    pub(crate) create: fn(Login) -> Box<dyn Protocol>,
    /// The client for a system that already runs, if there is one.
    pub(crate) for_running: Option<ForRunning>,
}

/// What a client needs to work beside the data of others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForRunning {
    /// Creates a client that touches only tables or keys with this prefix, and whose `clean_up` removes them all.
    pub(crate) create: fn(Login, &str) -> Box<dyn Protocol>,
    /// Looks at one node without changing anything.
    pub(crate) survey: for<'a> fn(&'a Login, Surveyed) -> BoxFuture<'a, Result<Survey, String>>,
}

impl ClientEntry {
    /// Its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// A description in one line.
    pub fn description(&self) -> &'static str {
        self.description
    }

    /// The client with its default login.
    pub fn protocol(&self) -> Box<dyn Protocol> {
        (self.create)(self.default_login().unwrap_or_default())
    }

    pub(crate) fn default_login(&self) -> Option<Login> {
        let (user, database) = self.login?;
        Some(Login { user: user.to_owned(), database: database.to_owned(), ..Login::default() })
    }
}

/// Opens a place, and writes the addresses of all nodes to the map.
type Open = for<'a> fn(Opening<'a>, &'a mut ClusterMap) -> BoxFuture<'a, Result<Box<dyn Place>, Error>>;

/// A place where nodes run, for `--network` and the key `network` of a system file.
#[derive(Debug)]
pub struct PlaceEntry {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) open: Open,
}

impl PlaceEntry {
    /// Its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// A description in one line.
    pub fn description(&self) -> &'static str {
        self.description
    }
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
