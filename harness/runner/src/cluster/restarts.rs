//! Restarts nodes, and monitors their recovery in the background, so that new faults can be injected while
//! they recover.
//!
//! A restarted process first *responds*, which it can do on its own. Later it *serves* clients, which may
//! need a quorum. A process that exits before it responds has failed to restart. Until it serves, it is
//! recovering.
//!
//! Roles start in order, so a program may rely on earlier roles while it starts. If it exits because a fault
//! has taken one of them away, it is started again once they are back. Only that attempt can fail.

use std::io;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nemesis::{DiskFault, Evidence, Fault, NodeId, Nodes, ProcessStart, Target as _};
use tokio_util::task::AbortOnDropHandle;

use super::{Cluster, POLL, RESTART};

/// The maximum interval between probes of a restarting node.
const MAX_POLL: Duration = Duration::from_millis(250);

/// The progress of a restarted process.
#[derive(Debug)]
pub(super) struct Restart {
    began: Instant,
    has_responded: Arc<AtomicBool>,
    /// The task that probes the node. It finishes once the node serves clients.
    watch: AbortOnDropHandle<()>,
    /// True if a node of an earlier role was unavailable before this process responded.
    lacked_dependency: bool,
}

impl Restart {
    pub(super) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    fn has_served(&self) -> bool {
        self.watch.is_finished()
    }
}

impl Cluster {
    /// Does the first half of [`Fault::heal`] for a fault that stops nodes: it starts them, but doesn't wait
    /// for them.
    pub(crate) fn begin_heal(&mut self, fault: &Fault) -> io::Result<Evidence> {
        let disks = match fault {
            Fault::FullDisk { nodes } => self.restore_disk(nodes, DiskFault::Full)?,
            Fault::FailedSync { nodes } => self.restore_disk(nodes, DiskFault::FailedSync)?,
            _ => [].into(),
        };
        Ok(Evidence { disks, births: self.begin_restart(&fault.nodes())?, ..Evidence::default() })
    }

    /// Finishes a heal, and adds the result of each restart to the `evidence`.
    pub(crate) fn finish_heal(&mut self, fault: &Fault, evidence: &mut Evidence) -> io::Result<()> {
        evidence.startup_errors = self.startup_errors(&fault.nodes())?;
        if let Fault::BitFlip { nodes } = fault {
            evidence.flipped_bits = self.flipped_bits_read(nodes)?;
        }
        Ok(())
    }

    /// Starts each given node that is not running.
    pub(super) fn begin_restart(&mut self, nodes: &Nodes) -> io::Result<Vec<ProcessStart>> {
        let mut starts = Vec::new();
        for &node in nodes {
            if self.slots.is_empty(node) || !self.has_ended(node)? {
                continue;
            }
            if let Some((_, status)) = self.ended().into_iter().find(|(ended, _)| *ended == node) {
                self.note_exit(node, status);
            }
            starts.push(ProcessStart { node, pid: self.spawn(node)? });
            // Don't monitor the restart if the node is partitioned from the clients. Probes use the same
            // links, so even a healthy node would seem to hang.
            if !self.cut_from_clients.iter().any(|link| link.from == node || link.to == node) {
                self.member(node)?.incarnation.restart = Some(self.watch_restart(node));
            }
        }
        Ok(starts)
    }

    fn watch_restart(&self, node: NodeId) -> Restart {
        let began = Instant::now();
        let has_responded = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_responded);
        let probes = self.probes.clone();
        let is_user_defined = self.system.spec().is_user_defined();
        // Back off over time, because a probe may start a program that competes with the node for CPU.
        let min_pause = self.poll_interval(&[node].into(), POLL);
        let pause = move || tokio::time::sleep((began.elapsed() / 10).min(MAX_POLL).max(min_pause));
        let watch = self.runtime.spawn(async move {
            let probe = probes.of(node);
            // For a user-defined system, passing the `ready` check also counts as a response, because the
            // node may support no status query.
            while !(probe.responds().await || is_user_defined && probe.serves().await) {
                pause().await;
            }
            flag.store(true, Ordering::Relaxed);
            while !probe.serves().await {
                pause().await;
            }
        });
        Restart { began, has_responded, watch: AbortOnDropHandle::new(watch), lacked_dependency: false }
    }

    fn running_restart(&mut self, node: NodeId) -> Option<&Restart> {
        if self.has_ended(node).unwrap_or(true) {
            return None;
        }
        self.members.get(&node)?.incarnation.restart.as_ref()
    }

    /// True if the node is running, and has not been seen serving since its restart.
    pub(crate) fn is_recovering(&mut self, node: NodeId) -> bool {
        self.running_restart(node).is_some_and(|restart| !restart.has_served())
    }

    /// Restarts a node again if it has exited for lack of an earlier role, and that role is back. `faulty`
    /// holds the nodes with an active fault. Returns true if it has restarted the node.
    pub(crate) fn retry_restart(&mut self, node: NodeId, faulty: &Nodes) -> io::Result<bool> {
        let limit = self.dependency_timeout();
        let is_blocked = self.dependencies(node).into_iter().any(|other| {
            let restart = self.running_restart(other);
            faulty.contains(&other)
                || restart.is_some_and(|restart| !restart.has_served() && restart.began.elapsed() < limit)
        });
        if is_blocked {
            self.set_lacked_dependency(node, true);
        } else if self.awaits_retry(node) {
            self.begin_restart(&[node].into())?;
            return Ok(true);
        }
        Ok(false)
    }

    fn set_lacked_dependency(&mut self, node: NodeId, value: bool) {
        if let Some(restart) = self.members.get_mut(&node).and_then(|node| node.incarnation.restart.as_mut())
        {
            restart.lacked_dependency = value;
        }
    }

    /// Returns how long an earlier role may take to recover, and how long a node may wait for it.
    fn dependency_timeout(&self) -> Duration {
        self.layout.timeouts.for_start().max(RESTART)
    }

    fn awaits_retry(&mut self, node: NodeId) -> bool {
        self.ended()
            .into_iter()
            .any(|(ended, status)| ended == node && self.exited_for_dependency(node, status))
    }

    /// True if the node's exit may only mean that it couldn't reach an earlier role while it restarted.
    pub(super) fn exited_for_dependency(&self, node: NodeId, status: ExitStatus) -> bool {
        let restart = self.members.get(&node).and_then(|member| member.incarnation.restart.as_ref());
        restart.is_some_and(|restart| restart.lacked_dependency && !restart.has_responded())
            && !self.identify_crash(node, status).is_signal_or_panic()
    }

    /// Returns the nodes of the roles that start before this node's role. A container has none, because its
    /// restart policy decides what happens after an exit.
    fn dependencies(&self, node: NodeId) -> Nodes {
        if self.layout.containers.is_some() {
            return Nodes::new();
        }
        let earlier = self.layout.roles.as_slice().iter().take_while(|role| !role.nodes().contains(&node));
        earlier.flat_map(|role| role.nodes().iter().copied()).collect()
    }

    /// Keeps only the nodes that a heal should still wait for. Removes those that have come back, exited or
    /// timed out, and those whose disk is full or stuck.
    pub(crate) fn retain_starting(&mut self, nodes: &mut Nodes) {
        nodes.retain(|node| {
            let is_starting = self.has_usable_disk(*node) && self.is_starting(*node);
            if !is_starting {
                // No retry will follow, so an exit must be reported.
                self.set_lacked_dependency(*node, false);
            }
            is_starting
        });
    }

    fn is_starting(&mut self, node: NodeId) -> bool {
        // Wait for an in-memory node to serve clients, because it responds before it has recovered its data.
        let must_serve = self.loses_data();
        let dependency_timeout = self.dependency_timeout();
        let Some(restart) = self.running_restart(node) else { return self.awaits_retry(node) };
        let is_delayed = restart.lacked_dependency && !restart.has_responded();
        let limit = if is_delayed { dependency_timeout } else { RESTART };
        if restart.began.elapsed() < limit {
            return if must_serve { !restart.has_served() } else { !restart.has_responded() };
        }
        if !restart.has_responded() {
            let node = self.layout.node_names().node(node);
            let waited = limit.as_secs();
            tracing::warn!("{node} is not back yet: it hasn't responded within {waited} s of its restart");
        }
        false
    }
}
