//! A simulated cluster operator who replaces members, promotes learners and transfers leadership.
//!
//! Like a person who lists the members, the operator sees the committed membership. It has at most one
//! request in flight. Each action depends on the cluster's state rather than on earlier actions, so lost
//! responses are harmless:
//! 1. A removed member is switched off, sometimes after a while, during which it may disturb the others.
//! 2. If the cluster has added a member for a vacant slot, a new machine with an empty disk starts there. A
//!    member that no slot waits for is removed again.
//! 3. A member is removed if its slot [should be vacated](Operator::vacate_slot), or if its disk is
//!    permanently corrupt. The node later rejoins with a new member ID.
//! 4. Learners are promoted to voters, one by one or all in one step.
//!
//! If none of these apply, the operator may make an optional request: transfer leadership, temporarily demote
//! a voter, or replace a member in one step.
//!
//! The operator avoids memberships in which the nodes with intact disks have no quorum. The leader has a
//! similar check, but it only knows which nodes it has heard from recently, not which disks are corrupt.

use bytes::Bytes;
use nemesis::NodeId as Slot;
use raft::{Change, Membership, NodeId};
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use replica::{Call, CallId, CallOutcome};

use crate::cluster::node::NodeState;
use crate::cluster::second_core::SecondCore as _;
use crate::cluster::{SimCluster, index_of, slot_at};
use crate::run::settings::OperatorRequest;
use crate::system::{Machine, Removal};

/// The minimum interval between two checks by the operator, in nanoseconds.
pub(crate) const POLL_INTERVAL: u64 = 50_000_000;
/// The timeout for the operator's requests, in nanoseconds.
const RESPONSE_TIMEOUT: u64 = 2_000_000_000;
/// How long a membership change may still take effect if there was no response, in nanoseconds.
const PENDING_CHANGE_TIMEOUT: u64 = 10_000_000_000;
/// The start of the call ID range for the operator's requests.
const FIRST_CALL: u64 = 1 << 48;

/// A simulated administrator who changes the cluster's membership and transfers leadership.
pub(crate) struct Operator {
    rng: ChaCha8Rng,
    calls: u64,
    pending: Option<Pending>,
    /// For each slot (machine position), whether its member should be removed.
    to_vacate: Vec<bool>,
    /// For each slot whose member has been removed but still runs, the time at which to switch it off.
    lingering: Vec<Option<u64>>,
    /// The schedule for random extra requests, as (approximate interval in nanoseconds, next due time,
    /// allowed kinds).
    optional: Option<(u64, u64, OperatorRequest)>,
    /// True once faults have ended. The operator then makes no more random requests, and shuts down removed
    /// members immediately.
    finishing: bool,
}

struct Pending {
    call: CallId,
    until: u64,
}

/// A request that the operator has decided to make.
enum Todo<Q> {
    /// A call that updates the state machine for a member's removal, for example to hand over its cache
    /// shards.
    Prepare(Call<Q>),
    Change(Vec<Change>),
    Transfer(Option<NodeId>),
}

impl Operator {
    /// Creates an operator for `slots` machines. `optional` enables random extra requests, and gives their
    /// approximate interval in nanoseconds and the allowed kinds.
    pub(crate) fn new(slots: usize, optional: Option<(u64, OperatorRequest)>, rng: ChaCha8Rng) -> Operator {
        let optional = optional.map(|(every, requests)| (every.max(POLL_INTERVAL), 0, requests));
        Operator {
            rng,
            calls: FIRST_CALL,
            pending: None,
            to_vacate: vec![false; slots],
            lingering: vec![None; slots],
            optional,
            finishing: false,
        }
    }

    /// Marks the member that runs in `slot` (a machine position) for removal from the cluster.
    pub(crate) fn vacate_slot(&mut self, slot: Slot) {
        self.to_vacate[index_of(slot)] = true;
    }

    /// Undoes `vacate_slot`, so that the operator adds a new member if `slot` is vacant.
    pub(crate) fn refill_slot(&mut self, slot: Slot) {
        self.to_vacate[index_of(slot)] = false;
    }

    /// Whether the member of this slot is being replaced.
    pub(crate) fn is_replacing<M: Machine>(&self, slot: Slot, cluster: &SimCluster<M>) -> bool {
        let vacant = cluster.nodes[index_of(slot)].state == NodeState::Vacant;
        vacant || self.to_vacate[index_of(slot)] || self.lingering[index_of(slot)].is_some()
    }

    /// Restricts the operator to the changes that restore a full cluster.
    pub(crate) fn finish(&mut self) {
        self.finishing = true;
        self.to_vacate.fill(false);
    }

    /// Counts the problems that the operator still has to fix, such as a vacant slot, a corrupt disk, a node
    /// that isn't a voter, or a joint membership.
    pub(crate) fn open_tasks<M: Machine>(cluster: &SimCluster<M>) -> u64 {
        let members = &cluster.members.1;
        let out_of_order = |(at, node): (usize, &crate::cluster::node::Node<M>)| {
            let vacant = node.state == NodeState::Vacant;
            u64::from(!members.voters().contains(node.id))
                + u64::from(vacant || Operator::has_lost_disk(cluster, at))
                + u64::from(matches!(removal(cluster, node.id), Some(Removal::Due | Removal::Wait)))
        };
        let slots: u64 = cluster.nodes.iter().enumerate().map(out_of_order).sum();
        let orphans =
            members.nodes().into_iter().filter(|id| cluster.index_of_member(*id).is_none()).count() as u64;
        slots + orphans + u64::from(members.is_joint())
    }

    /// Handles a response. Returns false if the call wasn't made by the operator.
    pub(crate) fn on_answer<M: Machine>(
        &mut self,
        cluster: &mut SimCluster<M>,
        call: CallId,
        outcome: &CallOutcome<M::Reply>,
    ) -> bool {
        if call.0 < FIRST_CALL {
            return false;
        }
        cluster.trace_line(|| format!("the operator receives {outcome:?}"));
        if self.pending.as_ref().is_some_and(|pending| pending.call == call) {
            self.pending = None;
            match outcome {
                CallOutcome::Unknown(_) => {}
                CallOutcome::Leads(_) => cluster.coverage.transfers += 1,
                _ => cluster.membership_unsure_until = 0,
            }
        }
        true
    }

    /// Checks the cluster, and makes at most one request.
    pub(crate) fn act<M: Machine>(&mut self, cluster: &mut SimCluster<M>) {
        self.remove_machines(cluster);
        Operator::start_new_members(cluster);
        let now = cluster.now;
        if self.pending.take_if(|pending| pending.until <= now).is_some() {
            cluster.trace_line(|| "the operator receives no answer".to_owned());
        }
        if self.pending.is_none()
            && let Some(todo) = self.todo(cluster)
        {
            self.ask(cluster, todo);
        }
    }

    fn remove_machines<M: Machine>(&mut self, cluster: &mut SimCluster<M>) {
        for at in 0..cluster.nodes.len() {
            let node = &cluster.nodes[at];
            let left = node.state != NodeState::Vacant && cluster.members.1.removed(node.id);
            if !left {
                self.lingering[at] = None;
                continue;
            }
            // Let one in three removed members keep running for up to 3 s, so that it can disturb the
            // cluster.
            let until = *self.lingering[at].get_or_insert_with(|| {
                let stays = self.rng.random_ratio(1, 3);
                cluster.now + if stays { self.rng.random_range(0..3_000_000_000) } else { 0 }
            });
            if until <= cluster.now || self.finishing {
                self.lingering[at] = None;
                cluster.vacate(at);
            }
        }
    }

    fn start_new_members<M: Machine>(cluster: &mut SimCluster<M>) {
        let members = cluster.members.1.clone();
        for at in 0..cluster.nodes.len() {
            if cluster.nodes[at].state == NodeState::Vacant
                && let Some(id) = new_member_for(&members, cluster, at)
            {
                cluster.occupy(at, id);
            }
        }
    }

    /// True if the node at index `at` failed to start because its disk is corrupt.
    fn has_lost_disk<M: Machine>(cluster: &SimCluster<M>, at: usize) -> bool {
        matches!(cluster.nodes[at].state, NodeState::FailedToStart(_))
    }

    fn todo<M: Machine>(&mut self, cluster: &SimCluster<M>) -> Option<Todo<M::Query>> {
        let members = &cluster.members.1;
        if members.is_joint() {
            return None; // the leader ends a joint membership by itself
        }
        if let Some(call) = newest(cluster).and_then(|machine| machine.follow_members(members)) {
            return Some(Todo::Prepare(call));
        }
        let required_change = self.required_change(cluster, members);
        let changes = match required_change {
            Some(changes) => changes,
            None => match self.optional_request(cluster, members)? {
                Todo::Change(changes) => changes,
                other => return Some(other),
            },
        };
        let next = members.change(&changes).ok()?;
        let removed = changes.iter().filter_map(|change| match change {
            Change::Remove(node) => removal(cluster, *node),
            _ => None,
        });
        for removal in removed {
            match removal {
                Removal::Free | Removal::Due => {}
                // Start handing over the member's data only if a healthy quorum would remain, and no disk
                // fault could crash a node meanwhile.
                Removal::First(call)
                    if next.decide(&cluster.sound_members())
                        && cluster.nodes.iter().all(|node| !node.has_disk_fault) =>
                {
                    return Some(Todo::Prepare(call));
                }
                Removal::First(_) | Removal::Wait => return None,
            }
        }
        self.allows(cluster, members, &next).then_some(Todo::Change(changes))
    }

    /// True if the nodes with intact disks would form a quorum of `next`.
    ///
    /// For the cache, once faults have ended, a quorum of running nodes is enough, even with corrupt disks.
    /// This lets the operator replace a node that has already handed over all its data.
    fn allows<M: Machine>(&self, cluster: &SimCluster<M>, members: &Membership, next: &Membership) -> bool {
        let runs = |id: &NodeId| cluster.index_of_member(*id).is_some_and(|at| cluster.nodes[at].is_alive());
        let running = members.nodes().into_iter().filter(runs).collect();
        next.decide(&cluster.sound_members()) || M::Second::EXISTS && self.finishing && next.decide(&running)
    }

    /// Returns the next membership change needed to reach the desired state, if any.
    fn required_change<M: Machine>(
        &mut self,
        cluster: &SimCluster<M>,
        members: &Membership,
    ) -> Option<Vec<Change>> {
        let is_vacant = |at: usize| cluster.nodes[at].state == NodeState::Vacant;
        let orphan = members.nodes().into_iter().find(|id| {
            cluster.index_of_member(*id).is_none()
                && !indices(cluster).any(|at| new_member_for(members, cluster, at) == Some(*id))
        });
        if let Some(id) = orphan {
            return Some(vec![Change::Remove(id)]);
        }
        // Honor `to_vacate` only if the remaining voters would be a majority of the full cluster size. Other
        // removals, such as after disk corruption, have no such limit.
        let enough = members.voters().len() > cluster.nodes.len() / 2 + 1;
        let leaves = |at: &usize| {
            let wanted = (enough && self.to_vacate[*at])
                || Operator::has_lost_disk(cluster, *at)
                || matches!(removal(cluster, cluster.nodes[*at].id), Some(Removal::Due));
            wanted && !is_vacant(*at) && members.contains(cluster.nodes[*at].id)
        };
        // For the cache, prefer a node whose removal leaves a healthy quorum, because other removals have to
        // wait.
        let can_leave = |at: &usize| {
            let next = members.change(&[Change::Remove(cluster.nodes[*at].id)]);
            M::Second::EXISTS && next.is_ok_and(|next| self.allows(cluster, members, &next))
        };
        let first = indices(cluster).filter(leaves).find(can_leave);
        if let Some(at) = first.or_else(|| indices(cluster).find(leaves)) {
            return Some(vec![Change::Remove(cluster.nodes[at].id)]);
        }
        if let Some(at) = indices(cluster).find(|at| is_vacant(*at) && !self.to_vacate[*at]) {
            let context = slot_context(at);
            // Don't add a voter directly to a single-voter cluster. Committing the change would need the new
            // node, which only starts after the commit.
            let votes = self.rng.random_ratio(1, 8) && members.voters().len() > 1;
            return Some(vec![if votes {
                Change::AddVoter { context }
            } else {
                Change::AddLearner { context }
            }]);
        }
        let learners: Vec<Change> = members.learners().iter().map(|id| Change::Promote(*id)).collect();
        // While faults are active, usually postpone the promotion, so that the cluster runs with learners for
        // a while.
        let keeps_learning = !self.finishing && self.rng.random_ratio(3, 4);
        match learners.len() {
            0 => None,
            _ if keeps_learning => None,
            1 => Some(learners),
            _ if self.rng.random_ratio(1, 2) => Some(learners),
            _ => Some(learners[..1].to_vec()),
        }
    }

    /// Returns a random extra request if one is due: a leadership transfer, a demotion or a replacement.
    fn optional_request<M: Machine>(
        &mut self,
        cluster: &SimCluster<M>,
        members: &Membership,
    ) -> Option<Todo<M::Query>> {
        let (every, next, requests) = self.optional.as_mut().filter(|_| !self.finishing)?;
        if cluster.now < *next {
            return None;
        }
        *next = cluster.now + self.rng.random_range(*every / 2..*every * 2);
        let in_order = Operator::open_tasks(cluster) == 0 && !self.to_vacate.contains(&true);
        let mut voters: Vec<NodeId> = members.voters().iter().collect();
        let rng = &mut self.rng;
        let one = *voters.choose(rng)?;
        let kind = match (rng.random_range(0..10), *requests) {
            (kind, OperatorRequest::Any) => kind,
            (kind, OperatorRequest::Members) => kind % 5 + 5,
            (_, OperatorRequest::Leader) => 0,
        };
        if kind < 5 || !in_order || voters.len() < 3 {
            if *requests == OperatorRequest::Members {
                return None;
            }
            return Some(Todo::Transfer(rng.random_ratio(7, 8).then_some(one)));
        }
        let context = slot_context(cluster.index_of_member(one)?);
        voters.retain(|voter| *voter != one);
        let other = *voters.choose(rng)?;
        Some(Todo::Change(match kind {
            5 | 6 => vec![Change::Demote(one)],
            7 if voters.len() > 2 => vec![Change::Demote(one), Change::Demote(other)],
            7 | 8 => vec![Change::Remove(one), Change::AddVoter { context }],
            _ => vec![Change::Remove(one), Change::AddLearner { context }],
        }))
    }

    fn ask<M: Machine>(&mut self, cluster: &mut SimCluster<M>, todo: Todo<M::Query>) {
        let leader = cluster.leader();
        let alive: Vec<usize> = indices(cluster).filter(|at| cluster.nodes[*at].is_alive()).collect();
        let any_node = alive.choose(&mut self.rng).copied();
        let (at, call) = match todo {
            Todo::Transfer(to) => (leader, Call::Transfer(to)),
            Todo::Prepare(call) => (leader.or(any_node), call),
            Todo::Change(changes) => {
                let at = if self.rng.random_ratio(1, 2) { leader.or(any_node) } else { any_node };
                cluster.membership_unsure_until = cluster.now + PENDING_CHANGE_TIMEOUT;
                // Like the admin commands, make the request conditional on the membership being unchanged.
                let since = Change::Since(cluster.members.0);
                // Omit the condition if it would change the runs of seeds that have been published. Workloads
                // with background work have no published seeds, so they always include it.
                let since = (!M::HAS_PUBLISHED_SEEDS || cluster.config.has_background).then_some(since);
                (at, Call::Change(since.into_iter().chain(changes).collect()))
            }
        };
        let Some(at) = at else { return };
        self.calls += 1;
        let name = CallId(self.calls);
        cluster.trace_line(|| format!("the operator asks {} for {call:?}", describe_slot(at)));
        cluster.call(at, name, call);
        self.pending = Some(Pending { call: name, until: cluster.now + RESPONSE_TIMEOUT });
    }

    /// Handles a call that couldn't connect to its node. Returns false if the call wasn't made by the
    /// operator.
    pub(crate) fn on_rejected(&mut self, call: CallId) -> bool {
        let is_own = call.0 >= FIRST_CALL;
        if is_own {
            self.pending = self.pending.take_if(|pending| pending.call != call);
        }
        is_own
    }

    /// The time until the operator acts again, in nanoseconds.
    pub(crate) fn next_poll_in(&mut self) -> u64 {
        POLL_INTERVAL + u64::from(self.rng.next_u32() % 20_000_000)
    }
}

/// Asks the most up-to-date state machine what must happen before `member` can be removed. Returns `None` if
/// all nodes are down.
fn removal<M: Machine>(cluster: &SimCluster<M>, member: NodeId) -> Option<Removal<M::Query>> {
    let is_lost = cluster.index_of_member(member).is_some_and(|at| Operator::has_lost_disk(cluster, at));
    Some(newest(cluster)?.removal(member, is_lost))
}

/// Returns the state machine of the node that has applied the most entries.
fn newest<M: Machine>(cluster: &SimCluster<M>) -> Option<&M> {
    let replicas = cluster.nodes.iter().filter_map(|node| node.replica.as_ref());
    replicas.max_by_key(|replica| replica.status().applied).map(replica::Replica::machine)
}

fn indices<M: Machine>(cluster: &SimCluster<M>) -> std::ops::Range<usize> {
    0..cluster.nodes.len()
}

fn describe_slot(at: usize) -> String {
    format!("the node in slot {}", slot_at(at))
}

/// Returns the metadata to store with a new Raft member: the name of the slot in which it will run.
fn slot_context(at: usize) -> Bytes {
    Bytes::from(slot_at(at).to_string())
}

/// Returns the member that was added for the vacant slot at index `at` but hasn't started yet. If there are
/// several, returns the newest.
fn new_member_for<M: Machine>(members: &Membership, cluster: &SimCluster<M>, at: usize) -> Option<NodeId> {
    if cluster.nodes[at].state != NodeState::Vacant {
        return None;
    }
    let name = slot_context(at);
    let added = |id: &NodeId| cluster.index_of_member(*id).is_none() && members.context(*id) == Some(&name);
    members.nodes().into_iter().rfind(added)
}
