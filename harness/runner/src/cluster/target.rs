//! Implements [`Target`], through which the nemesis injects faults into a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use faulty_disk::Disk;
use nemesis::{
    ClockReading, ConnectionCounts, DiskCounts, DiskFault, FlippedBit, Joining, Link, LinkConditions,
    LinkCounts, Loss, NodeId, Nodes, PacketCounts, ProcessExit, ProcessStart, ProcessState, Removal, Sever,
    Skew, StartupError, Target,
};
use nemesis_net::process::{Ending, describe};

use super::places::NodeProcess;
use super::{Cluster, POLL, STOP};

impl Cluster {
    /// Freezes these nodes before a kill or a pause, so that none keeps working while the fault is applied to
    /// the others.
    fn halt(&mut self, nodes: &Nodes) -> io::Result<()> {
        for node in nodes {
            if let Some(process) = &mut self.member(*node)?.process {
                process.halt()?;
            }
        }
        Ok(())
    }
}

/// These calls block, so they must not come from a thread of the async runtime.
impl Target for Cluster {
    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.cut_from_clients.extend(links.iter().filter(|link| link.has_clients()));
        self.place.partition(links, how)
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.cut_from_clients.retain(|link| !links.contains(link));
        self.restore_in_order(links)
    }

    fn degrade(&mut self, links: &BTreeSet<Link>, conditions: LinkConditions) -> io::Result<()> {
        self.place.disturb(links, &conditions)
    }

    fn restore_links(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        self.place.packets(links)
    }

    fn disturbed(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        self.place.calm(links)
    }

    fn kill(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        self.halt(nodes)?;
        let mut killing = Vec::new();
        for node in nodes {
            if let Some(mut process) = self.take(*node)? {
                let may_wait_for_disk = self.mounted.get(*node).is_some();
                let earlier =
                    if may_wait_for_disk { process.strike_immediately()? } else { process.strike()? };
                killing.push((*node, process, earlier));
            }
        }
        let _abandoned = self.mounted.guards(nodes, Disk::abandon_syncs);
        let mut deaths = Vec::new();
        for (node, mut process, earlier) in killing {
            let ending = process.wait(earlier)?;
            let pid = process.pid();
            let status = describe(ending.status);
            let killed = ending.killed();
            if !killed {
                self.note_exit(node, ending.status);
            }
            if let Some(bytes) = self.member(node)?.endpoints.unsynced() {
                *self.lost.entry(node).or_default() += bytes;
            }
            deaths.push(ProcessExit { node, pid, status, killed });
        }
        Ok(deaths)
    }

    fn stop(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessExit>> {
        let _passes = self.mounted.guards(nodes, Disk::pass_syncs);
        let mut asked = Vec::new();
        for node in nodes {
            asked.extend(self.take(*node)?.map(|process| (*node, process)));
        }
        let endings: Vec<io::Result<Ending>> = std::thread::scope(|scope| {
            let layout = &self.layout;
            let stop = |(node, process): &mut (NodeId, Box<dyn NodeProcess>)| {
                process.stop_with(layout.stop_signal(*node), STOP)
            };
            let threads: Vec<_> = asked.iter_mut().map(|asked| scope.spawn(move || stop(asked))).collect();
            threads.into_iter().map(|thread| thread.join().expect("stopping does not panic")).collect()
        });
        let mut deaths = Vec::new();
        for ((node, process), ending) in asked.into_iter().zip(endings) {
            let ending = ending?;
            let pid = process.pid();
            let status = describe(ending.status);
            let killed = ending.stopped();
            self.upgrade(node);
            if ending.earlier {
                self.note_exit(node, ending.status);
            }
            deaths.push(ProcessExit { node, pid, status, killed });
        }
        Ok(deaths)
    }

    fn restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>> {
        let births = self.begin_restart(nodes)?;
        let mut starting = nodes.clone();
        while !starting.is_empty() {
            std::thread::sleep(POLL);
            self.retain_starting(&mut starting);
        }
        Ok(births)
    }

    fn startup_errors(&mut self, nodes: &Nodes) -> io::Result<Vec<StartupError>> {
        Ok(self.failed_starts(nodes))
    }

    fn cut_power(&mut self, nodes: &Nodes) -> io::Result<(Vec<ProcessExit>, BTreeMap<NodeId, Loss>)> {
        self.fail_power(nodes)
    }

    fn flip_bit(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        Ok(self.mounted.flip_bits(nodes))
    }

    fn flipped_bits_read(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, FlippedBit>> {
        self.end_bit_flips(nodes)
    }

    fn remove(&mut self, node: NodeId) -> io::Result<(Removal, Vec<ProcessExit>)> {
        let system = Arc::clone(&self.system);
        let members = system.protocol().membership().ok_or(io::ErrorKind::Unsupported)?;
        self.remove_member(members, node)
    }

    fn join(&mut self, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        let system = Arc::clone(&self.system);
        let members = system.protocol().membership().ok_or(io::ErrorKind::Unsupported)?;
        members.join(self, node)
    }

    fn pause(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.halt(nodes)?;
        // Send the stop signal before unblocking syncs, so that a node that is blocked in a disk call stops
        // as soon as the call returns.
        for (node, member) in self.members.iter_mut().filter(|(node, _)| nodes.contains(node)) {
            if let Some(process) = member.process.as_mut().filter(|_| self.mounted.get(*node).is_some()) {
                process.suspend()?;
            }
        }
        let _passes = self.mounted.guards(nodes, Disk::pass_syncs);
        for node in nodes {
            if let Some(process) = &mut self.member(*node)?.process {
                process.pause()?;
            }
        }
        self.ask(nodes, |process| process.await_standstill())
    }

    fn states(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.ask(nodes, |process| process.state())
    }

    fn resume(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessState>> {
        self.ask(nodes, |process| process.resume())
    }

    fn fail_disk(&mut self, nodes: &Nodes, disk_fault: DiskFault) -> io::Result<()> {
        self.begin_disk_fault(nodes, disk_fault)
    }

    fn restore_disk(
        &mut self,
        nodes: &Nodes,
        disk_fault: DiskFault,
    ) -> io::Result<BTreeMap<NodeId, DiskCounts>> {
        self.end_disk_fault(nodes, disk_fault)
    }

    fn skew(&mut self, nodes: &Nodes, skew: Skew) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        let directories = self.fault_directories(nodes)?;
        self.clocks.skew(&directories, skew)
    }

    fn reset_clock(&mut self, nodes: &Nodes) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        let directories = self.fault_directories(nodes)?;
        self.clocks.reset(&directories)
    }
}
