//! One simulated run, from the first process to its outcome.
//!
//! ```text
//! start     start all nodes, wait for a leader
//! safety    clients and faults are active; invariants are checked after every step
//! heal      end all faults, start all nodes that can start
//! liveness  every final read must be answered, every node must commit a write and catch up
//! check     check the clients' history; compare the states of all nodes
//! ```
//!
//! Runs against real processes have the same phases, and use the same generators, schedules and checkers.
//! Here time is virtual, and the same seed gives the same run.

mod faults;
mod long_values;
pub(crate) mod options;
pub(crate) mod plan;
mod replacements;
pub(crate) mod settings;
pub(crate) mod variant;

use std::fmt::Write as _;
use std::hash::Hash;
use std::time::Duration;

use nemesis::{AppliedFault, Nemesis, Roles, Schedule, Time};
use raft::Bugs;
use raft::script::Move;
use replica::{CallId, Replica};

use self::faults::ActiveFault;
use self::long_values::LongValues;
use self::replacements::Replacement;
use crate::checks::audit::{Audit, Timeline};
use crate::checks::coverage::Coverage;
use crate::checks::failure::FailedCheck;
use crate::checks::outcome::{Breach, Missing, Reason, SimOutcome};
use crate::clients::ops::{ClientHistory, Ops};
use crate::clients::request::Response;
use crate::clients::{Alarm, Clients, Counts, Issued};
use crate::cluster::node::{Node, NodeState};
use crate::cluster::operator::Operator;
use crate::cluster::second_core::SecondCore as _;
use crate::cluster::transfers::LeaderTransfers;
use crate::cluster::{ClusterConfig, Notice, SimCluster, index_of, slot_at};
use crate::panics;
use crate::random::RandomStream;
use crate::run::options::RunOptions;
use crate::run::settings::SimSettings;
use crate::run::variant::Placement;
use crate::system::{Background as _, Machine};

const SECOND: u64 = 1_000_000_000;
/// How long a new cluster may take to elect its first leader.
const FIRST_ELECTION: u64 = 10 * SECOND;
/// The deadline for a new cluster to replicate and serve all its shards.
const FIRST_COPIES: u64 = 20 * SECOND;
/// The time limit for each recovery step after healing. Clients back off for up to half a second and time out
/// after one second, so a healthy cluster needs a few seconds.
const RECOVERY: u64 = 60 * SECOND;
/// How long messages sent before the faults were healed may still be in flight.
const MAX_MESSAGE_AGE: u64 = 3 * SECOND;
/// How long a healed cluster may go without progress toward one leader and identical logs. Slow progress, for
/// example on a slow disk, isn't a failure, so the timer restarts whenever the lag reaches a new minimum.
const CATCH_UP: u64 = 20 * SECOND;

/// The first call ID of the writes that test whether nodes can commit.
const PROBE: CallId = CallId(1 << 52);

/// The maximum number of membership changes that may restart the `CATCH_UP` timer. It allows each node to be
/// replaced about twice, including learner and joint consensus steps.
const MAX_MEMBERSHIP_CHANGES: u32 = 50;

/// The maximum number of ops in a run. The history stays in memory until it is checked, and takes about two
/// kilobytes per op.
pub const MAX_OPS: u64 = 1_000_000;

/// Everything that determines a run, except its system, its workload and the ops of its clients.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The seed of all random streams.
    pub(crate) seed: u64,
    /// The number of nodes.
    pub(crate) nodes: u16,
    /// The number of concurrent clients.
    pub(crate) concurrency: usize,
    /// How long clients and faults are active, in virtual time.
    pub(crate) time_limit: Duration,
    /// The settings of the simulated network, disks and nodes.
    pub settings: SimSettings,
    /// The schedule of faults to inject.
    pub(crate) schedule: Schedule,
    /// The deliberate bugs to enable in the servers.
    pub(crate) bugs: Bugs,
    /// A power cut to inject at a specific disk call.
    pub power_cut: Option<PowerCut>,
}

impl RunConfig {
    /// How many nodes the clients talk to.
    pub(crate) fn client_nodes(&self) -> u16 {
        self.settings.client_nodes.min(self.nodes)
    }
}

/// A power cut at a specific disk call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PowerCut {
    /// The node that loses power, counted from 1.
    pub node: u16,
    /// The number of disk calls that complete before the cut.
    pub calls: u64,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// How the run ended.
    pub outcome: SimOutcome,
    /// The time at which the run ended, in virtual nanoseconds.
    pub lasted: u64,
    /// When clients and faults began, in virtual nanoseconds.
    pub began: u64,
    /// The number of ops with each outcome.
    pub counts: Counts,
    /// Why the run tested too little to reveal a violation, or `None` if it tested enough.
    pub unproven: Option<String>,
    /// The coverage counters.
    pub coverage: Coverage,
    /// A hash of the run: the time and content of every delivered message, the disk changes, the final state
    /// of each running node, what clients saw, and the outcome.
    pub digest: u64,
    /// The faults as they were injected.
    pub faults: Vec<AppliedFault>,
    /// The number of changes, such as writes and syncs, that each node's disk completed.
    pub disk_calls: Vec<u64>,
    /// The trace, with one line per event, if tracing was enabled.
    pub trace: Option<String>,
    /// The inputs to the nodes' Raft cores, in order. Empty unless [`RunOptions`] enables recording them.
    pub(crate) moves: Vec<Move>,
}

/// The result of a run and all of its failed checks.
#[derive(Clone, Debug)]
pub struct CheckedRun {
    /// The run's outcome and statistics.
    pub result: RunResult,
    /// The failed checks. The first of them determines `result.outcome`.
    pub failures: Vec<FailedCheck>,
}

impl From<ObservedRun> for CheckedRun {
    fn from(ObservedRun { result, failures, .. }: ObservedRun) -> CheckedRun {
        CheckedRun { result, failures }
    }
}

/// The result of a run, its failed checks, and the history of its clients.
pub(crate) struct ObservedRun {
    pub(crate) result: RunResult,
    pub(crate) failures: Vec<FailedCheck>,
    pub(crate) history: Box<dyn ClientHistory>,
}

impl ObservedRun {
    /// Makes the failure with this reason the outcome of the run. Returns its position among the failures.
    pub(crate) fn select(&mut self, reason: &Reason) -> Option<usize> {
        let position = self.failures.iter().position(|failure| failure.reason == *reason)?;
        self.result.outcome = self.failures[position].outcome.clone();
        Some(position)
    }
}

/// The simulator features that a workload needs.
#[derive(Clone, Copy)]
pub(crate) struct Needs {
    /// Whether processes run background work in addition to the state machine.
    pub(crate) background: bool,
    /// The names of the workload-specific scenarios that the coverage report counts.
    pub(crate) situations: &'static [&'static str],
    pub(crate) audit: Option<Audit>,
    /// The strategy for placing the cache's shards on nodes. Other systems ignore it.
    pub(crate) placement: Placement,
}

/// Simulates one run, and returns its result, failed checks and history.
pub(crate) fn run<M: Machine>(
    config: &RunConfig,
    ops: Box<dyn Ops<M>>,
    needs: Needs,
    options: RunOptions<'_>,
) -> ObservedRun {
    let mut run = Run::new(config, ops, needs, options);
    // Report a panic as a failure. The run's state may be inconsistent afterwards, but `finish` only collects
    // what was recorded.
    match panics::catch(|| run.run()).unwrap_or_else(|panic| Err(vec![FailedCheck::from_panic(panic)])) {
        Ok(outcome) => run.finish(outcome, Vec::new()),
        Err(failures) => run.finish(failures[0].outcome.clone(), failures),
    }
}

/// A run in progress.
struct Run<'a, M: Machine> {
    config: &'a RunConfig,
    options: RunOptions<'a>,
    cluster: SimCluster<M>,
    clients: Clients<M>,
    audit: Option<Audit>,
    nemesis: Nemesis,
    active_faults: Vec<ActiveFault>,
    /// The operator, in runs with membership changes or operator-initiated leadership transfers.
    operator: Option<Operator>,
    replacements: Vec<Replacement>,
    /// The background writer of large values, if the run sets `SimSettings::limits`.
    long_values: Option<LongValues>,
    /// The call ID of the latest probe write, which tests whether a node can commit, and whether that write
    /// succeeded.
    probe: (CallId, bool),
    /// Time 0 of the history and of the schedule, on the cluster's clock.
    start: u64,
    /// When the next [`Alarm::Check`] is due.
    next_check: Option<u64>,
    /// Why the run tested too little to reveal a violation. See [`RunResult::unproven`].
    unproven: Option<String>,
}

impl<'a, M: Machine> Run<'a, M> {
    fn new(config: &'a RunConfig, ops: Box<dyn Ops<M>>, needs: Needs, options: RunOptions<'a>) -> Run<'a, M> {
        let cluster_config = ClusterConfig {
            nodes: config.nodes,
            seed: config.seed,
            settings: config.settings.clone(),
            bugs: config.bugs,
            has_background: needs.background,
            placement: needs.placement,
        };
        let mut cluster = SimCluster::new(cluster_config);
        cluster.black_box = options.black_box;
        let situations = M::situations(&config.settings).iter().chain(needs.situations);
        cluster.coverage.special = situations.map(|name| (*name, 0)).collect();
        cluster.view.timeline = needs.audit.map(|_| Timeline::default());
        cluster.trace = options.trace.then(Vec::new);
        if options.core_inputs {
            cluster.view.moves = Some(Vec::new());
        }
        if let Some(PowerCut { node, calls }) = config.power_cut {
            cluster.nodes[usize::from(node) - 1].disk.cut_after(Some(calls));
        }
        let clients = Clients::new(ops, config.client_nodes(), config.concurrency, config.settings.sessions);
        let nemesis_seed = rand::Rng::next_u64(&mut RandomStream::Nemesis.rng(config.seed));
        let limit = Time::default().after(config.time_limit);
        let roles = Roles::single(nemesis::cluster(config.nodes));
        let nemesis = Nemesis::playing(config.schedule.clone(), roles, nemesis_seed, limit);
        let SimSettings { operator_interval, operator_requests, .. } = config.settings;
        let operator_interval = operator_interval.map(|every| (every.0, operator_requests));
        let replaces = config.schedule.kinds().contains(&nemesis::Kind::Membership);
        let operator = (replaces || operator_interval.is_some()).then(|| {
            Operator::new(
                usize::from(config.nodes),
                operator_interval,
                RandomStream::Operator.rng(config.seed),
            )
        });
        Run {
            config,
            options,
            cluster,
            clients,
            audit: needs.audit,
            nemesis,
            active_faults: Vec::new(),
            operator,
            replacements: Vec::new(),
            long_values: config.settings.limits.map(|limits| LongValues::new(limits.value, config.seed)),
            probe: (PROBE, false),
            start: 0,
            next_check: None,
            unproven: None,
        }
    }

    /// Executes all phases of the run. If any checks fail, returns them as the error, the most serious first.
    fn run(&mut self) -> Result<SimOutcome, Vec<FailedCheck>> {
        let fail = |outcome| Err(vec![FailedCheck::new(outcome)]);
        self.start_nodes();
        let limit = self.start + nanoseconds(self.config.time_limit);
        let completed = self.safety(limit) && self.heal() && self.liveness();
        if let Some(breach) = self.cluster.breach.take() {
            return fail(SimOutcome::Broken(breach));
        }
        if self.options.is_stopped() {
            return Ok(SimOutcome::Stopped);
        }
        if let Some(breach) = self.background_failure() {
            return fail(SimOutcome::Broken(breach));
        }

        // Check the history even if the cluster is stuck, because a safety violation matters more than a
        // liveness failure.
        let mut failures = Vec::from_iter(self.audit_log());
        let checked = self.check_history();
        if checked.is_failure() {
            failures.insert(0, FailedCheck::new(checked.clone()));
        }
        if !completed {
            failures.push(FailedCheck::new(SimOutcome::Stuck {
                missing: self.missing(),
                nodes: self.describe_nodes(),
            }));
        }
        if !failures.is_empty() {
            return Err(failures);
        }

        let outcome = match self.compare_states() {
            SimOutcome::Passed if self.reached_op_limit() => SimOutcome::Unknown(format!(
                "the run ended after {MAX_OPS} ops, the most that are kept: use fewer clients or a lower rate"
            )),
            SimOutcome::Passed => self.check_background().map_or(checked, SimOutcome::Broken),
            differing => differing,
        };
        if outcome.is_failure() { fail(outcome) } else { Ok(outcome) }
    }

    fn start_nodes(&mut self) {
        for id in nemesis::cluster(self.config.nodes) {
            self.cluster.start_process(index_of(id));
        }
        self.wait_until(FIRST_ELECTION, 10_000_000, |run| run.cluster.leader().is_some());
        self.wait_until(FIRST_COPIES, 10_000_000, |run| run.missing_copies().is_none());
        self.start = self.cluster.now;
        self.clients.start = self.start;
        self.record_clock_rate();
        self.run_operator();
        if let Some(long_values) = &mut self.long_values {
            long_values.write(&mut self.cluster);
        }
    }

    /// Tells the checks of lease times how fast the clocks run without a fault.
    fn record_clock_rate(&mut self) {
        let Some(timeline) = &mut self.cluster.view.timeline else { return };
        for node in &self.cluster.nodes {
            timeline.note_drift(node.clock.usual_drift);
        }
        if timeline.max_drift > 0 {
            let rate = serde_json::json!({ "drift": timeline.max_drift });
            self.clients.nemesis(self.start, checker::proof::CLOCK_RATE, rate);
        }
    }

    /// Runs the simulated operator once, and schedules its next run.
    fn run_operator(&mut self) {
        let Some(operator) = &mut self.operator else { return };
        operator.act(&mut self.cluster);
        self.cluster.wake_at(self.cluster.now + operator.next_poll_in(), Alarm::Operator);
        self.check_replacements();
    }

    /// Runs clients and faults until `limit`. Returns false if an invariant was violated.
    fn safety(&mut self, limit: u64) -> bool {
        loop {
            self.advance_nemesis(limit);
            if let Issued::Until(Some(until)) = self.clients.issue_ops(&mut self.cluster) {
                self.check_at(until);
            }
            if self.cluster.now >= limit || self.reached_op_limit() || !self.wait(limit) {
                return self.cluster.breach.is_none();
            }
        }
    }

    /// True if the run has reached its op limit.
    fn reached_op_limit(&self) -> bool {
        self.clients.invoked >= MAX_OPS
    }

    /// Ends all faults, and waits for open ops. Returns whether the cluster recovered.
    fn heal(&mut self) -> bool {
        for fault in self.nemesis.finish(Time(self.cluster.now - self.start)) {
            self.heal_fault(&fault);
        }
        if let Some(operator) = &mut self.operator {
            operator.finish();
        }
        self.long_values = None;
        self.cluster.heal_all();
        let limit = self.cluster.now + 10 * SECOND;
        while !self.clients.ops.history().idle() {
            if !self.wait(limit) {
                return false;
            }
        }
        // Slow links may still deliver old messages, so check again after those have arrived.
        self.catch_up()
            && self.idle(MAX_MESSAGE_AGE)
            && self.catch_up()
            && self.has_all_copies()
            && self.wait_until(self.cluster.now + RECOVERY, 50_000_000, |run| run.outstanding().is_none())
    }

    /// Describes background work that a node must still finish on its own, such as expiring a lease.
    fn outstanding(&self) -> Option<String> {
        self.cluster
            .nodes
            .iter()
            .find_map(|node| node.background.as_ref()?.outstanding(node.replica.as_ref()?))
    }

    /// Runs the cluster for `time` nanoseconds without new ops. Returns false after a violation.
    fn idle(&mut self, time: u64) -> bool {
        let limit = self.cluster.now + time;
        while self.wait(limit) {}
        self.cluster.breach.is_none()
    }

    /// Returns true if the healed cluster serves the final reads, commits a write through each node, and
    /// converges.
    fn liveness(&mut self) -> bool {
        let up = self.cluster.nodes.iter().enumerate().filter(|(_, node)| node.replica.is_some());
        let up = up.map(|(index, _)| slot_at(index)).collect();
        self.clients.conclude(up);
        let limit = self.cluster.now + RECOVERY;
        while let Issued::Until(until) = self.clients.issue_ops(&mut self.cluster) {
            if let Some(until) = until {
                self.check_at(until);
            }
            if !self.wait(limit) {
                return false;
            }
        }
        self.clients.ops.history().given_up() == 0
            && self.every_node_commits()
            && self.wait_until(self.cluster.now + RECOVERY, 50_000_000, |run| {
                run.cluster.nodes.iter().all(is_settled)
            })
            && self.catch_up()
            && self.has_all_copies()
    }

    /// Polls `is_so` every `interval` nanoseconds. Returns false if it isn't true by `limit`.
    fn wait_until(&mut self, limit: u64, interval: u64, is_so: fn(&Run<'a, M>) -> bool) -> bool {
        while !is_so(self) {
            self.cluster.wake_at(self.cluster.now + interval, Alarm::Check);
            if !self.wait(limit) {
                return false;
            }
        }
        true
    }

    /// Waits until the cache serves and fully replicates all shards, and returns false on timeout. For other
    /// systems, returns true immediately.
    fn has_all_copies(&mut self) -> bool {
        let limit = self.cluster.now + RECOVERY;
        while self.missing_copies().is_some() {
            self.cluster.heal_all();
            self.cluster.wake_at(self.cluster.now + 50_000_000, Alarm::Check);
            if !self.wait(limit) {
                return false;
            }
        }
        true
    }

    fn missing_copies(&self) -> Option<String> {
        M::Second::missing(&self.cluster.nodes)
    }

    /// Checks that every running node can commit a write, with retries. No earlier fault may block a node
    /// forever.
    fn every_node_commits(&mut self) -> bool {
        let limit = self.cluster.now + RECOVERY;
        (0..self.cluster.nodes.len())
            .all(|at| self.cluster.nodes[at].replica.is_none() || self.commits_write(at, limit))
    }

    fn commits_write(&mut self, at: usize, limit: u64) -> bool {
        while self.cluster.now < limit {
            self.probe = (CallId(self.probe.0.0 + 1), false);
            self.cluster.call(at, self.probe.0, M::probe_write(0));
            let timeout = self.cluster.now + SECOND;
            self.cluster.wake_at(timeout, Alarm::Check);
            while !self.probe.1 && self.cluster.now < timeout {
                if !self.wait(limit) {
                    return false;
                }
            }
            if self.probe.1 {
                return true;
            }
        }
        false
    }

    /// Waits until all running nodes follow one leader and have applied the same entries. Returns false if
    /// progress stops.
    fn catch_up(&mut self) -> bool {
        let mut limit = self.cluster.now;
        let mut closest = u64::MAX;
        // A new member starts with an empty log, so reset the minimum lag when the membership changes.
        let mut members = self.members_and_slots();
        let mut changes = 0;
        while !(self.all_running() && self.follow_one_leader() && self.all_caught_up()) {
            if members != self.members_and_slots() && changes < MAX_MEMBERSHIP_CHANGES {
                members = self.members_and_slots();
                changes += 1;
                closest = u64::MAX;
            }
            let entries_behind = self.entries_behind();
            if entries_behind < closest {
                limit = self.cluster.now + CATCH_UP;
                closest = entries_behind;
            }
            self.cluster.heal_all();
            self.cluster.wake_at(self.cluster.now + 50_000_000, Alarm::Check);
            if !self.wait(limit) {
                return false;
            }
        }
        true
    }

    fn follow_one_leader(&self) -> bool {
        let mut leaders = self.replicas().map(|replica| replica.status().leader);
        let first = leaders.next().flatten();
        first.is_some() && leaders.all(|other| other == first)
    }

    /// Returns the log index of the current membership, and the member in each slot.
    fn members_and_slots(&self) -> (raft::Index, Vec<raft::NodeId>) {
        (self.cluster.members.0, self.cluster.nodes.iter().map(|node| node.id).collect())
    }

    /// Returns the number of membership repairs that the operator has left, or 0 if there is no operator.
    fn open_tasks(&self) -> u64 {
        if self.operator.is_some() { Operator::open_tasks(&self.cluster) } else { 0 }
    }

    /// True if all nodes are running, except nodes that can't start because of injected disk corruption. If
    /// there is an operator, it must have replaced those nodes.
    fn all_running(&self) -> bool {
        if self.open_tasks() > 0 {
            return false;
        }
        let is_exempt = |node: &Node<M>| node.damaged && matches!(node.state, NodeState::FailedToStart(_));
        self.cluster.nodes.iter().all(|node| node.replica.is_some() || is_exempt(node))
    }

    /// Whether every node has applied the whole log, and no entry is uncommitted.
    fn all_caught_up(&self) -> bool {
        let mut states = self.replicas().map(Replica::status).map(|status| (status.last, status.applied));
        let Some((last, applied)) = states.next() else { return false };
        last.index == applied && states.all(|other| other == (last, applied))
    }

    /// Returns the total lag. Each entry counts once per node that hasn't applied it, and once more per node
    /// that hasn't received it. Receiving counts as progress because a new leader can't commit anything until
    /// a quorum has all its uncommitted entries.
    fn entries_behind(&self) -> u64 {
        let last = self.replicas().map(|replica| replica.status().last.index.0).max().unwrap_or(0);
        let missing = |replica: &Replica<_, _>| {
            let status = replica.status();
            2 * last - status.last.index.0.min(last) - status.applied.0.min(last)
        };
        self.replicas().map(missing).sum()
    }

    fn replicas(&self) -> impl Iterator<Item = &Replica<M, crate::cluster::disk::SimDisk>> {
        self.cluster.nodes.iter().filter_map(|node| node.replica.as_ref())
    }

    /// Runs the cluster until its next [`Notice`], and handles that notice. Returns false if time reaches
    /// `limit`, a violation occurs or the stop flag is set.
    fn wait(&mut self, limit: u64) -> bool {
        self.break_connections();
        let Some(notice) = self.next_notice(limit) else { return false };
        self.break_connections();
        let cluster = &mut self.cluster;
        match notice {
            Notice::Answer(call, outcome) if call >= PROBE => {
                self.probe.1 |= call == self.probe.0 && matches!(outcome, replica::CallOutcome::Done(_));
            }
            Notice::Answer(call, outcome) if LeaderTransfers::is_transfer(call) => {
                cluster.on_transfer_answer(call, &outcome);
            }
            Notice::Answer(call, outcome) => {
                let is_operators = self
                    .operator
                    .as_mut()
                    .is_some_and(|operator| operator.on_answer(cluster, call, &outcome));
                if !is_operators {
                    self.clients.receive(cluster, call, Response::Reply(outcome));
                }
            }
            Notice::Refused(call) => {
                if !self.operator.as_mut().is_some_and(|operator| operator.on_rejected(call)) {
                    self.clients.receive(cluster, call, Response::Refused);
                }
            }
            Notice::ProcessEnded => {}
            Notice::Wake(alarm) => match alarm {
                Alarm::Check => self.next_check = self.next_check.filter(|at| *at > self.cluster.now),
                Alarm::Timeout(op) => self.clients.time_out(cluster, op),
                Alarm::NoReply(call) => {
                    self.clients.receive(cluster, call, Response::Lost("no answer for long"));
                }
                Alarm::Retry(call) => self.clients.retry(cluster, call),
                Alarm::Disconnected(node) => self.clients.disconnected(cluster, node),
                Alarm::Operator => self.run_operator(),
                Alarm::Value => {
                    self.long_values.iter_mut().for_each(|long_values| long_values.write(cluster));
                }
            },
        }
        true
    }

    /// Schedules the disconnection of clients whose server process has exited.
    fn break_connections(&mut self) {
        for node in std::mem::take(&mut self.cluster.ended) {
            // Wait 0.5 ms, so that replies already in flight arrive first.
            self.cluster.wake_at(self.cluster.now + 500_000, Alarm::Disconnected(slot_at(node)));
        }
    }

    /// Runs the cluster until its next [`Notice`] or until `limit`. Checks the stop flag every ten virtual
    /// seconds.
    fn next_notice(&mut self, limit: u64) -> Option<Notice<M::Reply>> {
        while !self.options.is_stopped() {
            let soon = limit.min(self.cluster.now.saturating_add(10 * SECOND));
            let notice = self.cluster.advance(soon);
            if notice.is_some() || soon == limit || self.cluster.breach.is_some() {
                return notice;
            }
        }
        None
    }

    fn check_at(&mut self, time: u64) {
        if self.next_check.is_none_or(|next_check| time < next_check) {
            self.next_check = Some(time);
            self.cluster.wake_last_at(time, Alarm::Check);
        }
    }

    // --- outcome ------------------------------------------------------------------------------

    fn check_history(&mut self) -> SimOutcome {
        if let Some(response) = self.clients.invalid_response.take() {
            return SimOutcome::InvalidResponse(response);
        }
        let (outcome, unproven) = self.clients.ops.history().check();
        self.unproven = unproven;
        outcome
    }

    /// Runs the workload's own check of the Raft log, if it has one, and records the scenarios covered.
    /// Returns the first violation, except in black-box mode.
    fn audit_log(&mut self) -> Option<FailedCheck> {
        let findings = self.audit?(self.cluster.view.timeline.as_ref()?, self.config.bugs);
        self.cluster.coverage.occurred(&findings.situations);
        findings.violation.filter(|_| !self.options.black_box)
    }

    /// Checks that nodes that applied the same entries have the same state, and that copies of cache shards
    /// match.
    fn compare_states(&mut self) -> SimOutcome {
        if self.replicas().next().is_none() {
            return SimOutcome::Stuck { missing: Missing::Node, nodes: "all nodes are down".to_owned() };
        }
        let states = self.cluster.compare_states();
        let data = M::Second::compare(&self.cluster.nodes);
        let data = data.map_err(|why| Breach::Cache { node: self.cluster.nodes[0].id, why });
        states.and(data).map_or_else(SimOutcome::Broken, |()| SimOutcome::Passed)
    }

    /// Returns a violation if background work has failed permanently on any node.
    fn background_failure(&self) -> Option<Breach> {
        self.cluster.nodes.iter().find_map(|node| {
            let why = node.background.as_ref()?.failure()?;
            Some(Breach::Projection { node: node.id, why })
        })
    }

    /// Checks the results of each node's background work.
    fn check_background(&mut self) -> Option<Breach> {
        self.cluster.nodes.iter().find_map(|node| {
            match node.background.as_ref()?.check(node.replica.as_ref()?, &node.disk) {
                Ok(occurred) => {
                    self.cluster.coverage.occurred(&occurred);
                    None
                }
                Err(why) => Some(Breach::Projection { node: node.id, why }),
            }
        })
    }

    /// Determines why the cluster is stuck.
    fn missing(&self) -> Missing {
        let ended = |node: &Node<M>| matches!(node.state, NodeState::Halted(_) | NodeState::FailedToStart(_));
        if self.cluster.leader().is_none() {
            Missing::Leader
        } else if self.cluster.nodes.iter().any(ended) {
            Missing::Node
        } else if self.open_tasks() > 0 {
            Missing::Members
        } else if !self.all_caught_up() {
            Missing::Entries
        } else if !self.cluster.nodes.iter().all(is_settled) {
            Missing::Projections
        } else {
            Missing::Answers
        }
    }

    /// Describes each node's state and any unfinished work, for the error message about a stuck cluster.
    fn describe_nodes(&self) -> String {
        let unanswered_reads = self.clients.ops.history().given_up();
        let nodes = self.cluster.nodes.iter().map(|node| match (&node.replica, &node.state) {
            (Some(replica), _) => format!("{} applied={}", replica.raft(), replica.status().applied),
            (None, NodeState::FailedToStart(why)) => format!("{} failed to start: {why}", node.id),
            (None, NodeState::Halted(why)) => format!("{} halted: {why}", node.id),
            (None, _) => format!("{} is down", node.id),
        });
        let nodes: Vec<String> = nodes.collect();
        let open = if self.clients.ops.history().idle() { "" } else { "some ops are still open; " };
        let unanswered_reads = if unanswered_reads > 0 {
            format!("{unanswered_reads} final reads got no response; ")
        } else {
            String::new()
        };
        let copies = self.missing_copies().map_or_default(|missing| format!("{missing}; "));
        let outstanding = self.outstanding().map_or_default(|what| format!("{what}; "));
        format!("{open}{unanswered_reads}{copies}{outstanding}{}", nodes.join("; "))
    }

    /// Computes [`RunResult::digest`]. The hash includes the error messages in the history. It excludes the
    /// checker's explanation, because the size of a counterexample depends on the time available to reduce
    /// it.
    fn digest(&self, outcome: &SimOutcome) -> u64 {
        let mut digest = self.cluster.digest();
        self.clients.ops.history().digest(&mut digest);
        outcome.kind().hash(&mut digest);
        if let SimOutcome::Broken(breach) = outcome {
            write!(digest, "{breach}").expect("hashing never fails");
        }
        digest.value()
    }

    fn finish(mut self, outcome: SimOutcome, failures: Vec<FailedCheck>) -> ObservedRun {
        let digest = self.digest(&outcome);
        self.cluster.coverage.occurred(&self.clients.ops.situations());
        let moves = self.cluster.view.moves.take().unwrap_or_default();
        let result = RunResult {
            moves,
            outcome,
            lasted: self.cluster.now,
            began: self.start,
            counts: self.clients.ops.history().counts(),
            unproven: self.unproven,
            coverage: self.cluster.coverage.clone(),
            digest,
            faults: self.nemesis.applied(),
            disk_calls: self.cluster.nodes.iter().map(|node| node.disk.calls()).collect(),
            trace: self.cluster.trace.map(|lines| as_text(&lines, self.start)),
        };
        ObservedRun { result, failures, history: self.clients.ops.into_history() }
    }
}

fn is_settled<M: Machine>(node: &Node<M>) -> bool {
    let both = node.background.as_ref().zip(node.replica.as_ref());
    both.is_none_or(|(background, replica)| background.is_settled(replica))
}

/// Formats the trace, with one line per event. Timestamps are relative to `start`, with microsecond
/// precision.
fn as_text(lines: &[(u64, String)], start: u64) -> String {
    let mut text = String::new();
    for (time, line) in lines {
        let sign = if *time < start { "-" } else { "" };
        let micros = time.abs_diff(start) / 1000;
        let (seconds, rest) = (micros / 1_000_000, micros % 1_000_000);
        writeln!(text, "{sign}{seconds}.{rest:06}s {line}").expect("writing to a string succeeds");
    }
    text
}

/// Converts a duration to nanoseconds, saturating at `u64::MAX`.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
