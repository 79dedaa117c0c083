//! Watches for delayed effects of disk faults after they have been healed.
//!
//! A server may open its port first, and read its files a second later. Only then does it detect a flipped
//! bit and exit. The harness then does what an operator would do: it restores the bit and restarts the node,
//! so that the run can go on. It also corrects the report of the fault, which had no visible effect when it
//! was healed.

use std::time::Duration;

use nemesis::{Evidence, Fault, Met, Nodes, Time, effect_of};
use report::InjectedFault;

use crate::cluster::Cluster;
use crate::error::Error;

/// The interval between two checks of the affected nodes.
pub(super) const POLL: Duration = Duration::from_millis(100);

/// The healed disk faults that may still have an effect.
#[derive(Default)]
pub(super) struct Aftermath {
    /// The nodes to restart if they exit. Each fault allows only one restart per node, to avoid an endless
    /// crash loop.
    restartable: Nodes,
    flips: Vec<Flip>,
}

/// A `bit-flip` fault, with the evidence so far.
struct Flip {
    /// When the fault began, which identifies its `InjectedFault`.
    began: Time,
    /// The nodes that may still detect this flip. A node is removed when it exits or gets a newer flip.
    nodes: Nodes,
    injected: Evidence,
    healed: Evidence,
}

impl Aftermath {
    /// Starts watching for delayed effects of a fault that was just healed. Only full disks, failed syncs and
    /// bit flips are watched.
    pub(super) fn add(&mut self, fault: &Fault, began: Time, injected: Evidence, healed: Evidence) {
        match fault {
            Fault::FullDisk { nodes } | Fault::FailedSync { nodes } => self.restartable.extend(nodes),
            Fault::BitFlip { nodes } => {
                for earlier in &mut self.flips {
                    earlier.nodes.retain(|node| !nodes.contains(node));
                }
                // Skip the nodes that detected the flip immediately, because the heal has already repaired
                // them.
                let detected: Nodes =
                    healed.startup_errors.iter().map(|startup_error| startup_error.node).collect();
                let nodes = nodes - &detected;
                self.restartable.extend(&nodes);
                self.flips.push(Flip { began, nodes, injected, healed });
            }
            _ => {}
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.restartable.is_empty()
    }

    /// Updates the effects of the bit flips in `faults`, and restarts the nodes that have exited because of
    /// their disks. Nodes in `faulty` have an active fault, and are left alone. Returns the restarted nodes.
    /// This call blocks.
    pub(super) fn follow(
        &mut self,
        cluster: &mut Cluster,
        faulty: &Nodes,
        faults: &mut [InjectedFault],
    ) -> Result<Nodes, Error> {
        if self.is_empty() {
            return Ok(Nodes::new());
        }
        // Check for exits before checking which flips were read. In the other order, a node could read its
        // flip and exit between the two checks.
        let exits = cluster.exits_caused_by_disks(&(&self.restartable - faulty));
        let exited: Nodes = exits.iter().map(|exit| exit.node).collect();

        self.flips.retain(|flip| !flip.nodes.is_empty());
        for flip in &mut self.flips {
            let read = cluster.flips_that_were_read(&(&flip.nodes - faulty));
            let detections = exits.iter().filter(|exit| read.contains_key(&exit.node));
            flip.healed.startup_errors.extend(detections.cloned());
            flip.healed.flipped_bits.extend(read);
            flip.nodes.retain(|node| !exited.contains(node));
            if let Some(injected) = faults.iter_mut().rfind(|injected| injected.began == flip.began) {
                injected.effect =
                    Some(effect_of(&injected.fault, &flip.injected, &flip.healed, Met::default()));
            }
        }

        self.restartable.retain(|node| !exited.contains(node));
        cluster.repair(&exited).map_err(restart_error)?;
        Ok(exited)
    }
}

pub(super) fn restart_error(source: std::io::Error) -> Error {
    Error::Machine { what: "restarting nodes after faults of their disks", source }
}
