//! Plays a schedule: decides what to do next, from the time and the observed state of the cluster.
//!
//! The runner asks every few milliseconds, the simulator at each step of virtual time. Each fault is recorded
//! as it was resolved, with its actual times, so [`Nemesis::record`] is a schedule that repeats the run.
//!
//! A step that is due may have to wait: for a leader to be known, or for another fault on the same node or
//! link, since heals must not undo other faults. It waits as long as it would have lasted. Then it is skipped
//! and reported, so that the run does not seem to have tested it. A step with a [`Moment`] also waits for that, for as
//! long as its end allows.

mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use crate::aim::Aim;
use crate::aim::shape::Impossible;
use crate::fault::{Claim, Fault};
use crate::ids::{NodeId, Nodes, Time, list};
use crate::roles::{Roles, Scope, Targets};
use crate::schedule::file::Note;
use crate::schedule::moment::Moment;
use crate::schedule::{AppliedFault, End, Happening, Schedule, Start, Step};

/// The time until the next call if a step waits for something that has no known time.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The least time that a step waits before it is skipped, if it has no fixed end.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);
/// How long a step without a fixed end waits until the system has recovered from earlier faults.
const RECOVERY: Duration = Duration::from_secs(10);
/// How many times a role is resolved to random nodes before the step waits for busy ones.
const RESOLVE_ATTEMPTS: usize = 8;
/// Steps draw their durations from these random streams, apart from the choice of nodes.
const FIRST_STEP_STREAM: u64 = 1 << 40;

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

/// What to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Inject this fault.
    Inject(Fault),
    /// Heal this fault, which was injected before.
    Heal(Fault),
    /// Report that this was skipped, with the reason.
    Skip(Aim, GivenUp),
    /// Nothing until this moment.
    Wait(Time),
    /// Nothing any more.
    Done,
}

/// Why a fault was skipped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GivenUp {
    /// No node had the role, or there are too few nodes.
    Impossible(Impossible),
    /// This fault worked on the same node or link all the time.
    Clash(Fault),
    /// Its time was over before it could start.
    Late,
    /// The caller [refused](Nemesis::next_if) it all the time.
    NotRecovered,
}

impl fmt::Display for GivenUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GivenUp::Impossible(why) => why.fmt(f),
            GivenUp::Clash(other) => write!(f, "`{other}` was active on the same node or link"),
            GivenUp::Late => f.write_str("its time was over"),
            GivenUp::NotRecovered => f.write_str("the system had not recovered from earlier faults"),
        }
    }
}

/// A schedule in progress.
#[derive(Clone, Debug)]
pub struct Nemesis {
    roles: Roles,
    /// The leaders of other roles than the default one.
    leaders: BTreeMap<String, NodeId>,
    seed: u64,
    /// Nothing repeats after this moment.
    horizon: Time,
    steps: Vec<Planned>,
    /// Steps that start or repeat at a known time, by that time and in the order of the list.
    timed: BTreeSet<(Time, usize)>,
    /// Steps that start after an event or a number of ops.
    watched: Vec<usize>,
    /// Steps that should have started, but have to wait.
    due: VecDeque<Due>,
    /// The number of leader changes at the first call.
    baseline: Option<u64>,
    /// All faults so far, in the order of their start.
    applied: Vec<AppliedFault>,
    /// The aim of each of them.
    aims: Vec<Aim>,
    /// The names of those that stand for a fault of the user, by their index.
    own: BTreeMap<usize, String>,
    /// The step that began or was skipped last.
    latest: Option<usize>,
    /// For those that began at a moment, by their index: since when they had waited, and for what.
    moments: BTreeMap<usize, (Time, Moment)>,
    /// The faults of other nodes, by their index, that were active together with one of the same kind that was aimed at
    /// the leader.
    beside_leader: BTreeSet<usize>,
    /// Those not healed yet, in the order of their start. Their `until` is the planned one.
    active: Vec<usize>,
    /// What these faults work on.
    claimed: BTreeMap<Claim, usize>,
}

/// A step and its state.
#[derive(Clone, Debug)]
struct Planned {
    step: Step,
    scope: Option<Scope>,
    moment: Option<Moment>,
    rng: ChaCha8Rng,
    /// Whether it was due at least once.
    started: bool,
    /// The number of leader changes when it first began or was skipped.
    settled: Option<u64>,
}

impl Planned {
    fn own_fault(&self) -> Option<&str> {
        self.scope.as_ref()?.own.as_deref()
    }
}

/// A step that is due.
#[derive(Clone, Debug)]
struct Due {
    index: usize,
    end: DueEnd,
    /// When it is skipped.
    deadline: Time,
    why: GivenUp,
    /// Whether the deadline was extended, since the system must recover first.
    is_extended: bool,
    /// The state in which it last failed to begin.
    failed_in: Option<State>,
    /// Present while nothing but its moment keeps it from beginning.
    watch: Option<Watch>,
}

/// The wait for a moment.
#[derive(Clone, Debug)]
struct Watch {
    nodes: Nodes,
    since: Time,
    has_come: bool,
}

/// All that decides whether a due step can begin. Random choices are deterministic, so in the same state the
/// result is the same.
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
    /// Prepares to play this schedule on these nodes, in a run that ends at `limit`. The seed determines all
    /// random choices.
    pub fn new(schedule: Schedule, nodes: Nodes, seed: u64, limit: Time) -> Nemesis {
        Nemesis::with_roles(schedule, Roles::single(nodes), &Targets::default(), seed, limit)
    }

    /// The same for a cluster with several kinds of nodes. [`Seen::leader`] is the leader of the default role.
    pub fn with_roles(
        schedule: Schedule,
        roles: Roles,
        targets: &Targets,
        seed: u64,
        limit: Time,
    ) -> Nemesis {
        let nodes = roles.default_role().nodes();
        let horizon = schedule.until.map_or(limit, |until| until.min(limit));
        let mut steps = schedule.steps;
        steps.extend(schedule.random.into_iter().flat_map(|random| random.draw(seed, nodes.len(), horizon)));
        let planned = targets.apply(steps).into_iter().enumerate().map(|(index, (step, scope))| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            rng.set_stream(FIRST_STEP_STREAM + index as u64);
            let moment = targets.moments.get(&index).cloned();
            Planned { step, scope, moment, rng, started: false, settled: None }
        });
        let steps: Vec<Planned> = planned.collect();
        let mut nemesis = Nemesis {
            roles,
            leaders: BTreeMap::new(),
            seed,
            horizon,
            timed: BTreeSet::new(),
            watched: Vec::new(),
            due: VecDeque::new(),
            baseline: None,
            applied: Vec::new(),
            aims: Vec::new(),
            own: BTreeMap::new(),
            latest: None,
            moments: BTreeMap::new(),
            beside_leader: BTreeSet::new(),
            active: Vec::new(),
            claimed: BTreeMap::new(),
            steps,
        };
        for (index, planned) in nemesis.steps.iter().enumerate() {
            match planned.step.start {
                Start::At(at) => drop(nemesis.timed.insert((at, index))),
                Start::After(_) | Start::When(_) => nemesis.watched.push(index),
            }
        }
        nemesis
    }

    /// Tells it the current leader of another role than the default one.
    pub fn observe_leader(&mut self, role: &str, leader: Option<NodeId>) {
        let before = match leader {
            Some(leader) => self.leaders.insert(role.to_owned(), leader),
            None => self.leaders.remove(role),
        };
        if before != leader {
            self.due.iter_mut().for_each(|due| due.failed_in = None);
        }
    }

    /// The moments that steps wait for now, each with the number of its step and the nodes to watch.
    pub fn awaited_moments(&self) -> impl Iterator<Item = (usize, &Moment, Nodes)> {
        self.due.iter().filter_map(|due| {
            let moment = self.steps[due.index].moment.as_ref()?;
            Some((due.index, moment, due.watch.as_ref()?.nodes.clone()))
        })
    }

    /// The kind of fault of a step with an [awaited moment](Nemesis::awaited_moments).
    #[doc(hidden)]
    pub fn kind_of_step(&self, step: usize) -> crate::Kind {
        self.steps[step].step.aim.kind()
    }

    /// The name of the user's fault that such a step stands for.
    #[doc(hidden)]
    pub fn own_fault_of_step(&self, step: usize) -> Option<&str> {
        self.steps[step].own_fault()
    }

    /// The name of the user's fault that the last [`Action::Inject`] or [`Action::Skip`] stands for.
    #[doc(hidden)]
    pub fn own_fault(&self) -> Option<&str> {
        self.own_fault_of_step(self.latest?)
    }

    /// Tells it that an [awaited moment](Nemesis::awaited_moments) has come.
    pub fn moment_has_come(&mut self, step: usize) {
        let due = self.due.iter_mut().find(|due| due.index == step);
        if let Some(watch) = due.and_then(|due| due.watch.as_mut()) {
            watch.has_come = true;
        }
    }

    /// Moves all that has not happened yet by this time, including the end of active faults.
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

    /// What to do now. The caller does it, and calls again.
    pub fn next(&mut self, now: Time, seen: &Seen) -> Action {
        self.next_if(now, seen, &mut |_| true)
    }

    /// Like [`next`](Nemesis::next), but a fault waits as long as `may_begin` refuses it: for systems that must recover
    /// from one fault before they can survive another.
    pub fn next_if(&mut self, now: Time, seen: &Seen, may_begin: &mut dyn FnMut(&Fault) -> bool) -> Action {
        self.baseline.get_or_insert(seen.leader_changes);
        if let Some(turn) = self.active.iter().position(|index| self.applied[*index].until <= now) {
            return Action::Heal(self.heal(turn, now));
        }
        if let Some((aim, why)) = self.start(now, seen) {
            return Action::Skip(aim, why);
        }
        for turn in 0..self.due.len() {
            if let Some(action) = self.try_begin(turn, now, seen, may_begin) {
                return action;
            }
        }
        self.wait(now)
    }

    /// Ends the schedule, and returns the faults that must still be healed.
    pub fn stop(&mut self, now: Time) -> Vec<Fault> {
        self.timed.clear();
        self.watched.clear();
        self.due.clear();
        let mut broken = Vec::new();
        while !self.active.is_empty() {
            broken.push(self.heal(0, now));
        }
        broken
    }

    /// Steps that have neither begun nor been skipped.
    pub fn waiting(&self) -> impl Iterator<Item = &Step> {
        self.waiting_with_names().map(|(step, _)| step)
    }

    /// The same, each with the name of the user's fault that it stands for.
    #[doc(hidden)]
    pub fn waiting_with_names(&self) -> impl Iterator<Item = (&Step, Option<&str>)> {
        self.waiting_steps().map(|index| (&self.steps[index].step, self.own_fault_of_step(index)))
    }

    fn waiting_steps(&self) -> impl Iterator<Item = usize> {
        let timed = self.timed.iter().map(|(_, index)| *index);
        let unmet = timed.chain(self.watched.iter().copied()).filter(|index| !self.steps[*index].started);
        let due = self.due.iter().map(|due| due.index);
        due.chain(unmet)
    }

    /// What was done so far, as a schedule that repeats it exactly.
    pub fn record(&self) -> Schedule {
        self.applied.iter().cloned().collect()
    }

    /// What was done so far, as a schedule that aims at the leader again.
    ///
    /// When a run on real processes is repeated, another node may lead. So faults that were aimed at the
    /// leader keep that aim, with the original nodes in a comment, and so do those of the same kind on other nodes
    /// meanwhile. Other random choices are replaced by their results.
    pub fn replay(&self) -> String {
        let steps = self.applied.iter().zip(&self.aims).enumerate().map(|(index, (done, aim))| {
            let mut exactly = Step::from(done.clone());
            let waited = self.moments.get(&index);
            if let Some((since, _)) = waited {
                exactly.start = Start::At(*since);
            }
            let keeps_role = aim.follows_leader() || self.beside_leader.contains(&index);
            let own = self.own.get(&index).map(String::as_str);
            let comment = keeps_role.then(|| match own {
                Some(name) => format!("{name} {}", list(done.fault.nodes())),
                None => done.fault.to_string(),
            });
            let note = Note { comment, moment: waited.map(|(_, moment)| moment), own };
            (if keeps_role { Step { aim: aim.clone(), ..exactly } } else { exactly }, note)
        });
        let (steps, notes): (Vec<Step>, Vec<_>) = steps.unzip();
        Schedule::from(steps).to_toml_noted(&notes)
    }

    /// All faults so far, in the order of their start.
    pub fn applied(&self) -> &[AppliedFault] {
        &self.applied
    }

    /// The faults that are not healed yet.
    pub fn active(&self) -> impl Iterator<Item = &Fault> {
        self.lasting().map(|done| &done.fault)
    }

    fn lasting(&self) -> impl Iterator<Item = &AppliedFault> {
        self.active.iter().map(|index| &self.applied[*index])
    }

    /// Makes all steps due whose start has come. If a repeated step is still waiting from the last time, that
    /// one is skipped.
    fn start(&mut self, now: Time, seen: &Seen) -> Option<(Aim, GivenUp)> {
        loop {
            let (at, index) = match self.timed.first() {
                Some((at, _)) if *at <= now => self.timed.pop_first()?,
                _ => {
                    let turn = self.watched.iter().position(|index| self.is_triggered(*index, seen))?;
                    (now, self.watched.remove(turn))
                }
            };
            let earlier = self.due.iter().position(|due| due.index == index);
            let given_up = earlier.and_then(|turn| self.settle(turn, seen));
            self.make_due(index, at, now);
            if let Some(due) = given_up {
                return Some((self.steps[index].step.aim.clone(), due.why));
            }
        }
    }

    fn is_triggered(&self, index: usize, seen: &Seen) -> bool {
        match self.steps[index].step.start {
            Start::At(_) => false,
            Start::After(ops) => seen.ops >= ops,
            Start::When(Happening::LeaderChanged) => {
                let since = if index == 0 { self.baseline } else { self.steps[index - 1].settled };
                since.is_some_and(|since| seen.leader_changes > since)
            }
        }
    }

    /// Makes a step due that should have started at `at`, and schedules its repetition. Missed repetitions
    /// are not made up for.
    fn make_due(&mut self, index: usize, at: Time, now: Time) {
        let planned = &mut self.steps[index];
        planned.started = true;
        let rng = &mut planned.rng;
        let (end, deadline) = match planned.step.end {
            End::Until(until) => (DueEnd::Until(until), until),
            End::Lasting(wait) => {
                let lasting = wait.draw(rng).duration();
                let max_wait = planned.moment.as_ref().map_or(Some(Duration::ZERO), |moment| moment.max_wait);
                let wait = max_wait.map_or(Duration::MAX, |more| lasting.max(SHORTEST_WAIT) + more);
                (DueEnd::Lasting(lasting), now.after(wait))
            }
        };
        self.due.push_back(Due {
            index,
            end,
            deadline,
            why: GivenUp::Late,
            is_extended: false,
            failed_in: None,
            watch: None,
        });
        if let Some(every) = planned.step.every {
            let every = every.draw(rng).duration();
            let again = Some(at.after(every)).filter(|again| *again > now).unwrap_or(now.after(every));
            if again < self.horizon {
                self.timed.insert((again, index));
            }
        }
    }

    /// Begins a due step if possible, or skips it if its time is over.
    fn try_begin(
        &mut self,
        turn: usize,
        now: Time,
        seen: &Seen,
        may_begin: &mut dyn FnMut(&Fault) -> bool,
    ) -> Option<Action> {
        let due = &self.due[turn];
        let due_index = due.index;
        let until = match due.end {
            DueEnd::Until(until) => until,
            DueEnd::Lasting(lasting) => now.after(lasting).min(self.horizon),
        };
        let state = State { begun: self.applied.len(), lasting: self.active.len(), leader: seen.leader };
        let (over, why) = if now >= due.deadline.min(until) {
            (true, due.why.clone())
        } else if due.failed_in == Some(state) {
            return None;
        } else {
            match self.resolve(&self.steps[due_index], seen) {
                Ok(fault) if !may_begin(&fault) => (false, GivenUp::NotRecovered),
                Ok(fault) if self.waits_for_moment(turn, now, &fault) => return None,
                Ok(fault) => {
                    let index = self.applied.len();
                    let watch = self.due[turn].watch.as_ref().filter(|watch| watch.has_come);
                    if let Some((watch, moment)) = watch.zip(self.steps[due_index].moment.clone()) {
                        self.moments.insert(index, (watch.since, moment));
                    }
                    let aim = self.aim_to_repeat(&self.steps[due_index], &fault);
                    for other in &self.active {
                        if self.applied[*other].fault.kind() == fault.kind() {
                            self.beside_leader.extend(aim.follows_leader().then_some(*other));
                            self.beside_leader.extend(self.aims[*other].follows_leader().then_some(index));
                        }
                    }
                    self.active.push(index);
                    self.claimed.extend(fault.claims().into_iter().map(|claim| (claim, index)));
                    self.applied.push(AppliedFault { at: now, until, fault: fault.clone() });
                    self.aims.push(aim);
                    self.own.extend(self.own_fault_of_step(due_index).map(|name| (index, name.to_owned())));
                    self.settle(turn, seen);
                    return Some(Action::Inject(fault));
                }
                Err(why) => (matches!(why, GivenUp::Impossible(why) if why != Impossible::NoLeader), why),
            }
        };
        if over {
            self.settle(turn, seen);
            return Some(Action::Skip(self.steps[due_index].step.aim.clone(), why));
        }
        let due = &mut self.due[turn];
        let has_recovered = why != GivenUp::NotRecovered;
        if !has_recovered && !due.is_extended && matches!(due.end, DueEnd::Lasting(_)) {
            (due.deadline, due.is_extended) = (due.deadline.max(now.after(RECOVERY)), true);
        }
        (due.why, due.failed_in, due.watch) = (why, has_recovered.then_some(state), None);
        None
    }

    /// Whether a step that could begin with this fault still waits for its moment. If the fault hits other nodes than
    /// before, the wait begins anew.
    fn waits_for_moment(&mut self, turn: usize, now: Time, fault: &Fault) -> bool {
        let due = &mut self.due[turn];
        let Some(moment) = &self.steps[due.index].moment else { return false };
        let nodes = moment.node.map_or_else(|| fault.nodes(), |node| [node].into());
        due.watch.take_if(|watch| watch.nodes != nodes);
        let watch = due.watch.get_or_insert(Watch { nodes, since: now, has_come: false });
        (due.why, due.failed_in) = (GivenUp::Late, None);
        !watch.has_come && moment.max_wait.is_none_or(|wait| now < watch.since.after(wait))
    }

    /// Resolves an aim to a fault that does not clash with active ones.
    fn resolve(&self, planned: &Planned, seen: &Seen) -> Result<Fault, GivenUp> {
        let Planned { step: Step { aim, .. }, scope, .. } = planned;
        let role = self.roles.role_for(aim.kind(), scope.as_ref());
        let is_default = role == self.roles.default_role();
        let leader = if is_default { seen.leader } else { self.leaders.get(role.name()).copied() };
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(self.applied.len() as u64 + 1); // stream 0 may have drawn the schedule
        let mut clash = None;
        for _ in 0..RESOLVE_ATTEMPTS {
            let fault =
                self.roles.resolve(aim, scope.as_ref(), leader, &mut rng).map_err(GivenUp::Impossible)?;
            match fault.claims().iter().find_map(|claim| self.claimed.get(claim)) {
                None => return Ok(fault),
                Some(other) => clash = Some(self.applied[*other].fault.clone()),
            }
        }
        Err(clash.map_or(GivenUp::Late, GivenUp::Clash))
    }

    /// A recorded schedule names no role, so "the leader" can only be kept for the default role.
    fn aim_to_repeat(&self, planned: &Planned, fault: &Fault) -> Aim {
        let role = self.roles.role_for(fault.kind(), planned.scope.as_ref());
        let own = planned.own_fault().and_then(|name| self.roles.own_fault(name));
        let is_usual = role == self.roles.default_role() && own.is_none_or(|own| own.role == role.name());
        let keeps_aim = is_usual && role.has_leader();
        if keeps_aim { planned.step.aim.clone() } else { Aim::Exactly(fault.clone()) }
    }

    fn settle(&mut self, turn: usize, seen: &Seen) -> Option<Due> {
        let due = self.due.remove(turn)?;
        self.latest = Some(due.index);
        self.steps[due.index].settled.get_or_insert(seen.leader_changes);
        Some(due)
    }

    fn heal(&mut self, turn: usize, now: Time) -> Fault {
        let index = self.active.remove(turn);
        self.claimed.retain(|_, other| *other != index);
        let done = &mut self.applied[index];
        done.until = now.max(Time(done.at.0 + 1)); // faults in a schedule have a positive duration
        done.fault.clone()
    }

    /// The time of the next call: when a fault ends or a step starts, or soon if a step waits for something
    /// else.
    fn wait(&self, now: Time) -> Action {
        let heals = self.lasting().map(|done| done.until);
        let start = self.timed.first().map(|(at, _)| *at);
        let is_blocked = |due: &&Due| matches!(due.why, GivenUp::Clash(_));
        let given_up = self.due.iter().filter(is_blocked).map(|due| due.deadline);
        let must_poll = !self.watched.is_empty() || !self.due.iter().all(|due| is_blocked(&due));
        let next_poll = must_poll.then(|| now.after(POLL_INTERVAL));
        heals.chain(start).chain(given_up).chain(next_poll).min().map_or(Action::Done, Action::Wait)
    }
}
