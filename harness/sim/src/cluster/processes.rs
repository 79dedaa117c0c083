//! Starts, stops, resumes and replaces the simulated nodes, and applies clock faults to them.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::script::What;
use raft::{EntryId, Index, Membership, NodeId, SessionId, Window};
use rand::{Rng, RngExt};
use replica::{Config, Effects, Event, OpenError, Replica, Wanted};
use wal::Identity;

use super::{LATE, SimCluster, SimEvent, Strobe, slot_at};
use crate::checks::executions::INTERVAL;
use crate::checks::outcome::Breach;
use crate::cluster::disk::SimDisk;
use crate::cluster::network::Arrivals;
use crate::cluster::node::{Node, NodeState, WakeOrder};
use crate::system::{Background as _, Machine};

/// A power cut during recovery happens within this many disk calls of the restart.
const RECOVERY_CALLS: u64 = 12;

impl<M: Machine> SimCluster<M> {
    /// Starts the node's process if it is down and may be restarted. Returns true if the process started.
    pub(crate) fn start_process(&mut self, index: usize) -> bool {
        let node = &self.nodes[index];
        if !node.can_start() {
            return false;
        }
        self.coverage.restarts += u64::from(node.boot > 0);
        let mut effects = Effects::default();
        let opened = self.open(index, &mut effects);
        match opened {
            Ok(mut replica) => {
                replica.keep_journal(Wanted {
                    inputs: self.view.moves.is_some(),
                    state: M::state,
                    every: INTERVAL,
                });
                self.coverage.torn_tails += u64::from(replica.torn().is_some());
                if let Err(breach) = self.view.restarted(self.now, replica.raft()) {
                    self.keep_breach(breach);
                }
                self.last_entries[index] = replica.raft().log().last();
                self.kept[index] = (replica.status().snapshot, replica.status().base);
                let node = &mut self.nodes[index];
                node.state = NodeState::Running;
                node.replica = Some(replica);
                node.busy_until = self.now;
                if let Some(second) = node.disk.second() {
                    let settings = &self.config.settings;
                    node.background = Some(M::Background::begin(second, node.id, node.boot, settings));
                    self.plan_work(index);
                }
                self.plan_power_cut(index);
                self.trace_state(index, "starts as");
                self.apply_effects(index, effects);
                for (link, Arrivals { first, again }) in self.network.process_starts(self.now, slot_at(index))
                {
                    self.schedule_arrivals(link, first.into_iter().chain(again));
                }
                self.begin_second(index);
                true
            }
            Err(error) => {
                self.on_failed_start(index, &error);
                false
            }
        }
    }

    /// Opens the node's disk and recovers its state. Starts over if the power fails again during recovery.
    fn open(
        &mut self,
        index: usize,
        effects: &mut Effects<M::Reply>,
    ) -> Result<Replica<M, SimDisk>, OpenError> {
        loop {
            let config = self.config(index);
            let power_cut_again = self.power_cut_again(index);
            let node = &mut self.nodes[index];
            let id = node.id;
            node.clock = node.clock.restarted(self.now);
            node.boot += 1;
            node.rejected_at_start = node.disk.rejected();
            let now = node.clock.read(self.now);
            let disk = node.disk.clone();
            if let Some(calls) = power_cut_again {
                disk.cut_after(Some(disk.calls() + calls));
            }
            *effects = Effects::default();
            let opened = Replica::open(
                config,
                M::initial(&self.config.settings, self.config.bugs),
                disk.clone(),
                now,
                effects,
            );
            if power_cut_again.is_none() {
                return opened;
            }
            disk.cut_after(None);
            if !disk.is_cut() {
                return opened;
            }
            let lost = disk.cut_power();
            self.coverage.repeated_power_cuts += 1;
            self.trace_line(|| {
                format!(
                    "{id} loses power again during recovery, with {} bytes and {} file names",
                    lost.bytes, lost.names
                )
            });
        }
    }

    /// Decides whether a node that is recovering from a power cut loses power again. If so, returns the
    /// number of disk calls before the new cut.
    fn power_cut_again(&mut self, index: usize) -> Option<u64> {
        // Cap the probability so that recovery eventually succeeds.
        let percent = u32::from(self.config.settings.power_cut_again.min(90));
        let lost_power = std::mem::take(&mut self.nodes[index].lost_power);
        let again = lost_power && self.misc_rng.random_ratio(percent, 100);
        self.nodes[index].lost_power = again;
        again.then(|| self.misc_rng.random_range(0..RECOVERY_CALLS))
    }

    /// Schedules a power cut after a random number of disk calls, if the run sets `power_cut_within`.
    fn plan_power_cut(&mut self, index: usize) {
        if let Some(max) = self.config.settings.power_cut_within {
            let disk = &self.nodes[index].disk;
            disk.cut_after(Some(disk.calls() + self.misc_rng.random_range(0..max)));
        }
    }

    fn on_failed_start(&mut self, index: usize, error: &OpenError) {
        if self.nodes[index].disk.is_cut() {
            return self.power_fails(index);
        }
        // Report the process exit to the disk, so that this process's I/O errors don't affect the next start.
        self.nodes[index].disk.kill();
        let (id, said) = (self.nodes[index].id, error.to_string());
        self.trace_line(|| format!("{id} does not start: {said}"));
        let node = &mut self.nodes[index];
        let disk = matches!(error, OpenError::Log(wal::OpenError::Disk(_)));
        node.state = if disk { NodeState::Down } else { NodeState::FailedToStart(said.clone()) };
        self.coverage.startup_errors += u64::from(!disk);
        if !disk && !node.damaged {
            self.breach.get_or_insert(Breach::RefusedToStart { node: id, why: said });
        }
    }

    fn config(&mut self, index: usize) -> Config {
        let id = self.nodes[index].id;
        let identity =
            Identity { cluster: "sim".into(), name: id.to_string(), node: id, members: Vec::new() };
        // Members that join later start without a membership.
        let first = (1..=self.config.nodes).map(NodeId);
        let members =
            if id.0 <= self.config.nodes { Membership::from_voters(first) } else { Membership::default() };
        let mut config = Config::new(identity, members, SessionId(self.session_rng.next_u64()));
        let settings = &self.config.settings;
        config.log.segment_size = settings.segment_size;
        config.log.zeros_ahead = settings.zeros_ahead;
        config.heartbeat = settings.heartbeat;
        config.election = settings.election;
        config.call_timeout = settings.call_timeout;
        config.append = (settings.append, Window { messages: settings.window, bytes: 4 << 20 });
        if let Some((entries, usual, max, piece)) = settings.snapshots {
            config.snapshots = replica::Rule { entries, piece, ..config.snapshots };
            config.tail = raft::Tail { usual, max };
        }
        if let Some(limits) = settings.limits {
            config.uncommitted = limits.uncommitted;
            config.sessions = if settings.sessions { config.sessions } else { limits.sessions };
        }
        config.lease = settings.lease.map(|drift| raft::Lease { drift });
        config.leads_alone = !M::HAS_PUBLISHED_SEEDS;
        config.bugs = self.config.bugs;
        config
    }

    /// Ends a process. The caller must also call `kill` or `cut_power` on the disk.
    pub(crate) fn end_process(&mut self, index: usize, state: NodeState) {
        let node = &mut self.nodes[index];
        let id = node.id;
        let fetches = node.replica.as_ref().is_some_and(Replica::fetches);
        self.coverage.interrupted_fetches += u64::from(fetches);
        node.end(state);
        let messages = self.network.process_ends(slot_at(index));
        if messages > 0 {
            self.trace_line(|| format!("{messages} messages in flight are lost with {id}"));
        }
        self.end_second(index);
        self.view.record_input(self.now, id, What::Ended);
        self.ended.push(index);
        self.digest.mix(&[self.now, 5, u64::from(id.0)]);
    }

    /// Stops a process gracefully, completing its pending writes. Returns true on success.
    pub(crate) fn stop_process(&mut self, index: usize) -> bool {
        if self.nodes[index].state != NodeState::Running {
            return false;
        }
        let Some(replica) = self.nodes[index].replica.take() else { return false };
        self.nodes[index].members = Some(Arc::clone(replica.raft().membership()));
        let closed = replica.close().is_ok();
        if self.nodes[index].disk.is_cut() {
            self.power_fails(index);
        } else {
            self.end_process(index, NodeState::Down);
            self.nodes[index].disk.kill();
        }
        closed
    }

    /// Resumes a paused process.
    pub(crate) fn resume(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.state == NodeState::Paused {
            node.state = NodeState::Running;
            node.busy_until = self.now;
            node.wake_order = Some(WakeOrder::draw(&mut self.misc_rng));
            self.delay_messages(index);
            self.resume_second(index);
            self.plan_turn(index, self.now);
        }
    }

    /// Randomly delays some messages to a resumed process, as if its socket buffers had filled up during the
    /// pause. The process may therefore resume with a stale view of the cluster.
    fn delay_messages(&mut self, index: usize) {
        if self.misc_rng.random_bool(0.5) {
            return;
        }
        let node = &mut self.nodes[index];
        let kept = self.misc_rng.random_range(0..=node.inbox.len());
        let at = self.now + self.misc_rng.random_range(LATE);
        // Disk completions don't go through sockets, so they aren't delayed.
        let (own, late): (Vec<_>, Vec<_>) =
            node.inbox.split_off(kept).into_iter().partition(|event| matches!(event, Event::Disk(..)));
        node.inbox.extend(own);
        let boot = node.boot;
        for event in late {
            self.queue.push(at, SimEvent::Late { node: index, boot, event });
        }
        self.network.delay_until(slot_at(index), at);
    }

    /// Resets the simulator's bookkeeping for a node whose disk was wiped.
    pub(crate) fn lost_disk(&mut self, index: usize) {
        self.view.invariants.lost_disk(self.nodes[index].id);
        self.clear_disk_state(index, NodeState::Down);
    }

    fn clear_disk_state(&mut self, index: usize, state: NodeState) {
        self.last_entries[index] = EntryId::default();
        self.kept[index] = (Index(0), Index(0));
        let node = &mut self.nodes[index];
        node.damaged = false;
        node.lost_power = false;
        node.state = state;
    }

    /// Permanently shuts down a removed member. Wiping its disk is safe because member IDs are never reused.
    pub(crate) fn vacate(&mut self, index: usize) {
        if self.nodes[index].is_alive() {
            self.end_process(index, NodeState::Down);
        }
        self.nodes[index].disk.kill();
        self.nodes[index].disk.wipe();
        self.clear_disk_state(index, NodeState::Vacant);
        let id = self.nodes[index].id;
        self.trace_line(|| format!("{id} is switched off for good"));
    }

    /// Starts member `id` with an empty disk, in the vacant slot at `index`.
    pub(crate) fn occupy(&mut self, index: usize, id: NodeId) {
        let before = std::mem::replace(&mut self.nodes[index].id, id);
        self.trace_line(|| format!("{id} takes the slot of {before}"));
        self.nodes[index].state = NodeState::Down;
        self.start_process(index);
    }

    /// The members whose disks are not known to be damaged.
    pub(crate) fn sound_members(&self) -> BTreeSet<NodeId> {
        let gone = |node: &&Node<M>| matches!(node.state, NodeState::Vacant | NodeState::FailedToStart(_));
        self.nodes.iter().filter(|node| !gone(node) && !node.damaged).map(|node| node.id).collect()
    }

    /// True if the nodes with intact disks, excluding the node at `index`, form a quorum in every membership
    /// that may be in effect.
    pub(crate) fn can_spare(&self, index: usize) -> bool {
        let mut rest = self.sound_members();
        rest.remove(&self.nodes[index].id);
        // Also consider the last membership of each node that is down, because the node may restart with it.
        // Systems with published seeds skip this check.
        let down = self.nodes.iter().filter(|node| node.replica.is_none() && !M::HAS_PUBLISHED_SEEDS);
        let down = down.filter_map(|node| node.members.as_ref());
        let believed = self.nodes.iter().filter_map(|node| node.replica.as_ref());
        let mut believed = believed.map(|replica| replica.raft().membership()).chain(down);
        let sure = self.now >= self.membership_unsure_until;
        sure && self.members.1.decide(&rest) && believed.all(|members| members.decide(&rest))
    }

    /// Makes a node's monotonic clock run this many percent too fast.
    pub(crate) fn drift(&mut self, index: usize, percent: i8) {
        self.nodes[index].clock.drift(self.now, percent);
        if let Some(timeline) = &mut self.view.timeline {
            timeline.note_drift(percent);
        }
        self.plan_timers(index);
    }

    /// Makes the wall clock of a node jump back and forth, until [`end_strobe`](SimCluster::end_strobe).
    pub(crate) fn strobe(&mut self, index: usize, by: i64, every: u64) {
        self.end_strobe(index);
        let node = &mut self.nodes[index];
        node.clock.jump(by);
        let strobe = Strobe { turn: node.strobe_count, by: -by, every: every.max(1) };
        self.queue.push(self.now + strobe.every, SimEvent::Strobe { node: index, strobe });
    }

    /// Ends the jumps of a node's wall clock.
    pub(crate) fn end_strobe(&mut self, index: usize) {
        self.nodes[index].strobe_count += 1;
    }

    pub(super) fn on_strobe(&mut self, node: usize, strobe: Strobe) {
        let target = &mut self.nodes[node];
        if target.strobe_count == strobe.turn {
            target.clock.jump(strobe.by);
            let next = Strobe { by: -strobe.by, ..strobe };
            self.queue.push(self.now + strobe.every, SimEvent::Strobe { node, strobe: next });
        }
    }
}
