//! The effects of faults on a simulated cluster.
//!
//! Each method mirrors what the real runner does with signals, proxies and disks, and returns the same
//! evidence. Process IDs are derived from the node's number and boot count.
//!
//! Unlike the real runner, the simulator limits disk corruption so that a quorum always survives. A node with
//! a corrupt log correctly fails to start. If a majority did, no cluster could make progress, and the run
//! would prove nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use nemesis::fault::DiskFault;
use nemesis::fault::evidence::{
    ClockReading, DiskCounts, FlippedBit, LinkCounts, Loss, Offsets, PacketCounts, ProcessExit, ProcessStart,
    ProcessState, StartupError,
};
use nemesis::{Link, LinkConditions, NodeId, Nodes, Pace, Sever, Skew, Target};
use rand::RngExt;
use wal::attachment;

use crate::cluster::bit_flips;
use crate::cluster::disk::Failing;
use crate::cluster::node::{Node, NodeState};
use crate::cluster::second_core::{Input, SecondCore as _};
use crate::cluster::{SimCluster, index_of};
use crate::system::Machine;

/// The message size, in bytes, for reporting the traffic that a partition held back. Simulated messages have
/// no real size.
const MESSAGE: u64 = 64;

/// Splits a bit offset in a file into a byte offset and a bit.
fn to_flipped_bit((file, bit): (String, u64)) -> FlippedBit {
    FlippedBit { file, byte: bit / 8, bit: u8::try_from(bit % 8).expect("a byte has eight bits") }
}

impl<M: Machine> SimCluster<M> {
    fn node(&self, id: NodeId) -> &Node<M> {
        &self.nodes[index_of(id)]
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node<M> {
        &mut self.nodes[index_of(id)]
    }

    pub(crate) fn pid(&self, id: NodeId) -> u32 {
        u32::from(id.0) * 100_000 + self.node(id).boot
    }

    fn kill_process(&mut self, id: NodeId, status: &str) -> ProcessExit {
        let (pid, node) = (self.pid(id), self.node(id));
        let killed = node.is_alive();
        let status = match &node.state {
            NodeState::Halted(_) => "exit 3",
            NodeState::FailedToStart(_) => "exit 1",
            _ => status,
        };
        if killed {
            self.end_process(index_of(id), NodeState::Down);
        }
        ProcessExit { node: id, pid, status: status.to_owned(), killed }
    }

    /// True if a fault may kill this node. The cache keeps its data in memory, so a cache node may only be
    /// killed if other nodes have copies of its data.
    fn can_end(&self, id: NodeId) -> bool {
        M::Second::can_end(&self.nodes, index_of(id))
    }

    fn offsets(&self, id: NodeId) -> Offsets {
        let clock = &self.node(id).clock;
        Offsets { wall: clock.offset, mono: clock.ahead(self.now) }
    }

    /// Changes the clocks of these nodes, and returns readings from before and after.
    fn change_clocks(
        &mut self,
        nodes: &Nodes,
        mut change: impl FnMut(&mut SimCluster<M>, NodeId),
    ) -> BTreeMap<NodeId, ClockReading> {
        let mut readings = BTreeMap::new();
        for id in nodes {
            let before = self.offsets(*id);
            let node = self.node(*id);
            let jumps = node.clock.jumps;
            let since = node.clock_use;
            let stamps = node.stamped_entries - since.0;
            let timers = node.expired_timers - since.1;
            change(self, *id);
            let after = self.offsets(*id);
            readings.insert(*id, ClockReading { before, after, jumps, stamps, timers });
        }
        readings
    }

    /// True if a quorum would remain after corrupting this node's disk.
    fn may_damage(&self, id: NodeId) -> bool {
        let damaged = |(at, node): (usize, &Node<M>)| node.damaged && at != index_of(id);
        let others = self.nodes.iter().enumerate().filter(|node| damaged(*node)).count();
        others < (self.nodes.len() - 1) / 2 && self.can_spare(index_of(id))
    }

    /// Prepares the cluster for the liveness check: disables stalls and random power cuts, makes links fast,
    /// and resumes or restarts nodes. Also repairs the event store's corrupt event files, which nodes never
    /// repair themselves.
    pub(crate) fn heal_all(&mut self) {
        self.calm();
        for index in 0..self.nodes.len() {
            self.nodes[index].disk.repair(attachment::SUFFIX);
            self.resume(index);
            self.start_process(index);
        }
    }
}

impl<M: Machine> Target for SimCluster<M> {
    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.network.partition(links, how);
        self.second.network.partition(links, how);
        if how == Sever::Cut {
            for link in links {
                self.break_connections(*link);
            }
        }
        Ok(())
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        let mut counts = BTreeMap::new();
        for link in links {
            let (arrivals, cut_counts) = self.network.heal_partition(self.now, *link);
            self.schedule_arrivals(*link, arrivals);
            let (frames, of_frames) = self.second.network.heal_partition(self.now, *link);
            self.schedule_frames(*link, frames);
            let bytes = (cut_counts.held + of_frames.held) * MESSAGE;
            let kept = LinkCounts {
                rejected: cut_counts.rejected + of_frames.rejected,
                held: u64::from(bytes > 0),
                bytes,
                ..LinkCounts::default()
            };
            counts.insert(*link, kept);
        }
        Ok(counts)
    }

    fn kill(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        let mut deaths = Vec::new();
        for id in nodes {
            if !self.can_end(*id) {
                continue;
            }
            let death = self.kill_process(*id, "signal 9");
            if death.killed {
                self.node(*id).disk.kill();
            }
            deaths.push(death);
        }
        Ok(deaths)
    }

    fn restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>> {
        for id in nodes {
            // If the node is still handing over its data after a stop request, stop it now, as a second
            // signal would.
            if std::mem::take(&mut self.node_mut(*id).is_leaving) {
                self.stop_process(index_of(*id));
            }
        }
        let started: Vec<NodeId> =
            nodes.iter().copied().filter(|id| self.start_process(index_of(*id))).collect();
        Ok(started.into_iter().map(|node| ProcessStart { node, pid: self.pid(node) }).collect())
    }

    fn stop(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        let mut deaths = Vec::new();
        for id in nodes {
            if !self.can_end(*id) {
                continue;
            }
            let pid = self.pid(*id);
            let index = index_of(*id);
            let stops = if M::Second::EXISTS && self.nodes[index].state == NodeState::Running {
                // The process exits once it has handed over all its data.
                self.nodes[index].is_leaving = true;
                self.give_second(index, Input::Leave);
                true
            } else {
                self.stop_process(index)
            };
            deaths.push(if stops {
                ProcessExit { node: *id, pid, status: "exit 0".to_owned(), killed: true }
            } else {
                self.kill_process(*id, "exit 1")
            });
        }
        Ok(deaths)
    }

    fn pause(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        for id in nodes {
            let node = self.node_mut(*id);
            if node.state == NodeState::Running {
                node.state = NodeState::Paused;
            }
        }
        self.states(nodes)
    }

    fn states(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        let state = |id: &NodeId| {
            let state = match self.node(*id).state {
                NodeState::Running => 'S',
                NodeState::Paused => ProcessState::STOPPED,
                NodeState::Down | NodeState::Halted(_) | NodeState::FailedToStart(_) | NodeState::Vacant => {
                    return None;
                }
            };
            Some(ProcessState { node: *id, pid: self.pid(*id), state })
        };
        Ok(nodes.iter().filter_map(state).collect())
    }

    fn resume(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        for id in nodes {
            SimCluster::resume(self, index_of(*id));
        }
        self.states(nodes)
    }

    fn startup_errors(&mut self, nodes: &Nodes) -> io::Result<Vec<StartupError>> {
        let said = |id: &NodeId| match &self.node(*id).state {
            NodeState::FailedToStart(words) => Some(StartupError { node: *id, words: words.clone() }),
            _ => None,
        };
        Ok(nodes.iter().filter_map(said).collect())
    }

    fn transfer(&mut self, nodes: &Nodes) -> io::Result<()> {
        for id in nodes {
            self.ask_for_transfer(*id);
        }
        Ok(())
    }

    fn successors(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, String>> {
        Ok(self.leader_transfers.end(nodes))
    }

    fn cut_power(&mut self, nodes: &Nodes) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        let (mut deaths, mut losses) = (Vec::new(), BTreeMap::new());
        for id in nodes {
            if !self.can_end(*id) {
                continue;
            }
            let death = self.kill_process(*id, "power cut");
            if death.killed {
                let lost = self.node(*id).disk.cut_power();
                self.node_mut(*id).lost_power = true;
                losses.insert(*id, Loss { bytes: lost.bytes, names: lost.names });
            }
            deaths.push(death);
        }
        Ok((deaths, losses))
    }

    fn flip_bit(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        let mut flipped_bits = BTreeMap::new();
        for id in nodes {
            if !self.may_damage(*id) || M::Second::EXISTS && self.node(*id).is_alive() {
                continue;
            }
            let node = self.node(*id);
            if let Some(flipped_bit) = node.disk.flip_bit(bit_flips::is_protected(&node.disk, node.damaged)) {
                // A `damaged` node is allowed to fail on startup. Don't set the flag for one of the event
                // store's event files, because the node must start even if such a file is corrupt.
                self.node_mut(*id).damaged |= !flipped_bit.0.ends_with(attachment::SUFFIX);
                flipped_bits.insert(*id, to_flipped_bit(flipped_bit));
            }
        }
        Ok(flipped_bits)
    }

    fn flipped_bits_read(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        let mut read = BTreeMap::new();
        for id in nodes {
            if let Some(flipped_bit) = self.node(*id).disk.flipped_bits_read() {
                read.insert(*id, to_flipped_bit(flipped_bit));
            }
        }
        Ok(read)
    }

    fn wipe(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, Loss>> {
        let mut losses = BTreeMap::new();
        for id in nodes {
            let image = self.node(*id).disk.image();
            let bytes = image.values().map(|file| file.len() as u64).sum();
            losses.insert(*id, Loss { bytes, names: image.len() as u64 });
            self.node(*id).disk.wipe();
            self.lost_disk(index_of(*id));
        }
        Ok(losses)
    }

    fn degrade(&mut self, links: &BTreeSet<Link>, conditions: LinkConditions) -> io::Result<()> {
        for link in links {
            self.network.set_conditions(*link, Some(conditions));
            self.second.network.set_conditions(*link, Some(conditions));
        }
        Ok(())
    }

    fn restore_links(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        let mut counts = BTreeMap::new();
        for link in links {
            let packets = self.network.set_conditions(*link, None);
            let of_frames = self.second.network.set_conditions(*link, None);
            let both = PacketCounts {
                lost: packets.lost + of_frames.lost,
                duplicated: packets.repeated,
                delayed: packets.delayed + of_frames.delayed,
                overtaken: packets.overtaken,
            };
            counts.insert(*link, both);
        }
        Ok(counts)
    }

    fn skew(&mut self, nodes: &Nodes, skew: Skew) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        for id in nodes {
            let node = self.node_mut(*id);
            node.clock_use = (node.stamped_entries, node.expired_timers);
        }
        Ok(self.change_clocks(nodes, |cluster, id| match skew {
            Skew::Jump { by } => cluster.node_mut(id).clock.jump(by.0),
            Skew::Drift { percent } => cluster.drift(index_of(id), percent),
            Skew::Strobe { by, every } => cluster.strobe(index_of(id), by.0, every.0),
        }))
    }

    fn reset_clock(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        Ok(self.change_clocks(nodes, |cluster, id| {
            let usual = cluster.node(id).clock.usual_drift;
            cluster.drift(index_of(id), usual);
            cluster.end_strobe(index_of(id));
            cluster.node_mut(id).clock.reset();
        }))
    }

    fn fail_disk(&mut self, nodes: &Nodes, disk_fault: DiskFault) -> io::Result<()> {
        for id in nodes {
            // Directory operations are rare, so aim only one in three sync failures at the directory, and the
            // rest at files.
            let directory = disk_fault == DiskFault::FailedSync && self.misc_rng.random_ratio(1, 3);
            let failing = if directory { Failing::Directory } else { Failing::File };
            let ends = matches!(disk_fault, DiskFault::Full | DiskFault::FailedSync);
            let is_spared = ends && !self.can_end(*id);
            let node = self.node_mut(*id);
            node.disk_counts = (node.disk.slowed(), node.disk.rejected());
            if is_spared {
                continue;
            }
            node.has_disk_fault |= ends;
            match disk_fault {
                DiskFault::Slow(Pace::Sync(span)) => node.disk.slow(Some(span.duration())),
                DiskFault::Slow(Pace::Stuck) => node.disk.stick(),
                DiskFault::Full => node.disk.fill(true),
                DiskFault::FailedSync => node.disk.fail_next(Some(failing)),
            }
        }
        Ok(())
    }

    fn restore_disk(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        let mut counts = BTreeMap::new();
        for id in nodes {
            let now = self.now;
            let node = self.node_mut(*id);
            node.has_disk_fault &= !matches!(disk_fault, DiskFault::Full | DiskFault::FailedSync);
            match disk_fault {
                DiskFault::Slow(Pace::Sync(_)) => node.disk.slow(None),
                DiskFault::Slow(Pace::Stuck) => {
                    let done = node.disk.release(now);
                    self.schedule_disk(index_of(*id), done);
                }
                DiskFault::Full => node.disk.fill(false),
                DiskFault::FailedSync => node.disk.fail_next(None),
            }
            let node = self.node(*id);
            let slowed = node.disk.slowed() - node.disk_counts.0;
            let rejected = node.disk.rejected() - node.disk_counts.1;
            let disk_counts = match disk_fault {
                DiskFault::Slow(_) => DiskCounts { slowed, ..DiskCounts::default() },
                DiskFault::Full | DiskFault::FailedSync => {
                    DiskCounts { errors: rejected, ..DiskCounts::default() }
                }
            };
            counts.insert(*id, disk_counts);
        }
        Ok(counts)
    }
}
