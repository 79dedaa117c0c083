//! The nodes of a run: starts, kills, pauses, disconnects and stops them.
//!
//! Faults act on a [`Cluster`]. All of its processes are killed when it is dropped or the harness exits.

pub(crate) mod addresses;
pub(crate) mod claims;
pub(crate) mod cleanup;
pub(crate) mod clocks;
pub(crate) mod custom_faults;
mod deadline;
pub(crate) mod disks;
pub(crate) mod failures;
pub(crate) mod foreign_data;
mod heal_order;
pub(crate) mod interface;
pub(crate) mod leaders;
pub(crate) mod membership;
pub(crate) mod node_slots;
mod one_cluster;
pub(crate) mod outside;
pub(crate) mod places;
pub(crate) mod plan;
pub mod probe;
pub(crate) mod programs;
mod restarts;
pub(crate) mod start;
pub(crate) mod status_commands;
mod stored;
mod supervision;
mod target;
pub(crate) mod traffic;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use faulty_disk::Disk;
use itertools::Itertools as _;
use nemesis::{Link, NodeId, Nodes, ProcessExit, ProcessState};
use nemesis_net::process::describe;
use nemesis_net::{Launch, LaunchError};
use tokio::runtime::Handle;

use crate::capture::{Capture, Transcript};
use crate::cluster::addresses::Endpoints;
use crate::cluster::cleanup::Cleanup;
use crate::cluster::clocks::foreign_clock::ForeignClock;
use crate::cluster::clocks::{Clocks, Directories};
use crate::cluster::custom_faults::CustomFault;
use crate::cluster::deadline::Deadline;
use crate::cluster::disks::cooperative::Disks;
use crate::cluster::disks::mounted::{MountedDisks, NodeDisk};
use crate::cluster::failures::{Incarnation, NodeFailure};
use crate::cluster::foreign_data::ForeignData;
use crate::cluster::interface::client_entry::IdentityCheck;
use crate::cluster::interface::invariant::Invariant;
use crate::cluster::interface::system::System;
use crate::cluster::node_slots::NodeSlots;
use crate::cluster::places::{NodeProcess, Obstacle, Place};
use crate::cluster::probe::Probes;
use crate::cluster::programs::Programs;
use crate::cluster::upgrade::Upgrade;
use crate::logs::quotes::{LastWords, excerpt};
use crate::settings::layout::Layout;

/// How long a heal waits for a restarted node to respond.
const RESTART: Duration = Duration::from_secs(10);
/// How long a node may take to shut down, at the end of a run or for the fault `restart`.
const STOP: Duration = Duration::from_secs(5);
/// The polling interval while waiting for nodes.
const POLL: Duration = Duration::from_millis(20);

/// The running nodes of the system under test, with the network, disks and clocks that faults act on.
pub struct Cluster {
    pub(crate) system: Arc<dyn System>,
    /// The cluster's roles and nodes, with the run's timeouts.
    pub(crate) layout: Layout,
    /// The system file's `agree` command, which checks that the nodes hold the same data.
    agree: Option<Launch>,
    version: Option<Launch>,
    programs: Programs,
    /// The system file's invariants, until the run takes ownership of them.
    pub(crate) invariants: Vec<Invariant>,
    /// The maintenance commands, by node and name.
    maintenance: BTreeMap<(NodeId, String), Launch>,
    custom_faults: BTreeMap<String, CustomFault>,
    /// Records active custom faults, if they could outlive the nodes.
    cleanup: Option<Cleanup>,
    /// The tables or keys that clients create in an external cluster.
    foreign_data: Option<ForeignData>,
    identity_check: Option<IdentityCheck>,
    pub(crate) runtime: Handle,
    /// The nodes' faulty disks. Declared before `members` so that they are dropped first, because a process
    /// that is blocked on its disk can't exit.
    pub(crate) mounted: MountedDisks,
    members: BTreeMap<NodeId, Member>,
    place: Box<dyn Place>,
    /// The client links that are currently cut. Probes use the same links.
    cut_from_clients: BTreeSet<Link>,
    /// Notes for the report about the startup, the network and the disks. The list is complete once the
    /// cluster has stopped.
    pub(crate) closing_notes: Vec<String>,
    probes: Probes,
    /// The nodes that had exited unexpectedly before a fault killed, stopped or restarted them.
    unexpected_exits: Vec<NodeFailure>,
    /// The node slots whose member was removed or replaced.
    pub(crate) slots: NodeSlots,
    disks: Disks,
    /// The number of unsynced bytes that each node has lost in kills. Only tracked for nodes with
    /// `--disk lossy`.
    lost: BTreeMap<NodeId, u64>,
    clocks: Clocks,
    upgrade: Upgrade,
}

/// A node's launch command, addresses and process ID.
pub struct Started<'a> {
    /// The node's ID.
    pub(crate) node: NodeId,
    /// The command that started the node.
    pub(crate) launch: &'a Launch,
    /// The node's addresses.
    pub(crate) endpoints: &'a Endpoints,
    /// The node's process ID, or `None` while a fault keeps the node down.
    pub pid: Option<u32>,
}

struct Member {
    launch: Launch,
    /// The command that starts this node as a new cluster member, after the previous member was removed.
    joining: Launch,
    /// The URL at which peers reach this member.
    url: String,
    endpoints: Endpoints,
    /// Injects clock faults, if the system can't simulate them itself.
    clock: Option<ForeignClock>,
    is_supervised: bool,
    /// The node's process. `None` before the first start, and while a fault keeps the node down.
    process: Option<Box<dyn NodeProcess>>,
    incarnation: Incarnation,
    /// The node's standard error and standard output. All of its processes append to them.
    output: [Arc<Transcript>; 2],
}

impl Member {
    /// The output most likely to explain an exit: stderr, unless the program wrote only to stdout.
    fn log(&self) -> &Transcript {
        let [stderr, stdout] = &self.output;
        if stdout.catch_up() > 0 && stderr.catch_up() == 0 { stdout } else { stderr }
    }

    /// Starts the member's process and returns its PID.
    fn start(
        &mut self,
        node: NodeId,
        place: &dyn Place,
        disks: &mut MountedDisks,
        capture: &Capture,
    ) -> Result<u32, LaunchError> {
        // Drop the old handle first. Dropping it later would disable the restarted container's restart policy
        // and health checks.
        self.process = None;
        self.incarnation = Incarnation::begin(&self.output);
        let mut launch = self.launch.clone();
        if self.is_supervised {
            launch = supervision::supervised(launch, &self.endpoints);
        }
        if let Some(clock) = &self.clock {
            launch = clock.launch(launch);
        }
        let launch = disks.launch(node, launch);
        let process = capture.start(launch, |launch| place.start_node(node, launch))?;
        let pid = self.process.insert(process).pid();
        // Tell the network which node has this PID right away, because the process may connect to a proxy
        // immediately.
        place.announce(node, pid);
        Ok(pid)
    }
}

impl Cluster {
    /// Waits up to `time_limit` for all running nodes to serve clients, and returns the nodes that aren't
    /// serving. Time spent waiting for a container's scheduled health check doesn't count.
    pub async fn await_health(&mut self, time_limit: Duration) -> Vec<NodeId> {
        self.place.refresh_health();
        let mut deadline = Deadline::new(time_limit, Instant::now());
        loop {
            let missing = self.probes.missing().await;
            let ended = self.ended();
            if missing.iter().all(|node| ended.iter().any(|(other, _)| other == node))
                || deadline.has_expired(&self.place.health_waits(), Instant::now())
            {
                return missing;
            }
            tokio::time::sleep(self.poll_interval(&self.layout.roles.nodes(), POLL)).await;
        }
    }

    /// Describes the last health check of a node's container, if it has failed.
    pub(crate) fn health_error(&self, node: NodeId) -> Option<String> {
        self.place.health_error(node)
    }

    /// The interval for probing these nodes: `preferred`, unless their environment requires a longer one.
    pub(crate) fn poll_interval(&self, nodes: &Nodes, preferred: Duration) -> Duration {
        nodes.iter().map(|node| self.place.min_poll_interval(*node)).fold(preferred, Duration::max)
    }

    /// True if a node loses its data when it exits, because the system keeps data only in memory.
    pub(crate) fn loses_data(&self) -> bool {
        self.layout.loses_data
    }

    /// If the system keeps its data only in memory and several nodes went down together, returns a message
    /// that explains why data loss is allowed.
    pub(crate) fn exemption(&self, ended: &Nodes) -> Option<String> {
        in_memory_exemption(&self.system.spec().name, ended).filter(|_| self.loses_data())
    }

    /// Describes every unexpected node exit, even if the node was restarted when a fault was healed.
    pub fn unexpected_exits(&mut self) -> Vec<String> {
        self.exit_failures().into_iter().map(|failure| failure.finding.sentence).collect()
    }

    /// Returns the cluster problems that make a run inconclusive even without violations, such as a member
    /// that couldn't join.
    pub(crate) fn doubts(&self) -> Vec<String> {
        let doubts = self.slots.doubts().iter().cloned().chain(self.breakdown());
        doubts.chain(self.mounted.overflows()).chain(self.missed_upgrades()).collect()
    }

    /// The reason, if any, why network faults can no longer be injected.
    pub(crate) fn breakdown(&self) -> Option<String> {
        self.place.breakdown()
    }

    /// Returns a problem with the harness or the environment that may explain the nodes' behavior.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        self.mounted.failure().map(Obstacle::Failure).or_else(|| self.place.obstacle())
    }

    /// Returns report notes about real-world failures that this environment can't test, such as a container
    /// changing its address.
    pub(crate) fn limits(&self) -> Vec<String> {
        self.place.limits()
    }

    /// Returns the entry in `run.json` for the container of a node.
    pub(crate) fn container_of(&self, node: NodeId) -> Option<serde_json::Value> {
        self.place.record(node)
    }

    /// Adds a comment to the packet capture, if there is one.
    pub(crate) fn comment(&self, line: &str) {
        self.place.comment(line);
    }

    /// Describes how much unsynced data was lost in kills. Returns `None` if no node with a lossy disk was
    /// killed.
    pub(crate) fn losses(&self) -> Option<String> {
        if self.lost.is_empty() {
            return None;
        }
        let each = self.lost.iter().map(|(node, bytes)| format!("{bytes} on {node}"));
        Some(format!("unsynced bytes lost in kills, at most: {}", each.format(", ")))
    }

    /// True if a fault explains why the node's process exited with this status.
    fn may_end(&self, node: NodeId, status: ExitStatus) -> bool {
        let has_sick_disk = self.mounted.get(node).is_some_and(NodeDisk::explains_exit);
        self.slots.is_doubtful(node)
            || self.halted_by_disk(node, status)
            || has_sick_disk
            || self.exited_for_dependency(node, status)
    }

    /// Returns the line of a node's output that best explains its exit: a fatal error message, or else the
    /// last line.
    fn last_words(&self, node: NodeId) -> LastWords {
        let redact = |text: &str| self.layout.concealed_log(text);
        let of = |member: &Member| LastWords::read(&[&member.output[0], &member.output[1]], redact);
        self.members.get(&node).and_then(of).unwrap_or_default()
    }

    /// Returns the first and last lines of an output file, without secrets.
    fn excerpt(&self, path: &Path) -> String {
        excerpt(&self.layout.output.transcript(path), |text| self.layout.secrets.concealed_output(text))
    }

    /// Returns the probes that query each node's status and readiness.
    pub fn probes(&self) -> Probes {
        self.probes.clone()
    }

    /// The client address of each node that clients use.
    pub fn addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.layout.clients.iter().map(|node| (*node, self.members[node].endpoints.client)).collect()
    }

    /// All addresses of each node.
    pub(crate) fn endpoints(&self) -> BTreeMap<NodeId, Endpoints> {
        self.members.iter().map(|(node, member)| (*node, member.endpoints.clone())).collect()
    }

    /// The command, the addresses and the process id of each node.
    pub fn table(&self) -> impl Iterator<Item = Started<'_>> {
        self.members.iter().map(|(node, member)| {
            let Member { launch, endpoints, process, .. } = member;
            Started { node: *node, launch, endpoints, pid: process.as_ref().map(|process| process.pid()) }
        })
    }

    /// The nodes whose process has exited, with the exit status. Excludes processes that a fault killed or
    /// stopped.
    fn ended(&mut self) -> Vec<(NodeId, ExitStatus)> {
        let members = self.members.iter_mut();
        let ended = members.filter_map(|(node, member)| {
            let status = member.process.as_mut()?.ended().ok()??;
            Some((*node, status))
        });
        ended.collect()
    }

    /// Stops all nodes, and kills those that do not stop in time.
    pub fn stop(&mut self) {
        let _passes = self.mounted.guards(&self.layout.roles.nodes(), Disk::pass_syncs);
        std::thread::scope(|scope| {
            for (node, member) in &mut self.members {
                let Some(process) = &mut member.process else { continue };
                let signal = self.layout.stop_signal(*node);
                scope.spawn(move || {
                    if let Err(error) = process.shut_down(signal, STOP) {
                        tracing::warn!("could not stop {node} (process {}): {error}", process.pid());
                    }
                });
            }
        });
        self.closing_notes.extend(self.place.close());
        self.layout.output.flush();
        if let Err(error) = self.mounted.write_back() {
            self.closing_notes
                .push(format!("the data of the nodes could not be written to the run directory: {error}"));
        }
    }

    /// Returns the URL at which the other nodes reach this node.
    pub(crate) fn peer_url(&mut self, node: NodeId) -> io::Result<String> {
        Ok(self.member(node)?.url.clone())
    }

    /// The node's data directory.
    pub(crate) fn data(&mut self, node: NodeId) -> io::Result<PathBuf> {
        Ok(self.member(node)?.endpoints.data())
    }

    /// Takes the node's process handle, so that the caller can stop or kill it. Returns `None` if there is no
    /// handle, or if the node is a one-time job that has finished.
    pub(crate) fn take(&mut self, node: NodeId) -> io::Result<Option<Box<dyn NodeProcess>>> {
        Ok(self.member(node)?.process.take_if(|process| !process.has_finished()))
    }

    /// Kills a removed member's process and deletes its data.
    pub(crate) fn clear_slot(&mut self, node: NodeId) -> io::Result<Vec<ProcessExit>> {
        self.slots.empty.insert(node);
        let mut deaths = Vec::new();
        let _passes = self.mounted.guards(&[node].into(), Disk::pass_syncs);
        if let Some(mut process) = self.take(node)? {
            let ending = process.kill()?;
            // Record whether the kill ended the process, because a member that learned of its removal may
            // have exited already.
            let (pid, status) = (process.pid(), describe(ending.status));
            deaths.push(ProcessExit { node, pid, status, killed: ending.killed() });
        }
        if let Ok(own) = self.mounted.of(node) {
            own.erase();
            return Ok(deaths);
        }
        match fs::remove_dir_all(self.data(node)?) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(deaths),
        }
    }

    /// Starts this node as a new member that joins the cluster, and returns its PID. Later restarts use the
    /// same command.
    pub(crate) fn start_new_member(&mut self, node: NodeId) -> io::Result<u32> {
        let member = self.member(node)?;
        member.launch = member.joining.clone();
        self.spawn(node)
    }

    /// Starts the node's process and returns its PID.
    pub(crate) fn spawn(&mut self, node: NodeId) -> io::Result<u32> {
        self.forget_disk_errors(node);
        let member = self.members.get_mut(&node).ok_or_else(|| unknown(node))?;
        let pid = member
            .start(node, &*self.place, &mut self.mounted, &self.layout.output)
            .map_err(io::Error::other)?;
        self.watch_recovery(node);
        Ok(pid)
    }

    /// Whether this node has no running process.
    pub(crate) fn has_ended(&mut self, node: NodeId) -> io::Result<bool> {
        match &mut self.member(node)?.process {
            Some(process) => Ok(process.ended()?.is_some()),
            None => Ok(true),
        }
    }

    /// Blocks until the future completes. Must not be called from async code.
    pub(crate) fn wait_for<T>(&self, response: impl Future<Output = T>) -> T {
        self.runtime.block_on(response)
    }

    fn member(&mut self, node: NodeId) -> io::Result<&mut Member> {
        self.members.get_mut(&node).ok_or_else(|| unknown(node))
    }

    /// Returns the fault control directory of each of these nodes.
    fn fault_directories(&mut self, nodes: &Nodes) -> io::Result<Directories> {
        nodes.iter().map(|node| Ok((*node, self.member(*node)?.endpoints.faults()))).collect()
    }

    /// Calls `ask` on each node's process and collects the process states. Skips processes that have exited.
    fn ask(
        &mut self,
        nodes: &Nodes,
        mut ask: impl FnMut(&mut dyn NodeProcess) -> io::Result<Option<char>>,
    ) -> io::Result<Vec<ProcessState>> {
        let mut states = Vec::new();
        for node in nodes {
            if let Some(process) = &mut self.member(*node)?.process
                && let Some(state) = ask(&mut **process)?
            {
                states.push(ProcessState { node: *node, pid: process.pid(), state });
            }
        }
        Ok(states)
    }
}

fn unknown(node: NodeId) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("there is no {node}"))
}

/// Explains why an in-memory system may lose data if several nodes went down together. Returns `None` for a
/// single node, whose crash the system must survive.
fn in_memory_exemption(system: &str, ended: &Nodes) -> Option<String> {
    let nodes = ended.iter().join(" ");
    let exemption = format!("{nodes} went down at the same time, and {system} keeps its data only in memory");
    (ended.len() > 1).then_some(exemption)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_loss_is_allowed_only_if_several_nodes_crash() {
        assert_eq!(in_memory_exemption("cache", &[NodeId(1)].into()), None);
        let exemption = in_memory_exemption("cache", &[NodeId(1), NodeId(3)].into()).unwrap();
        assert!(exemption.starts_with("n1 n3 went down at the same time"), "{exemption}");
    }
}
