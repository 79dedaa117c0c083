//! Injects power failures: blocks syncs, kills the nodes, discards unsynced data, and records what was lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use itertools::Itertools as _;
use nemesis::{Loss, NodeId, Nodes, ProcessExit, Target as _};

use super::damage::Damage;
use super::mounted::MAX_LISTED;
use super::recovery::Recovery;
use crate::cluster::Cluster;
use crate::directory::AFTER_POWER;

/// How long syncs are blocked before the power is cut. This exposes a node that acknowledges writes before
/// they are synced. Without it, a power failure would rarely find unsynced data.
const HOLD: Duration = Duration::from_millis(200);

/// The data that one node has lost in one power failure.
#[derive(Clone, Debug)]
pub(crate) struct PowerLoss {
    pub(crate) at: Instant,
    pub(crate) node: NodeId,
    /// The sequence number of this power failure on this node, starting at 1.
    pub(crate) number: u32,
    /// The greatest losses, such as "bytes 0 to 1113 of `nodes.conf`".
    pub(crate) lost: String,
    /// True if a change to a directory was lost, such as a rename.
    pub(crate) has_lost_directory_change: bool,
}

impl PowerLoss {
    /// Returns the path of the file that lists all losses, relative to the run directory.
    pub(crate) fn record(&self) -> String {
        format!("nodes/{}/{AFTER_POWER}/{}.txt", self.node, self.number)
    }
}

impl fmt::Display for PowerLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PowerLoss { node, number, lost, .. } = self;
        write!(f, "power failure {number} of {node} lost {lost} ({})", self.record())
    }
}

impl Cluster {
    pub(in crate::cluster) fn fail_power(
        &mut self,
        nodes: &Nodes,
    ) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        let disks = nodes.iter().filter_map(|node| self.mounted.get(*node));
        let holds = disks.map(|own| own.disk.hold_syncs()).collect_vec();
        thread::sleep(HOLD);
        let exits = self.kill(nodes)?;
        drop(holds);

        let mut losses = BTreeMap::new();
        for exit in exits.iter().filter(|exit| exit.killed) {
            losses.insert(exit.node, self.lose_unsynced_data(exit.node)?);
        }
        Ok((exits, losses))
    }

    fn lose_unsynced_data(&mut self, node: NodeId) -> io::Result<Loss> {
        let record = self.member(node)?.endpoints.directory.join(AFTER_POWER);
        let mut rng = self.mounted.rng.clone();
        let own = self.mounted.of(node)?;
        own.power_failures += 1;
        own.recovery = Some(Recovery::default());
        let number = own.power_failures;
        if number == 1 {
            own.syncs_before_power_failure = Some(own.disk.counts().syncs.saturating_sub(own.startup_syncs));
            own.spared_files = own.disk.spared_startup_files();
        }
        let Damage { files, losses, bytes, names } = own.disk.cut_power(number, &mut rng, &record)?;
        own.damaged_files = files;
        self.mounted.rng = rng;

        if !losses.is_empty() {
            let more = losses.len().saturating_sub(MAX_LISTED);
            let more = if more == 0 { String::new() } else { format!("; {more} more") };
            let listed = losses.iter().take(MAX_LISTED).join("; ");
            self.mounted.losses.push(PowerLoss {
                at: Instant::now(),
                node,
                number,
                lost: listed + &more,
                has_lost_directory_change: names > 0,
            });
        }
        Ok(Loss { bytes, names })
    }
}
