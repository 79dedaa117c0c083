//! Power failures: holds syncs, kills the nodes, loses unsynced data, and keeps a record of what was lost.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, fs, io, thread};

use faulty_disk::Disk;
use faulty_disk::model::{LostData, Outcome, Pattern};
use itertools::Itertools as _;
use nemesis::{Loss, NodeId, Nodes, ProcessExit, Target as _};
use rand::seq::IndexedRandom as _;

use super::mounted::MAX_LISTED;
use super::recovery::Recovery;
use crate::cluster::Cluster;
use crate::folder::AFTER_POWER;

/// How long nodes run on while no sync ends. A node that answers before its sync has ended does so now. A cut at a
/// random time almost never finds anything unsynced.
const HOLD: Duration = Duration::from_millis(200);

/// The first power failure of a node loses everything; later ones draw from these patterns, by their weights.
const PATTERNS: [(Pattern, u32); 4] =
    [(Pattern::Everything, 2), (Pattern::Nothing, 1), (Pattern::Suffixes, 3), (Pattern::Mix, 4)];

/// The states after the first power failure of a node and after this many of its last ones are kept.
const LAST_STATES_KEPT: u32 = 2;

/// The data that one node has lost in one power failure.
#[derive(Clone, Debug)]
pub(crate) struct PowerLoss {
    pub(crate) at: Instant,
    pub(crate) node: NodeId,
    /// Counts the power failures of this node, from 1.
    pub(crate) number: u32,
    /// The greatest losses, such as `bytes 0 to 1113 of nodes.conf`.
    pub(crate) lost: String,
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
        let holds = self.mounted.guards(nodes, Disk::hold_syncs);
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
        let mut rng = self.mounted.rng.clone();
        let own = self.mounted.of(node)?;
        own.power_failures += 1;
        own.recovery = Some(Recovery::default());
        let number = own.power_failures;
        let drawn =
            PATTERNS.choose_weighted(&mut rng, |(_, weight)| *weight).expect("the weights are positive");
        if number == 1 {
            own.spared_files = own.disk.spared_startup_files();
        }
        let outcome = own.disk.cut_power(if number == 1 { Pattern::Everything } else { drawn.0 }, &mut rng);
        own.damaged_files = greatest_first(&outcome).map(|lost| lost.path.clone()).collect();
        self.mounted.rng = rng;

        let folder = self.member(node)?.endpoints.folder.join(AFTER_POWER);
        keep_state(&folder, number, &outcome)?;
        let losses = in_words(&outcome);
        if !losses.is_empty() {
            let more = losses.len().saturating_sub(MAX_LISTED);
            let more = if more == 0 { String::new() } else { format!("; {more} more") };
            let listed = losses.iter().take(MAX_LISTED).join("; ");
            self.mounted.losses.push(PowerLoss { at: Instant::now(), node, number, lost: listed + &more });
        }
        let bytes = outcome.lost_data.iter().map(LostData::bytes).sum();
        Ok(Loss { bytes, names: outcome.lost_names.len() as u64 })
    }
}

fn greatest_first(outcome: &Outcome) -> impl Iterator<Item = &LostData> {
    outcome.lost_data.iter().sorted_by_key(|lost| std::cmp::Reverse(lost.bytes()))
}

/// Each loss, with the greatest loss of data first.
fn in_words(outcome: &Outcome) -> Vec<String> {
    let names = outcome.lost_names.iter().map(|change| format!("`{change}`"));
    greatest_first(outcome).map(ToString::to_string).chain(names).collect()
}

/// Writes the files that a power failure has left, and the list of its losses.
fn keep_state(folder: &Path, number: u32, outcome: &Outcome) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let mut list = String::new();
    for loss in in_words(outcome) {
        let _ = writeln!(list, "lost {loss}");
    }
    fs::write(folder.join(format!("{number}.txt")), list)?;

    let outdated = number.saturating_sub(LAST_STATES_KEPT);
    if outdated > 1 {
        fs::remove_dir_all(folder.join(outdated.to_string()))?;
    }
    outcome.image.save(&folder.join(number.to_string()))
}
