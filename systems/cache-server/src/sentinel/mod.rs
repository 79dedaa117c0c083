//! The discovery protocol of Redis Sentinel, with which clients find the primary of an unsharded cluster.
//!
//! A real Sentinel also monitors the servers and performs failovers. Here the cluster does that itself, so a
//! node only reports its copy of the map, and publishes [`events`] when the nodes change.
//!
//! That copy can be outdated. This is safe, because replication doesn't depend on where clients connect. But
//! a node that is cut off must not keep clients away from the new primary. It reports the primary as down,
//! which makes most clients ask the next node. Lettuce and node-redis only do that if they can't connect, so
//! the node also closes new connections.
//!
//! Commands that configure Sentinel or force a failover are not supported.

mod commands;
mod events;
mod view;

use std::time::Duration;

use mio::net::TcpStream;
use nix::libc::linger;
use nix::sys::socket::{setsockopt, sockopt};
use node::tls::Stream;

use self::events::Announced;
pub(crate) use self::view::{is_primary_up, url};
use crate::engine::Engine;
use crate::pubsub::{Kind, Publication};
use crate::server::Server;

/// How long the primary must be down before this node publishes that and closes new connections. A normal
/// failover ends sooner. Clients that were told to look up the primary too early would back off, and so
/// reconnect later.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The state of this node's Sentinel port.
#[derive(Debug, Default)]
pub(crate) struct Sentinel {
    /// The name under which clients look up the primary. It is empty if the node has no Sentinel port.
    pub(crate) name: String,
    /// The time at which the primary was first seen to be down, unless it is up.
    down_since: Option<Duration>,
    announced: Announced,
}

impl Sentinel {
    /// True if the port accepts connections, because this node can name the primary or soon will.
    pub(crate) fn is_open(&self) -> bool {
        self.announced.is_primary_up()
    }
}

/// Resets a new connection, so that the client treats this Sentinel as down and asks the next.
pub(crate) fn reject(stream: Stream<TcpStream>) {
    // If this fails, the connection is closed without a reset.
    let _ = setsockopt(stream.socket(), sockopt::Linger, &linger { l_onoff: 1, l_linger: 0 });
    drop(stream);
}

impl Server {
    /// Publishes the changes to the nodes since the previous call on the Sentinel port.
    pub(crate) fn update_sentinel(&mut self) {
        let Engine::Cluster(cluster) = &self.engine else { return };
        let Sentinel { name, down_since, announced } = &mut self.sentinel;
        if name.is_empty() {
            return;
        }
        let now = cluster.now();
        *down_since = if is_primary_up(cluster) { None } else { down_since.or(Some(now)) };

        let mut events = Vec::new();
        if let Some(primary) = view::primary(cluster) {
            events.extend(announced.switch_to(name, &view::address(cluster, primary)));
        }
        match *down_since {
            None => events.extend(announced.set_up(name, view::instances(cluster))),
            Some(since) if now.saturating_sub(since) > GRACE_PERIOD => {
                events.extend(announced.set_down(name));
            }
            Some(_) => {}
        }
        for (channel, message) in events {
            self.deliver(
                &Publication { kind: Kind::Event, channel: channel.into(), message: message.into() },
                None,
            );
        }
    }
}
