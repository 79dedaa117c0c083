//! Injects every kind of fault into every distinct request, for `--nemesis requests`.
//!
//! The planner works in rounds. In round *n*, an arriving request can get any fault that it has had fewer
//! than *n* times. A round ends when no fault has been injected for a while, so the planner never waits for a
//! particular request. Faults at common requests are spaced further apart, which gives rare requests
//! priority.
//!
//! A kill is slow, and would hide a wrong reaction to the previous fault. Kills therefore have their own
//! rounds, which alternate with the rounds of network faults. A run ends with network faults, because a
//! restart repairs some of their damage, such as a job that is stuck with a worker.
//!
//! An error handler's requests only occur after a fault. The planner remembers which faults preceded such a
//! request, and repeats the likeliest one to *provoke* it.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::WARM_UP;
use super::catalog::{Catalog, Key, RequestCounts, Row};
use crate::{Activity, NodeId, RequestFault, Sever, Span, Time};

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
/// The maximum time spent on one class of faults (network faults or kills) before the class is chosen again.
const MAX_TURN: Duration = Duration::from_mins(1);
/// The maximum length of the fault-free period at the end of a run.
const COOL_DOWN: Duration = Duration::from_secs(3);
/// Requests that haven't been seen for this long are ignored when counting the completed rounds.
const RECENT: Duration = Duration::from_secs(6);
const REVIEW_INTERVAL: Duration = Duration::from_millis(50);

/// A request is rare if the median request is this many times more frequent.
const RARITY: u64 = 3;
/// The number of faults of each kind that unnamed traffic (TLS or an unknown protocol) gets per round. It is
/// more than one, because that traffic mixes many different requests.
const UNNAMED_WEIGHT: u32 = 4;
/// How often a fault may be repeated to trigger a particular error-handling request. The count is reset in
/// `take_turns`.
const MAX_PROVOCATIONS: u32 = 4;
const MAX_CAUSES: usize = 32;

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

/// The faults that may have triggered a request, such as a refund after a failed payment, scored by
/// likelihood.
#[derive(Debug, Default)]
pub(super) struct Causes {
    scores: BTreeMap<(Key, Plan), u32>,
    /// True if the request also occurs without any fault.
    is_spontaneous: bool,
    provocations: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    Network,
    Kills,
}

impl Class {
    fn includes(self, fault: RequestFault) -> bool {
        (self == Class::Kills) == (fault == RequestFault::Kill)
    }

    /// Returns the idle time, without any active fault, after which a round of this class ends.
    fn idle_timeout(self) -> Duration {
        Duration::from_secs(if self == Class::Kills { 5 } else { 2 })
    }
}

/// A fault that is active, or to which the application may still be reacting.
#[derive(Debug)]
struct RecentFault {
    id: u64,
    sender: NodeId,
    key: Key,
    plan: Plan,
    began: Time,
    ended: Option<Time>,
}

#[derive(Debug)]
pub(super) struct Planner {
    rng: ChaCha8Rng,
    now: Time,
    end: Time,
    /// The time after which only network faults are injected, unless only kills were requested.
    kills_end: Time,
    max_turn: Duration,
    /// The class of faults that is currently being injected, or `None` during the warm-up.
    class: Option<Class>,
    turn_began: Time,
    /// The current round numbers for network faults and for kills, indexed by `Class`.
    rounds: [u64; 2],
    recent: Vec<RecentFault>,
    /// The last time at which a connection was held or a node was down.
    last_busy: Time,
    kills_by_role: BTreeMap<String, u64>,
    next_review: Time,
    median_seen: u64,
    /// Faults to repeat in order to trigger an error handler. Maps the request that gets the fault to that
    /// fault and the request that the handler is expected to send.
    provocations: BTreeMap<Key, (Plan, Key)>,
    /// The request that a repeated fault is expected to trigger, and the deadline for it. Until then, no
    /// other request gets a fault.
    provoked: Option<(Key, Time)>,
}

impl Planner {
    pub(super) fn new(seed: u64, limit: Time) -> Planner {
        let zero = Time::default();
        let length = limit.since(zero);
        Planner {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: zero,
            end: zero.after(length.saturating_sub(COOL_DOWN.min(length / 10))),
            kills_end: zero.after(length / 5 * 4),
            max_turn: MAX_TURN.min(length / 2),
            class: None,
            turn_began: zero,
            rounds: [1, 1],
            recent: Vec::new(),
            last_busy: zero,
            kills_by_role: BTreeMap::new(),
            next_review: WARM_UP,
            median_seen: 0,
            provocations: BTreeMap::new(),
            provoked: None,
        }
    }

    pub(super) fn advance(&mut self, now: Time, is_node_down: bool, catalog: &mut Catalog) {
        self.now = now;
        self.recent.retain(|fault| fault.ended.is_none_or(|ended| now < ended.after(REACTION)));
        self.provoked.take_if(|(_, until)| now >= *until);
        if is_node_down || self.held() > 0 {
            self.last_busy = now;
        }
        if now >= self.next_review {
            self.next_review = now.after(REVIEW_INTERVAL);
            let counts = catalog.rows.values().map(|row| row.seen);
            self.median_seen = counts.sorted().nth(catalog.rows.len() / 2).unwrap_or_default();
            self.take_turns(catalog);
            self.plan_provocations(catalog);
        }
    }

    pub(super) fn on_release(&mut self, id: u64) {
        if let Some(fault) = self.recent.iter_mut().find(|fault| fault.id == id) {
            fault.ended = Some(self.now);
        }
    }

    /// Scores the recent faults as possible causes of the request in `row`, which may come from an error
    /// handler.
    pub(super) fn note_causes(&self, row: &mut Row, sender: NodeId) {
        let causes = &mut row.causes;
        causes.is_spontaneous |= self.class.is_none() || self.now.since(self.last_busy) > 2 * REACTION;
        if causes.is_spontaneous {
            causes.scores.clear();
            return;
        }
        // Score the three likeliest causes. Prefer faults in the same process, then losses over delays, then
        // the most recent.
        let suspects = self.recent.iter().filter(|fault| fault.plan.fault != RequestFault::Kill);
        let suspects =
            suspects.sorted_by_key(|fault| (fault.sender == sender, fault.plan.fault.is_loss(), fault.ended));
        for (fault, score) in suspects.rev().zip([4, 1, 1]) {
            let cause = (fault.key.clone(), fault.plan);
            if causes.scores.len() < MAX_CAUSES || causes.scores.contains_key(&cause) {
                let total = causes.scores.entry(cause).or_default();
                *total = total.saturating_add(score);
            }
        }
    }

    /// Returns the fault for this request or response, if it gets one. `id` identifies the fault in the later
    /// call to `on_release`.
    pub(super) fn decide(
        &mut self,
        id: u64,
        sender: NodeId,
        key: &Key,
        activity: Activity,
        catalog: &mut Catalog,
    ) -> Option<Plan> {
        let waits_for_other = self.provoked.as_ref().is_some_and(|(provoked, _)| provoked != key);
        // Spare a request that recently got a fault. This may be its retry, which must succeed to expose a
        // duplicate write.
        //
        // For unnamed traffic, only faults that have ended count. All of it shares one key, so one held
        // connection would otherwise exempt the whole link.
        let is_named = key.pattern != RequestCounts::UNNAMED;
        let may_cause_retry = |fault: &RecentFault| fault.key == *key && (is_named || fault.ended.is_some());
        let may_be_retry = self.provoked.is_none() && self.recent.iter().any(may_cause_retry);
        if self.now >= self.end || waits_for_other || may_be_retry {
            return None;
        }
        let plan = if let Some(plan) = self.provoke(key, activity, catalog) {
            plan
        } else {
            let (fault, tries) = self.choose(key, catalog.rows.get(key)?, activity)?;
            self.provoked = None;
            self.vary(fault, tries, &key.from)
        };
        self.recent.push(RecentFault { id, sender, key: key.clone(), plan, began: self.now, ended: None });
        self.last_busy = self.now;
        self.provocations.clear();
        Some(plan)
    }

    /// Returns the least-tried fault that may hit this request now, with its number of tries.
    fn choose(&mut self, key: &Key, row: &Row, activity: Activity) -> Option<(RequestFault, u64)> {
        let is_rare = row.seen * RARITY <= self.median_seen;
        if self.provoked.is_none() && !self.is_ready(is_rare) {
            return None;
        }
        // Randomly skip requests that couldn't be parsed, such as TLS traffic. Otherwise, the fault would
        // mostly hit the first request of a transaction.
        if key.pattern == RequestCounts::UNNAMED && !self.rng.random_ratio(1, UNNAMED_WEIGHT) {
            return None;
        }
        let (now, other): (Vec<_>, Vec<_>) =
            self.armed(key, row).into_iter().partition(|(fault, _)| fault.activity() == activity);
        // If the response needs faults too, let half of the requests pass. Otherwise, the faults on the
        // request would always come first.
        if activity == Activity::Request && !other.is_empty() && self.rng.random_ratio(1, 2) {
            return None;
        }
        now.into_iter().min_by_key(|(_, tries)| *tries)
    }

    /// Returns the faults that this request still needs in the current round, with their numbers of tries.
    fn armed(&self, key: &Key, row: &Row) -> Vec<(RequestFault, u64)> {
        let Some(class) = self.class else { return Vec::new() };
        let quota = self.rounds[class as usize] * weight(key);
        row.tries().filter(|(fault, tries)| class.includes(*fault) && *tries < quota).collect()
    }

    /// True if the rate limits allow another fault now. The limits are looser for a rare request.
    fn is_ready(&self, is_rare: bool) -> bool {
        let calm = self.now.since(self.last_busy);
        match self.class {
            None => false,
            Some(Class::Kills) if is_rare => {
                calm >= RARE_KILL_GAP
                    && self.recent.iter().all(|fault| fault.plan.fault == RequestFault::Kill)
            }
            Some(Class::Kills) => calm >= cycle(&KILL_GAPS_MS, self.kills_by_role.values().sum()).duration(),
            Some(Class::Network) if is_rare => self.held() < 2 * MAX_HELD,
            Some(Class::Network) => {
                self.held() < MAX_HELD
                    && self.recent.iter().all(|fault| self.now >= fault.began.after(NETWORK_GAP))
            }
        }
    }

    fn held(&self) -> usize {
        self.recent.iter().filter(|fault| fault.ended.is_none()).count()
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

    /// Repeats an earlier fault on this request, if that is likely to trigger an error-handling request that
    /// still needs testing.
    fn provoke(&mut self, key: &Key, activity: Activity, catalog: &mut Catalog) -> Option<Plan> {
        let (plan, target) = self.provocations.get(key)?.clone();
        if plan.fault.activity() != activity || self.provoked.is_some() || !self.is_ready(true) {
            return None;
        }
        let causes = &mut catalog.rows.get_mut(&target)?.causes;
        causes.provocations += 1;
        // Halve this cause's score, so that another cause is tried if the expected request doesn't follow. If
        // it does follow, `note_causes` raises the score again.
        *causes.scores.get_mut(&(key.clone(), plan))? /= 2;
        self.provoked = Some((target, self.now.after(plan.lasting.duration() + REACTION)));
        Some(plan)
    }

    fn plan_provocations(&mut self, catalog: &Catalog) {
        self.provocations.clear();
        for (key, row) in &catalog.rows {
            if let Some(((cause, plan), _)) = row.causes.scores.iter().max_by_key(|(_, score)| **score)
                && row.causes.provocations < MAX_PROVOCATIONS
                && self.now.since(row.last_seen) >= REACTION
                && !self.armed(key, row).is_empty()
            {
                self.provocations.insert(cause.clone(), (*plan, key.clone()));
            }
        }
    }

    /// Chooses whether network faults or kills come next, once the current round is over or has taken too
    /// long.
    fn take_turns(&mut self, catalog: &mut Catalog) {
        let idle = self.now.since(self.last_busy.max(self.turn_began));
        let is_round_over = self.class.is_none_or(|class| idle >= class.idle_timeout());
        let has_passed_kills_end = self.turn_began < self.kills_end && self.kills_end <= self.now;
        if !is_round_over && !has_passed_kills_end && self.now.since(self.turn_began) < self.max_turn {
            return;
        }

        let mut candidates = Vec::new();
        for class in [Class::Network, Class::Kills] {
            let Some(completed) = self.completed_rounds(class, catalog) else { continue };
            let round = &mut self.rounds[class as usize];
            if is_round_over && self.class == Some(class) {
                *round += 1;
            }
            // Skip the rounds whose faults have all been injected already, for example by earlier runs.
            *round = (*round).max(completed + 1);
            candidates.push(class);
        }
        if self.now >= self.kills_end && candidates.contains(&Class::Network) {
            candidates = vec![Class::Network];
        }
        // Choose the class with the lower round number. On a tie, switch classes.
        let next = candidates
            .into_iter()
            .min_by_key(|class| (self.rounds[*class as usize], self.class == Some(*class)));
        self.class = next.or(self.class);
        self.turn_began = self.now;
        for row in catalog.rows.values_mut() {
            row.causes.provocations = 0;
        }
    }

    /// Returns the number of rounds that every recently seen request has completed, or `None` if no fault of
    /// this class applies to those requests.
    fn completed_rounds(&self, class: Class, catalog: &Catalog) -> Option<u64> {
        let recent = catalog.rows.iter().filter(|(_, row)| self.now.since(row.last_seen) <= RECENT);
        let rounds = recent.filter_map(|(key, row)| {
            row.tries()
                .filter(|(fault, _)| class.includes(*fault))
                .map(|(_, tries)| tries / weight(key))
                .min()
        });
        rounds.min()
    }
}

fn weight(key: &Key) -> u64 {
    if key.pattern == RequestCounts::UNNAMED { UNNAMED_WEIGHT.into() } else { 1 }
}

fn cycle(millis: &[u64], turn: u64) -> Span {
    Span::millis(millis[usize::try_from(turn).unwrap_or_default() % millis.len()])
}
