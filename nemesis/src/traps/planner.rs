//! Injects every kind of fault into every distinct request, for `--nemesis requests`.
//!
//! Untested writes come first, in the order of their [`urgency`], and the roles take turns. No fault is
//! repeated while such a write keeps occurring, except to provoke a request that has [`causes`]. After that,
//! the planner works in [`rounds`]. Faults at common requests are spaced further apart, which gives rare
//! requests priority.

mod causes;
mod rounds;
mod urgency;

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::causes::Cause;
pub(super) use self::causes::Causes;
use self::urgency::{Rank, Urgency};
use super::WARM_UP;
use super::catalog::{Catalog, Key};
use super::counts::{Point, RequestCounts, Target, needed_tries};
use super::row::Row;
use crate::{Link, NodeId, Nodes, RequestFault, Sever, Span, Time};

/// The minimum time after a network fault begins before a common request gets the next fault.
const NETWORK_GAP: Duration = Duration::from_millis(200);
/// The maximum number of connections that faults hold concurrently, so that a small connection pool isn't
/// exhausted. The limit is doubled for rare requests.
const MAX_HELD: usize = 4;
/// The fault-free gaps before successive kills, used in rotation. The long gap lets the timers of a restarted
/// process fire.
const KILL_GAPS_MS: [u64; 4] = [1_200, 1_200, 1_200, 3_000];
const RARE_KILL_GAP: Duration = Duration::from_millis(500);
/// The time that an application gets to react to a fault, for example with a retry.
const REACTION: Duration = Duration::from_secs(1);
/// The time that a node gets instead if it has exited on an error before. A second fault in that time could
/// hide the damage of the first. For example, a worker drops a job, but crashes before it records that.
const CRASH_ONLY_REACTION: Duration = Duration::from_millis(2_500);
/// How long a fault is remembered after its end, as a possible cause of a crash. A worker may retry for
/// a while before it exits.
const MEMORY: Duration = Duration::from_secs(30);
/// How long a role that has just had a fault waits for another role to take its turn.
const TURN_WAIT: Duration = Duration::from_millis(600);
/// A request that follows a pause of this length may not recur soon, so it can't wait for its turn.
const PAUSE: Duration = Duration::from_secs(3);
/// The maximum time spent on one class of faults (network faults or kills) before the class is chosen again.
const MAX_TURN: Duration = Duration::from_mins(1);
/// The maximum length of the fault-free period at the end of a run.
const COOL_DOWN: Duration = Duration::from_secs(3);
const REVIEW_INTERVAL: Duration = Duration::from_millis(50);

/// A request is rare if the median request is this many times more frequent.
const RARITY: u64 = 3;
/// The number of faults of each kind that unnamed traffic (TLS or an unknown protocol) gets per round. It is
/// more than one, because that traffic mixes many different requests.
const UNNAMED_WEIGHT: u32 = 4;

/// The delays for successive `delay-request` faults on the same request. Some are shorter and some are longer
/// than common timeouts and leases.
const DELAYS_MS: [u64; 5] = [3_500, 1_500, 6_000, 400, 11_000];
const SILENCES_MS: [u64; 3] = [6_000, 3_500, 1_500];
const RESET: Span = Span::millis(10);
const DOWNTIME: Span = Span::millis(100);
/// One in this many kills of a role lasts long enough for its callers to run out of retries.
const LONG_DOWNTIME_EVERY: u64 = 32;
const LONG_DOWNTIME: Span = Span::seconds(6);

/// A fault and its parameters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Plan {
    pub(super) fault: RequestFault,
    pub(super) sever: Option<Sever>,
    pub(super) lasting: Span,
}

/// A request or response that could get a fault.
pub(super) struct Arrival<'a> {
    /// Identifies the fault in the later call to `on_release`.
    pub(super) id: u64,
    pub(super) link: Link,
    pub(super) key: &'a Key,
    pub(super) point: Point,
    /// True if the sender has restarted, and hasn't had time to resume its work.
    pub(super) is_resuming: bool,
    /// The time of the sender's restart, if that was a few seconds ago.
    pub(super) restarted: Option<Time>,
    /// True if it hasn't occurred for a while. `Planner::observe` sets this.
    pub(super) follows_pause: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Class {
    Network,
    Kills,
}

impl Class {
    fn of(fault: RequestFault) -> Class {
        if fault == RequestFault::Kill { Class::Kills } else { Class::Network }
    }
}

/// A fault that is active, or that has ended recently.
#[derive(Debug)]
struct RecentFault {
    id: u64,
    link: Link,
    cause: Cause,
    /// True if this is the first try at a write, whose consequences must not be hidden.
    is_first: bool,
    began: Time,
    ended: Option<Time>,
}

impl RecentFault {
    fn is_within(&self, period: Duration, now: Time) -> bool {
        self.ended.is_none_or(|ended| now < ended.after(period))
    }

    /// True if this is a network fault on one of the node's connections.
    fn disturbs(&self, node: NodeId) -> bool {
        self.cause.plan.fault != RequestFault::Kill && (self.link.from == node || self.link.to == node)
    }
}

#[derive(Debug)]
pub(super) struct Planner {
    rng: ChaCha8Rng,
    now: Time,
    end: Time,
    /// The time after which the rounds have only network faults, unless only kills were requested.
    kills_end: Time,
    /// The time after which a request can no longer become common enough to be required.
    occasions_end: Time,
    max_turn: Duration,
    urgency: Urgency,
    /// The class whose round is in progress. `None` during the warm-up, and while a write is urgent.
    turn: Option<Class>,
    turn_began: Time,
    /// The current round numbers for network faults and for kills, indexed by `Class`.
    rounds: [u64; 2],
    /// The faults of the last `MEMORY`, oldest first.
    faults: Vec<RecentFault>,
    /// The nodes that have exited after a fault without being killed.
    crash_only: Nodes,
    /// The last time at which a connection was held or a node was down.
    last_busy: Time,
    kills_by_role: BTreeMap<String, u64>,
    fault_count: u64,
    last_review: Time,
    median_seen: u64,
    /// Faults to repeat in order to provoke a request. Maps the request that gets the fault to that fault and
    /// the request that is expected to follow.
    provocations: BTreeMap<Key, (Cause, Key)>,
    /// The request that a repeated fault is expected to trigger, and the deadline for it. Until then, no
    /// other request gets a fault.
    provoked: Option<(Key, Time)>,
}

impl Planner {
    pub(super) fn new(seed: u64, limit: Time) -> Planner {
        let zero = Time::default();
        let mut planner = Planner {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: zero,
            end: zero,
            kills_end: zero,
            occasions_end: zero,
            max_turn: Duration::ZERO,
            urgency: Urgency::default(),
            turn: None,
            turn_began: zero,
            rounds: [1, 1],
            faults: Vec::new(),
            crash_only: Nodes::new(),
            last_busy: zero,
            kills_by_role: BTreeMap::new(),
            fault_count: 0,
            last_review: zero,
            median_seen: 0,
            provocations: BTreeMap::new(),
            provoked: None,
        };
        planner.end_at(limit);
        planner
    }

    /// Sets the end of the run.
    pub(super) fn end_at(&mut self, limit: Time) {
        let zero = Time::default();
        let length = limit.since(zero);
        self.end = zero.after(length.saturating_sub(COOL_DOWN.min(length / 10)));
        self.kills_end = zero.after(length / 5 * 4);
        // A long run may be extended for its gaps, and must know them by the time that is decided.
        self.occasions_end = zero.after(length.saturating_sub((2 * COOL_DOWN).min(length / 10)));
        self.max_turn = MAX_TURN.min(length / 2);
    }

    pub(super) fn advance(&mut self, now: Time, is_node_down: bool, catalog: &mut Catalog) {
        self.now = now;
        self.faults.retain(|fault| fault.is_within(MEMORY, now));
        self.provoked.take_if(|(_, until)| now >= *until);
        if is_node_down || self.held() > 0 {
            self.last_busy = now;
        }
        let elapsed = now.since(self.last_review);
        if elapsed < REVIEW_INTERVAL {
            return;
        }
        self.last_review = now;
        self.urgency.review(now, elapsed, catalog);
        if now < WARM_UP {
            return;
        }

        let counts = catalog.rows.values().map(|row| row.seen);
        self.median_seen = counts.sorted().nth(catalog.rows.len() / 2).unwrap_or_default();
        if self.urgency.best().is_some() {
            self.turn = None;
        } else {
            self.take_turns(catalog);
        }
        self.plan_provocations(catalog);
    }

    pub(super) fn on_release(&mut self, id: u64) {
        if let Some(fault) = self.faults.iter_mut().find(|fault| fault.id == id) {
            fault.ended = Some(self.now);
        }
    }

    /// Records that a node has exited without being killed. From now on, it gets one fault at a time.
    pub(super) fn on_crash(&mut self, node: NodeId, catalog: &mut Catalog) {
        let faults = self.faults.iter().filter(|fault| fault.disturbs(node)).collect_vec();
        let Some(last) = faults.last() else { return };
        self.urgency.mark_crash_only(if last.link.from == node {
            &last.cause.key.from
        } else {
            &last.cause.key.to
        });

        // If several faults came close together, then the crash may have hidden the damage of all but one.
        if self.crash_only.insert(node) && faults.len() > 1 {
            for RecentFault { cause, .. } in faults {
                if let Some(row) = catalog.rows.get_mut(&cause.key) {
                    row.discount_fault(Target { fault: cause.plan.fault, point: cause.point });
                }
            }
        } else if let Some(row) = catalog.rows.get_mut(&last.cause.key) {
            row.has_crashed_node = true;
        }
    }

    /// Records a request or response in its row. `is_exposed` is true if a fault may hit it.
    pub(super) fn observe(&mut self, arrival: &mut Arrival<'_>, row: &mut Row, is_exposed: bool) {
        let work_time = self.urgency.observe(&arrival.key.from, self.now);
        let last = row.sighting(arrival.point);
        // A restart pauses all regular requests, which doesn't make them scarce.
        let was_interrupted = arrival.is_resuming && row.causes.is_spontaneous;
        arrival.follows_pause =
            !was_interrupted && last.is_none_or(|last| work_time >= last.work_time + PAUSE);

        // Some responses occur only at a retry, such as zero rows for an idempotent insert. Those are spared.
        let is_retried = arrival.point != Point::Request && self.may_be_retry(arrival.key);
        if is_exposed && !is_retried && self.now < self.occasions_end {
            row.count_sighting(arrival.point, self.now, work_time);
        } else {
            row.count_sheltered(arrival.point);
        }
    }

    /// Returns the fault for this request or response, if it gets one.
    pub(super) fn decide(&mut self, arrival: &Arrival<'_>, catalog: &mut Catalog) -> Option<Plan> {
        let Arrival { id, link, key, point, .. } = *arrival;
        if self.now < WARM_UP || self.now >= self.end || self.must_spare(arrival) {
            return None;
        }
        let mut is_first = false;
        let plan = if let Some(plan) = self.provoke(arrival, catalog) {
            plan
        } else {
            let row = catalog.rows.get_mut(key)?;
            let (target, tries) = self.choose(arrival, row)?;
            *row.attempts.entry(target).or_default() += 1;
            is_first = Rank::of(key, row, target, tries).is_some();
            self.provoked = None;
            self.vary(target.fault, tries, &key.from)
        };
        let cause = Cause { key: key.clone(), point, plan };
        self.faults.push(RecentFault { id, link, cause, is_first, began: self.now, ended: None });
        self.fault_count += 1;
        self.last_busy = self.now;
        self.provocations.clear();
        Some(plan)
    }

    /// True if a fault here would hide the consequences of an earlier fault.
    fn must_spare(&self, Arrival { link, key, .. }: &Arrival<'_>) -> bool {
        if let Some((provoked, _)) = &self.provoked {
            return provoked != *key;
        }
        let may_be_exiting = |node: NodeId| {
            let is_fresh = |fault: &RecentFault| fault.is_within(CRASH_ONLY_REACTION, self.now);
            self.crash_only.contains(&node)
                && self.faults.iter().any(|fault| fault.disturbs(node) && is_fresh(fault))
        };
        self.may_be_retry(key) || may_be_exiting(link.from) || may_be_exiting(link.to)
    }

    /// True if this request has just had a fault. Its retry must succeed to expose a duplicate write.
    fn may_be_retry(&self, key: &Key) -> bool {
        // For unnamed traffic, only faults that have ended count. All of it shares one key, so one held
        // connection would otherwise exempt the whole link.
        let is_named = key.pattern != RequestCounts::UNNAMED;
        self.recent().any(|fault| fault.cause.key == *key && (is_named || fault.ended.is_some()))
    }

    /// Returns the most important target that may be hit now, with its number of tries.
    fn choose(&mut self, arrival: &Arrival<'_>, row: &Row) -> Option<(Target, u64)> {
        let key = arrival.key;
        // Losing a write that changes nothing would close its gap without testing it.
        if arrival.point == Point::Request && arrival.restarted.is_some_and(|time| row.may_repeat_work(time))
        {
            return None;
        }
        let allowed = row.tries().filter(|(target, tries)| self.allows(arrival, row, *target, *tries));
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            allowed.partition(|(target, _)| target.point == arrival.point);
        let best =
            here.into_iter().min_by_key(|(target, tries)| (*tries, Rank::of(key, row, *target, *tries)))?;

        // Repeat no fault at a write while its response is untested, or may not have been seen yet.
        let is_untested = |(target, tries): (Target, u64)| Rank::of(key, row, target, tries).is_some();
        let has_never_passed = row.seen <= 1 + row.attempts.values().sum::<u64>() && !row.has_response();
        if arrival.point == Point::Request
            && row.access.may_write()
            && !is_untested(best)
            && (has_never_passed || elsewhere.iter().copied().any(is_untested))
        {
            return None;
        }
        // Randomly skip requests that couldn't be parsed, such as TLS traffic. Otherwise, the fault would
        // mostly hit the first request of a transaction.
        if key.pattern == RequestCounts::UNNAMED
            && !arrival.follows_pause
            && !self.rng.random_ratio(1, UNNAMED_WEIGHT)
        {
            return None;
        }
        // If the response needs faults too, let half of the requests pass. Otherwise, the faults on the
        // request would always come first. A write that is seldom seen can't afford to miss a chance.
        let is_scarce = arrival.follows_pause && is_untested(best);
        if arrival.point == Point::Request
            && !elsewhere.is_empty()
            && !is_scarce
            && self.rng.random_ratio(1, 2)
        {
            return None;
        }
        Some(best)
    }

    /// True if it is this target's turn, and the rate limits allow its fault.
    fn allows(&self, arrival: &Arrival<'_>, row: &Row, target: Target, tries: u64) -> bool {
        let key = arrival.key;
        let class = Class::of(target.fault);
        let is_rare = row.seen * RARITY <= self.median_seen;
        let rank = Rank::of(key, row, target, tries);
        // After a restart, wait for the writes. A fault at the first poll could cause the next restart.
        if arrival.is_resuming && !row.access.may_write() && self.crash_only.contains(&arrival.link.from) {
            return false;
        }
        if rank.is_none_or(|rank| rank.is_idle) && self.is_reserved(arrival) {
            return false;
        }
        if self.provoked.is_some() {
            return rank.is_some() || self.is_in_round(key, target, tries);
        }
        if rank.is_some() && arrival.follows_pause {
            let would_hide = |fault: &RecentFault| fault.is_first && fault.disturbs(arrival.link.from);
            return match class {
                Class::Network => self.held() < 2 * MAX_HELD,
                Class::Kills => !self.recent().any(would_hide),
            };
        }
        let Some(urgent) = self.urgency.best() else {
            return self.is_in_round(key, target, tries) && self.is_ready(class, is_rare);
        };

        let has_turn = match (rank, self.urgency.best_of(&key.from)) {
            (Some(rank), Some(best)) => is_rare || rank <= best,
            // A role without urgent writes can use the time for the first faults at its reads.
            (_, None) => tries < needed_tries(&key.pattern),
            (None, Some(_)) => false,
        };
        has_turn
            && class == urgent.class
            && !self.must_yield(&key.from, class)
            && self.is_ready(class, is_rare)
    }

    /// True if a fault here could cost a restart of a node whose own work is still untested. That includes a
    /// lost push, which resets the connection of its receiver.
    fn is_reserved(&self, Arrival { link, key, .. }: &Arrival<'_>) -> bool {
        let has_untested_work = |role| self.urgency.has_untested_work(role);
        has_untested_work(&key.to) || (self.crash_only.contains(&link.from) && has_untested_work(&key.from))
    }

    /// True if another role should get the next fault.
    fn must_yield(&self, role: &str, class: Class) -> bool {
        let Some(last) = self.faults.last() else { return false };
        let waited = match class {
            Class::Network => self.now.since(last.began),
            Class::Kills => self.now.since(self.last_busy).saturating_sub(self.kill_gap()),
        };
        let is_next = last.cause.key.from != role && self.urgency.best_of(role).is_some();
        !is_next && waited < TURN_WAIT && self.urgency.has_other_role(role, class)
    }

    /// True if the rate limits allow another fault now. The limits are looser for a rare request.
    fn is_ready(&self, class: Class, is_rare: bool) -> bool {
        let calm = self.now.since(self.last_busy);
        match class {
            Class::Kills if is_rare => {
                calm >= RARE_KILL_GAP
                    && self.recent().all(|fault| fault.cause.plan.fault == RequestFault::Kill)
            }
            Class::Kills => calm >= self.kill_gap(),
            Class::Network if is_rare => self.held() < 2 * MAX_HELD,
            Class::Network => {
                self.held() < MAX_HELD
                    && self.recent().all(|fault| self.now >= fault.began.after(NETWORK_GAP))
            }
        }
    }

    fn kill_gap(&self) -> Duration {
        cycle(&KILL_GAPS_MS, self.kills_by_role.values().sum()).duration()
    }

    /// Returns the faults that are active, or to which the application may still be reacting.
    fn recent(&self) -> impl Iterator<Item = &RecentFault> {
        self.faults.iter().filter(|fault| fault.is_within(REACTION, self.now))
    }

    fn held(&self) -> usize {
        self.faults.iter().filter(|fault| fault.ended.is_none()).count()
    }

    /// Chooses the parameters of a fault that this request has had `tries` times. The first lost request or
    /// response resets the connection, which is faster than waiting for a timeout.
    fn vary(&mut self, fault: RequestFault, tries: u64, role: &str) -> Plan {
        let (sever, lasting) = match fault {
            RequestFault::Kill => {
                let kills = self.kills_by_role.entry(role.to_owned()).or_default();
                *kills += 1;
                (None, if *kills % LONG_DOWNTIME_EVERY == 2 { LONG_DOWNTIME } else { DOWNTIME })
            }
            RequestFault::DelayRequest => (None, cycle(&DELAYS_MS, tries)),
            _ if tries > 0 && self.rng.random_ratio(1, 2) => (Some(Sever::Hold), cycle(&SILENCES_MS, tries)),
            _ => (Some(Sever::Cut), RESET),
        };
        Plan { fault, sever, lasting }
    }
}

fn cycle(millis: &[u64], turn: u64) -> Span {
    Span::millis(millis[usize::try_from(turn).unwrap_or_default() % millis.len()])
}
