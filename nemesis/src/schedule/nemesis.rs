//! Plays a schedule: decides what to do next, from the time and the observed state of the cluster.
//!
//! The runner polls the nemesis every few milliseconds, and the simulator polls it at each step of virtual
//! time. Each fault is recorded with its actual nodes and times, so that [`Nemesis::replay`] can return a
//! schedule that repeats the run.
//!
//! A step that is due may have to wait for a leader to be known. It also waits for any other fault on the
//! same node or link, because healing one fault must not undo another. After waiting at least as long as it
//! would have lasted, the step is skipped and reported, so that the run doesn't appear to have tested it. A
//! step with a [`Moment`] also waits for that moment, for as long as its end time allows.

mod extension;
mod injection;
mod replay;
mod requests;
mod triggers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use crate::aim::Aim;
use crate::aim::shape::Impossible;
use crate::fault::{Claim, Fault};
use crate::ids::{NodeId, Nodes, Time};
use crate::roles::Roles;
use crate::schedule::chain_style::ChainStyle;
use crate::schedule::cue::{AwaitedReaction, Trigger};
use crate::schedule::moment::Moment;
use crate::schedule::{AppliedFault, End, Schedule, Start, Step};

/// The polling interval while a step waits for an event whose time is unknown.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The RNG stream of step 0. Step `i` samples its durations from this stream plus `i`. The lower streams are
/// used to choose nodes.
const FIRST_STEP_STREAM: u64 = 1 << 40;

/// The next action for the caller to take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Turn {
    /// Inject this fault.
    Inject(Fault),
    /// Heal this fault, which was injected before.
    Heal(Fault),
    /// Report that this fault was skipped. The string explains why.
    Skip(Aim, String),
    /// Wait until this time.
    Wait(Time),
    /// The schedule has finished.
    Done,
}

/// The observed state of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Seen {
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The number of ops that clients have invoked.
    pub ops: u64,
    /// How many times the leadership has changed.
    pub leader_changes: u64,
}

/// Why a step has not begun.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Obstacle {
    /// The target can't be resolved, for example because no leader is known or there are too few nodes.
    Impossible(Impossible),
    /// This other fault is active on the same node or link.
    Clash(Fault),
    /// The step's end time passed before it could start.
    Late,
    /// The caller is holding the fault back until the system recovers.
    NotRecovered,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Impossible(why) => why.fmt(f),
            Obstacle::Clash(other) if !other.kind().is_generic() => {
                write!(f, "`{other}` was active on the same node")
            }
            Obstacle::Clash(other) => write!(f, "`{other}` was active on the same node or link"),
            Obstacle::Late => f.write_str("its end time had already passed"),
            Obstacle::NotRecovered => f.write_str("the system had not recovered from earlier faults"),
        }
    }
}

/// Plays a schedule, telling its caller when to inject and heal each fault.
#[derive(Clone, Debug)]
pub struct Nemesis {
    roles: Roles,
    /// The leader of each role except the default role.
    leaders: BTreeMap<String, NodeId>,
    seed: u64,
    /// No step repeats after this time.
    horizon: Time,
    steps: Vec<Planned>,
    /// Steps that start or repeat at a known time, ordered by time and then by index.
    timed: BTreeSet<(Time, usize)>,
    /// Steps that start after an event or a number of ops.
    watched: Vec<usize>,
    /// Steps that should have started, but have to wait.
    due: VecDeque<Due>,
    /// The number of leader changes when `decide` was first called. If the first step waits for a leader
    /// change, it counts from here.
    baseline: Option<u64>,
    /// All faults injected so far, in order.
    applied: Vec<BegunStep>,
    /// Indexes into `applied` of the unhealed faults, oldest first. Their `until` is the planned heal time.
    active: Vec<usize>,
    /// Maps each resource that an active fault has claimed to the fault's index in `applied`.
    claimed: BTreeMap<Claim, usize>,
    /// The step that most recently began or was skipped.
    latest: Option<Due>,
    /// The number of successful writes so far.
    writes: u64,
    /// The time of the latest heal, and the number of successful writes at that time.
    latest_heal: (Time, u64),
    /// The node that the latest fault stopped, isolated or ran maintenance on, if there was exactly one.
    latest_victim: Option<NodeId>,
    /// True if all nodes have been seen serving since the latest heal.
    has_recovered: bool,
    /// How long a step without a fixed end waits for the system to recover from earlier faults.
    recovery_wait: Duration,
}

/// A step and its state.
#[derive(Clone, Debug)]
struct Planned {
    step: Step,
    rng: ChaCha8Rng,
    /// True if the step's start condition has been met at least once.
    started: bool,
    /// Set once the step has begun or been skipped, to the run's number of leader changes at that time. The
    /// next step's start condition depends on it.
    settled: Option<u64>,
}

impl Planned {
    fn new(step: Step, index: usize, seed: u64) -> Planned {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(FIRST_STEP_STREAM + index as u64);
        Planned { step, rng, started: false, settled: None }
    }
}

/// A step whose fault has been injected.
#[derive(Clone, Debug)]
struct BegunStep {
    at: Time,
    until: Time,
    fault: Fault,
    /// The index of the fault's step.
    step: usize,
    /// The leader change or failover that the heal is waiting for. Cleared once it has occurred.
    reaction: Option<AwaitedReaction>,
    /// The fault and target to record for a replay. See `aim_to_repeat`.
    aim: Aim,
    /// If an event inside a node triggered the fault: the time at which the step started waiting, and the
    /// event.
    waited: Option<(Time, Moment)>,
    /// How long the step was delayed by waiting for a [`Moment`] that never occurred. Zero in all other
    /// cases.
    missed_moment_wait: Duration,
    /// True if the fault overlapped a fault of the same kind that targeted the leader. A replay must then
    /// choose the nodes again, because the leader may differ.
    overlaps_leader_fault: bool,
}

/// A step whose start condition holds, but whose fault hasn't been injected yet.
#[derive(Clone, Debug)]
struct Due {
    index: usize,
    since: Time,
    end: DueEnd,
    /// The time at which the step is skipped if it still hasn't begun.
    deadline: Time,
    why: Obstacle,
    /// True if the deadline was extended to let the system recover.
    is_extended: bool,
    /// The nemesis's state at the last failed attempt to start this step. The step isn't retried until that
    /// state changes.
    failed_in: Option<State>,
    /// Set while the step is ready and only waits for its [`Moment`], an event inside a node.
    watch: Option<Watch>,
}

/// The state of a step that is waiting for an event inside one of `nodes`.
#[derive(Clone, Debug)]
struct Watch {
    nodes: Nodes,
    since: Time,
    /// The event, once it has occurred.
    come: Option<Moment>,
}

/// The inputs that determine whether a due step can begin. Random choices are deterministic, so there is no
/// point in retrying until this state changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct State {
    begun: usize,
    lasting: usize,
    leader: Option<NodeId>,
}

#[derive(Clone, Copy, Debug)]
enum DueEnd {
    Until(Time),
    Lasting(Duration),
}

impl Nemesis {
    /// Prepares to play this schedule in a run that ends at `limit`. The seed determines all random choices.
    /// [`Seen::leader`] is the leader of the default role.
    pub fn playing(schedule: Schedule, roles: Roles, seed: u64, limit: Time) -> Nemesis {
        let nodes = roles.default_role().nodes().len();
        let horizon = schedule.until.map_or(limit, |until| until.min(limit));
        let drawn = schedule.random.into_iter().flat_map(|random| random.draw(seed, nodes, horizon));
        let steps = schedule.steps.into_iter().chain(drawn);
        let planned = steps.enumerate().map(|(index, step)| Planned::new(step, index, seed));
        let mut nemesis = Nemesis {
            roles,
            leaders: BTreeMap::new(),
            seed,
            horizon,
            steps: planned.collect(),
            timed: BTreeSet::new(),
            watched: Vec::new(),
            due: VecDeque::new(),
            baseline: None,
            applied: Vec::new(),
            active: Vec::new(),
            claimed: BTreeMap::new(),
            latest: None,
            writes: 0,
            latest_heal: (Time::default(), 0),
            latest_victim: None,
            has_recovered: false,
            recovery_wait: ChainStyle::default().recovery_wait(),
        };
        for (index, planned) in nemesis.steps.iter().enumerate() {
            match planned.step.start {
                Start::At(at) => drop(nemesis.timed.insert((at, index))),
                Start::After(_) | Start::When(_) => nemesis.watched.push(index),
            }
        }
        nemesis
    }

    /// Sets the timeout for the recovery between faults from the failover and recovery times in `style`.
    #[must_use]
    pub fn with_waits_for(self, style: ChainStyle) -> Nemesis {
        Nemesis { recovery_wait: style.recovery_wait(), ..self }
    }

    /// Records the current leader of a role other than the default one.
    pub fn observe_leader(&mut self, role: &str, leader: Option<NodeId>) {
        let before = match leader {
            Some(leader) => self.leaders.insert(role.to_owned(), leader),
            None => self.leaders.remove(role),
        };
        if before != leader {
            self.due.iter_mut().for_each(|due| due.failed_in = None);
        }
    }

    /// Records how many writes have succeeded so far.
    pub fn observe_writes(&mut self, writes: u64) {
        self.writes = writes;
    }

    /// Records that a heal is still in progress, such as a slow restart. [`Trigger::Serving`] waits for a
    /// later write.
    pub fn observe_unfinished_heal(&mut self, now: Time) {
        self.latest_heal = (now, self.writes);
    }

    /// Updates whether the cluster has recovered. The readiness check `all_nodes_serve` is only called if its
    /// result could start a step that waits for [`Trigger::Recovered`].
    pub fn observe_recovery(&mut self, now: Time, all_nodes_serve: impl FnOnce() -> bool) {
        let is_waiting = |index: &usize| {
            let trigger = self.steps[*index].step.start_cue.map(|cue| cue.trigger);
            trigger == Some(Trigger::Recovered) && self.has_occurred(Trigger::Serving, *index, now)
        };
        if self.watched.iter().any(is_waiting) {
            self.has_recovered = all_nodes_serve();
        }
    }

    /// Returns the events inside nodes that due steps are waiting for, as (step index, event, nodes to
    /// watch).
    pub fn awaited_moments(&self) -> impl Iterator<Item = (usize, &Moment, Nodes)> {
        self.due.iter().filter(|due| !self.is_request_step(due.index)).filter_map(|due| {
            let moment = self.steps[due.index].step.moment.as_ref()?;
            Some((due.index, moment, due.watch.as_ref()?.nodes.clone()))
        })
    }

    /// Returns the fault and target of the step with this index, such as an index from
    /// [`Nemesis::awaited_moments`].
    pub fn aim_of_step(&self, step: usize) -> Aim {
        self.steps[step].step.aim.clone()
    }

    /// Records that the [trigger event](Nemesis::awaited_moments) of the step with this index has occurred.
    /// The replay waits for `moment`. For example, a wait for any rare operation is recorded as the rename
    /// that matched.
    pub fn moment_has_come(&mut self, step: usize, moment: Moment) {
        let due = self.due.iter_mut().find(|due| due.index == step);
        if let Some(watch) = due.and_then(|due| due.watch.as_mut()) {
            watch.come = Some(moment);
        }
    }

    /// Updates [`Nemesis::awaited_moments`] with the steps that the latest [`Turn`] has unblocked. Call this
    /// before executing that action. Otherwise, a restarted node could make the awaited call before it is
    /// being watched.
    pub fn await_due_moments(&mut self, now: Time, seen: &Seen) {
        self.follow_cues(now, seen);
        let ready: Vec<_> = self.timed.range(..=(now, usize::MAX)).copied().collect();
        for (at, index) in ready {
            if self.steps[index].step.moment.is_some() && self.due.iter().all(|due| due.index != index) {
                self.timed.remove(&(at, index));
                self.make_due(index, at, now);
            }
        }
        for turn in 0..self.due.len() {
            if let Ok(fault) = self.resolve(&self.steps[self.due[turn].index].step, seen) {
                self.waits_for_moment(turn, now, &fault);
            }
        }
    }

    /// Delays the rest of the schedule by this duration, including the heals of active faults.
    pub fn postpone(&mut self, by: Duration) {
        self.horizon = self.horizon.after(by);
        self.timed = self.timed.iter().map(|(at, index)| (at.after(by), *index)).collect();
        for planned in &mut self.steps {
            if let End::Until(until) = &mut planned.step.end {
                *until = until.after(by);
            }
        }
        for due in &mut self.due {
            due.deadline = due.deadline.after(by);
            if let DueEnd::Until(until) = &mut due.end {
                *until = until.after(by);
            }
        }
        for index in &self.active {
            let until = &mut self.applied[*index].until;
            *until = until.after(by);
        }
    }

    /// Returns the next action. The caller executes it and then calls this method again.
    ///
    /// A fault is delayed while `may_begin` returns false for it, because some systems must recover from one
    /// fault before they can survive another.
    pub fn next_turn(&mut self, now: Time, seen: &Seen, may_begin: &mut dyn FnMut(&Fault) -> bool) -> Turn {
        self.baseline.get_or_insert(seen.leader_changes);
        self.follow_cues(now, seen);
        if let Some(turn) = self.active.iter().position(|index| self.applied[*index].until <= now) {
            return Turn::Heal(self.heal(turn, now));
        }
        if let Some(skip) = self.start(now, seen) {
            return skip;
        }
        self.expire_request_steps(now, seen);
        for turn in 0..self.due.len() {
            if !self.is_request_step(self.due[turn].index)
                && let Some(decided) = self.try_begin(turn, now, seen, may_begin)
            {
                return decided;
            }
        }
        self.wait(now)
    }

    /// Ends the schedule, and returns the faults that must still be healed.
    pub fn finish(&mut self, now: Time) -> Vec<Fault> {
        self.abandon_waiting_steps();
        let mut broken = Vec::new();
        while !self.active.is_empty() {
            broken.push(self.heal(0, now));
        }
        broken
    }

    /// Returns the faults injected so far, in order.
    pub fn applied(&self) -> Vec<AppliedFault> {
        let applied = self.applied.iter().map(|done| AppliedFault {
            at: done.at,
            until: done.until,
            fault: done.fault.clone(),
        });
        applied.collect()
    }

    /// Returns the start condition and the fault of each step that has neither begun nor been skipped.
    pub fn waiting_aims(&self) -> impl Iterator<Item = (Start, Aim)> {
        self.waiting_steps().map(|step| (self.steps[step].step.start, self.aim_of_step(step)))
    }

    /// Describes the fault and target role of each step in [`Nemesis::waiting_aims`].
    pub fn describe_waiting(&self) -> Vec<String> {
        self.waiting_steps().map(|index| self.roles.describe_step(&self.steps[index].step)).collect()
    }

    /// Describes the fault and target role of the step that most recently began or was skipped.
    pub fn describe_latest(&self) -> Option<String> {
        self.latest.as_ref().map(|due| self.roles.describe_step(&self.steps[due.index].step))
    }

    fn waiting_steps(&self) -> impl Iterator<Item = usize> {
        let timed = self.timed.iter().map(|(_, index)| *index);
        let unmet = timed.chain(self.watched.iter().copied()).filter(|index| !self.steps[*index].started);
        let due = self.due.iter().map(|due| due.index);
        due.chain(unmet).filter(|index| !self.is_request_step(*index))
    }

    fn skip(&mut self, turn: usize, seen: &Seen) -> Turn {
        let due = &self.due[turn];
        let skip = Turn::Skip(self.aim_of_step(due.index), due.why.to_string());
        self.settle(turn, seen);
        skip
    }

    /// Removes a step from the `due` queue once it has begun or been skipped.
    fn settle(&mut self, turn: usize, seen: &Seen) {
        self.steps[self.due[turn].index].settled.get_or_insert(seen.leader_changes);
        self.latest = self.due.remove(turn);
    }

    fn heal(&mut self, turn: usize, now: Time) -> Fault {
        self.latest_heal = (now, self.writes);
        self.has_recovered = false;
        let index = self.active.remove(turn);
        self.claimed.retain(|_, other| *other != index);
        let done = &mut self.applied[index];
        done.until = now.max(Time(done.at.0 + 1)); // faults in a schedule have a positive duration
        done.fault.clone()
    }

    /// Returns when to call again: at the next heal, start or deadline, or after `POLL_INTERVAL` if a step is
    /// waiting for an event.
    fn wait(&self, now: Time) -> Turn {
        let heals = self.active.iter().map(|index| self.applied[*index].until);
        let start = self.timed.first().map(|(at, _)| *at);
        let is_blocked = |due: &&Due| matches!(due.why, Obstacle::Clash(_));
        let given_up = self.due.iter().filter(is_blocked).map(|due| due.deadline);
        let awaits_reaction = self.active.iter().any(|index| self.applied[*index].reaction.is_some());
        let must_poll =
            awaits_reaction || !self.watched.is_empty() || !self.due.iter().all(|due| is_blocked(&due));
        let next_poll = must_poll.then(|| now.after(POLL_INTERVAL));
        heals.chain(start).chain(given_up).chain(next_poll).min().map_or(Turn::Done, Turn::Wait)
    }
}
