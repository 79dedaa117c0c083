//! Observes the traffic between the nodes of a system with several roles, as evidence that faults had an
//! effect.
//!
//! For example, clients don't notice when a worker behind a queue is paused, but the worker's traffic stops.
//! Links to and from the clients' host are left out, because the harness's probes use them too.

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::{CallGraph, Link, LinkTraffic, RequestTraps};
use private_net::{Excerpt, Network, Release};

use super::Cluster;
use crate::error::Error;
use crate::settings::layout::Layout;

/// A snapshot of when each link between nodes last carried traffic. It is empty if the system has only one
/// role, or if its network can't be observed.
#[derive(Default)]
pub(crate) struct Traffic {
    links: BTreeMap<Link, LinkTraffic>,
    /// The links on which the source node acts as a client of the target node.
    pub(crate) calls: Vec<Link>,
}

impl Traffic {
    pub(crate) fn new(layout: &Layout, mut links: BTreeMap<Link, LinkTraffic>) -> Traffic {
        links.retain(|link, _| !link.has_clients() && link.from != link.to);
        let calls: Vec<Link> =
            links.iter().filter(|(_, traffic)| traffic.is_call).map(|(link, _)| *link).collect();
        let roles = layout.roles.as_slice().iter().map(|role| role.nodes().clone()).collect();
        let bystanders = CallGraph::new(roles, &layout.clients, &calls).bystanders();
        // Ignore nodes that the application doesn't use. Their traffic, such as heartbeats, is no evidence
        // that a fault mattered.
        links.retain(|link, _| !bystanders.contains(&link.from));
        Traffic { links, calls }
    }

    /// Returns the links that were used within this period before the snapshot.
    pub(crate) fn used_within(&self, period: Duration) -> impl Iterator<Item = Link> {
        self.links.iter().filter(move |(_, traffic)| traffic.idle < period).map(|(link, _)| *link)
    }
}

impl Cluster {
    pub(crate) fn traffic(&self) -> Result<Traffic, Error> {
        // Return no traffic for a single role or a broken network. The latter is reported separately, and
        // makes the verdict unknown.
        if self.layout.roles.as_slice().len() == 1 || self.breakdown().is_some() {
            return Ok(Traffic::default());
        }
        let links = self
            .place
            .traffic()
            .map_err(|source| Error::Machine { what: "observing the network", source })?;
        Ok(Traffic::new(&self.layout, links))
    }

    /// Calls `work` on the network switch's traps, which intercept matching requests to trigger faults.
    /// Returns `None` if the run has no request-triggered faults.
    pub(crate) fn with_traps<T>(&self, work: impl FnOnce(&mut RequestTraps) -> T) -> Option<T> {
        self.place.private_network()?.with_traps(work)
    }

    /// Tells the environment that a request-triggered fault was injected, which may explain a later node
    /// exit.
    pub(crate) fn note_fault(&self) {
        self.place.note_fault();
    }

    /// Releases the connection that the switch has been holding since it intercepted the request with the ID
    /// `hit`.
    pub(crate) fn release(&self, hit: u64, how: Release) -> Result<(), Error> {
        let released = self.place.private_network().map_or(Ok(()), |network| network.release(hit, how));
        released.map_err(|source| Error::Machine { what: "releasing a connection", source })
    }

    pub(crate) fn take_excerpts(&self) -> BTreeMap<u64, Excerpt> {
        self.place.private_network().map_or_default(Network::take_excerpts)
    }

    pub(crate) fn reset_held_connections(&self) -> Result<(), Error> {
        let held = self.place.private_network().map_or_default(Network::held);
        held.into_iter().try_for_each(|hit| self.release(hit, Release::Reset))
    }
}
