//! The discovery protocol of Redis Sentinel, with which clients find the primary of an unsharded cluster.
//!
//! A real Sentinel also monitors the servers and performs failovers. Here the cluster does that itself, so a
//! node only reports its copy of the map, and publishes `+switch-master` when the primary changes.
//!
//! That copy can be outdated. This is safe, because replication doesn't depend on where clients connect. But
//! clients keep asking the first Sentinel that gives them an address, so a node that is cut off could keep
//! them away from the new primary. Such a node therefore reports the primary as down, and clients ask the
//! next node.
//!
//! Commands that configure Sentinel or force a failover are not supported.

mod commands;
mod view;

pub(crate) use self::view::{is_primary_up, url};
use crate::engine::Engine;
use crate::pubsub::{Kind, Publication};
use crate::server::Server;
use crate::topology::host_and_port;

/// The state of this node's Sentinel port.
#[derive(Debug, Default)]
pub(crate) struct Sentinel {
    /// The name under which clients look up the primary.
    pub(crate) name: String,
    /// The primary's address in the last `+switch-master` event, as `host port`.
    announced: Option<String>,
}

impl Server {
    /// Publishes `+switch-master` if the primary's address has changed.
    pub(crate) fn announce_primary(&mut self) {
        let Engine::Cluster(cluster) = &self.engine else { return };
        let Some(primary) = view::primary(cluster) else { return };
        let (host, port) = host_and_port(cluster.node.map(), primary);
        let new = format!("{host} {port}");
        let old = self.sentinel.announced.replace(new.clone());
        if old.as_ref() == Some(&new) {
            return;
        }
        // The first primary is announced too, because a client that subscribed while this node was starting
        // got no address from it.
        let message = format!("{} {} {new}", self.sentinel.name, old.as_ref().unwrap_or(&new));
        let event =
            Publication { kind: Kind::Event, channel: "+switch-master".into(), message: message.into() };
        self.deliver(&event, None);
    }
}
