//! Decides which requests between roles, such as an application and its database, get a fault.
//!
//! A response reaches its process within microseconds, so the decision can't wait for the runner. The switch
//! (the proxy between the nodes) asks [`RequestTraps`] about every request and response, and holds the
//! connection if the result is a [`RequestHit`]. The runner collects the hit, records the fault, and makes
//! the switch reset or resume the connection. If the fault can't be injected, the connection resumes
//! immediately.
//!
//! Hits come from the due steps of a schedule, or from the [`planner`] of `--nemesis requests`. The
//! [`catalog`] lists the requests that were seen, except for [`startup`] requests. Time only advances
//! when the runner calls [`RequestTraps::arm`].

mod catalog;
mod counts;
mod planner;
mod row;
mod startup;

use std::collections::BTreeMap;
use std::mem;

use self::catalog::{Catalog, Key};
pub use self::counts::{Access, Gap, Occasions, RequestCounts, ResponseKind};
use self::counts::{Point, Target};
use self::planner::{Arrival, Plan, Planner};
use self::row::Row;
use self::startup::{Phase, Startups};
use crate::schedule::moment::{is_http, literal_pattern};
use crate::{Faults, Link, Moment, Nemesis, NodeId, Nodes, RequestFault, Roles, Sever, Span, Step, Time};

/// The end of the warm-up, during which the planner injects no faults and only learns which requests are
/// common and which are polls. A node that starts late gets the same time.
const WARM_UP: Time = Time(Span::seconds(3).0);

/// A request or response that was selected for a fault. The proxy between the nodes holds its connection.
#[derive(Clone, Debug)]
pub struct RequestHit {
    /// Identifies the hit within its run.
    pub id: u64,
    /// The link from the request's sender to its peer.
    pub link: Link,
    /// The sender's role.
    pub from: String,
    /// The peer's role.
    pub to: String,
    /// The request's name, such as `GET /orders` or `COMMIT`.
    pub name: String,
    /// The fault to inject.
    pub fault: RequestFault,
    /// For a lost request or response: whether the connection is reset immediately or stays silent until the
    /// heal.
    pub sever: Option<Sever>,
    point: Point,
    pub(crate) origin: Origin,
}

/// The source of a request's fault: the schedule step with this index, or the planner of
/// `--nemesis requests`.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    Step(usize),
    Planner { pattern: String, lasting: Span },
}

/// Observes the requests between roles, and selects the requests that get a fault.
#[derive(Debug)]
pub struct RequestTraps {
    roles: Roles,
    catalog: Catalog,
    planner: Planner,
    /// The request that each due step is waiting for, by step index.
    steps: BTreeMap<usize, StepTrap>,
    hits: Vec<RequestHit>,
    next_id: u64,
    now: Time,
    is_armed: bool,
    /// The nodes that are dead, paused or restarting.
    down: Nodes,
    startups: Startups,
    /// The workers whose requests are still counted after the faults have ended.
    catching_up: Nodes,
}

#[derive(Debug)]
struct StepTrap {
    senders: Nodes,
    moment: Moment,
    fault: RequestFault,
    sever: Option<Sever>,
    matches: u64,
}

impl RequestTraps {
    /// Creates the state for a run that ends at `limit`. `earlier` holds the counts from previous runs, so
    /// that the least-tested faults are injected first.
    pub fn new(
        faults: &Faults,
        roles: Roles,
        earlier: &[RequestCounts],
        seed: u64,
        limit: Time,
    ) -> RequestTraps {
        RequestTraps {
            catalog: Catalog::new(faults, &roles, earlier),
            roles,
            planner: Planner::new(seed, limit),
            steps: BTreeMap::new(),
            hits: Vec::new(),
            next_id: 0,
            now: Time::default(),
            is_armed: false,
            down: Nodes::new(),
            startups: Startups::default(),
            catching_up: Nodes::new(),
        }
    }

    /// True if the link connects nodes of different roles.
    pub fn watches(&self, link: Link) -> bool {
        self.role_names(link).is_some_and(|(from, to)| from != to)
    }

    /// Advances the time, and starts matching requests against the steps that are due. The nodes in `down`
    /// are dead, paused or restarting.
    pub fn arm(&mut self, now: Time, nemesis: &Nemesis, down: Nodes) {
        let mut earlier = mem::take(&mut self.steps);
        for (index, step) in nemesis.due_request_steps() {
            let trap = earlier.remove(&index).or_else(|| StepTrap::new(step, &self.roles));
            self.steps.extend(trap.map(|trap| (index, trap)));
        }
        self.planner.advance(now, !down.is_empty(), &mut self.catalog);
        for node in &down {
            self.startups.on_exit(*node);
        }
        if nemesis.has_timed_fault() {
            for node in self.roles.nodes() {
                self.startups.on_fault(node);
            }
        }
        self.down = down;
        self.now = now;
        self.is_armed = true;
    }

    /// Records that the clients have started, which may be long before the first call of
    /// [`arm`](RequestTraps::arm). A request that was sent earlier doesn't depend on their operations.
    pub fn on_clients_started(&mut self) {
        self.startups.has_clients = true;
    }

    /// Moves the end of the run to `limit`.
    pub fn extend_to(&mut self, limit: Time) {
        self.planner.end_at(limit);
    }

    /// Records that a node has exited without being killed, and that its supervisor restarts it.
    pub fn on_exit(&mut self, node: NodeId) {
        self.startups.on_exit(node);
        self.planner.on_crash(node, &mut self.catalog);
    }

    /// Injects no faults until the next call of [`arm`](RequestTraps::arm).
    pub fn disarm(&mut self) {
        self.is_armed = false;
    }

    /// Ends the faults, but keeps counting the requests of the workers that have been down.
    /// A worker that was down for most of the run shows its writes only when it catches up.
    pub fn count_backlog_of(&mut self, workers: &Nodes) {
        self.is_armed = false;
        for worker in workers.iter().copied() {
            if self.startups.may_be_behind(worker) {
                self.catching_up.insert(worker);
                // Exits are no longer reported, so expect another startup.
                self.startups.on_exit(worker);
            }
        }
    }

    /// Observes a request. If it gets a fault, returns the ID of a new [`RequestHit`], and the caller must
    /// hold the connection.
    ///
    /// A message that a server pushes to its client counts as a request on the link from the server.
    pub fn on_request(&mut self, link: Link, name: &str, access: Access) -> Option<u64> {
        let (from, to) = self.role_names(link)?;
        let mut key = self.catalog.key(from, to, &literal_pattern(name));
        let has_load = self.has_load(link.from);
        let phase = self.startups.observe(link.from, &key, self.now, has_load, &self.catalog);
        // A server's pushes pause when their receiver restarts, so they say nothing about the server.
        if phase == Phase::UnnoticedRestart && !self.catalog.is_push(&key) {
            self.planner.on_crash(link.from, &mut self.catalog);
        }
        if !has_load {
            return None;
        }

        // Keep startup requests, such as migrations, out of the catalog unless a step is waiting for them.
        let is_awaited = self.steps.values().any(|trap| trap.moment.matches(name));
        if is_awaited || matches!(phase, Phase::Work { .. }) {
            key = self.catalog.learn(key, access);
        }
        if let Some(row) = self.catalog.rows.get_mut(&key) {
            row.count_request(access, phase == Phase::Work { is_background: true });
            row.causes.is_spontaneous |= !self.startups.is_warm(link.from, self.now);
            // Provoking a request is pointless if its sender isn't ready for faults yet.
            if !self.down.contains(&link.from) {
                let has_restarted = self.startups.has_just_restarted(link.from, self.now);
                self.planner.note_causes(row, link.from, has_restarted);
            }
        }
        self.observe(link, name, key, Point::Request)
    }

    /// Observes the start of the response to a request that was sent on `link`. If it gets a fault, returns
    /// the ID of a new [`RequestHit`].
    pub fn on_response(&mut self, link: Link, name: &str, kind: ResponseKind) -> Option<u64> {
        if !self.has_load(link.from) {
            return None;
        }
        let (from, to) = self.role_names(link)?;
        let key = self.catalog.key(from, to, &literal_pattern(name));
        self.observe(link, name, key, kind.into())
    }

    /// Records that a connection on this link, from client to server, has carried data.
    pub fn on_data(&mut self, link: Link) {
        if let Some((from, to)) = self.role_names(link) {
            self.catalog.links.insert((from.to_owned(), to.to_owned()));
        }
    }

    /// Returns the requests and responses that were selected for a fault since the last call. The caller must
    /// release each of their connections.
    pub fn take_hits(&mut self) -> Vec<RequestHit> {
        self.steps.retain(|_, trap| trap.matches < trap.moment.nth);
        mem::take(&mut self.hits)
    }

    /// Records that the fault for `hit` was injected.
    pub fn confirm(&mut self, hit: &RequestHit) {
        let key = self.catalog.key(&hit.from, &hit.to, &literal_pattern(&hit.name));
        if let Some(row) = self.catalog.rows.get_mut(&key) {
            row.count_fault(Target { fault: hit.fault, point: hit.point });
        }
        self.startups.on_fault(hit.link.from);
        self.startups.on_fault(hit.link.to);
    }

    /// Records that the proxy has released the connection that it held for the `RequestHit` with this ID.
    pub fn on_release(&mut self, id: u64) {
        self.planner.on_release(id);
    }

    /// Returns each distinct request in the catalog, with the number of faults injected into it. Requests
    /// during the sender's startup are only added to the catalog if a step is waiting for them.
    pub fn counts(&self) -> Vec<RequestCounts> {
        self.catalog.counts()
    }

    /// Returns the (sender, peer) role pairs that exceeded the limit on distinct request names.
    pub fn overflows(&self) -> Vec<(String, String)> {
        self.catalog.overflows.iter().cloned().collect()
    }

    /// True if the sender's requests result from the clients' operations, and are counted.
    fn has_load(&self, sender: NodeId) -> bool {
        self.is_armed || self.catching_up.contains(&sender)
    }

    fn role_names(&self, link: Link) -> Option<(&str, &str)> {
        let role = |node: NodeId| self.roles.as_slice().iter().find(|role| role.nodes().contains(&node));
        Some((role(link.from)?.name(), role(link.to)?.name()))
    }

    /// Counts a request or response, and decides whether it gets a fault.
    fn observe(&mut self, link: Link, name: &str, key: Key, point: Point) -> Option<u64> {
        // A dead sender wouldn't notice a fault, and a restarting one may exit on its first error.
        let is_spared = !self.is_armed || self.down.contains(&link.from);
        let is_exposed = !is_spared && !self.down.contains(&link.to);
        let is_resuming = self.startups.has_just_restarted(link.from, self.now);
        let restarted = self.startups.recent_restart(link.from, self.now);
        let mut arrival = Arrival {
            id: self.next_id,
            link,
            key: &key,
            point,
            is_resuming,
            restarted,
            follows_pause: false,
        };
        if let Some(row) = self.catalog.rows.get_mut(&key) {
            self.planner.observe(&mut arrival, row, is_exposed);
            if !self.is_armed {
                row.count_backlog(point);
            }
        }
        if is_spared {
            return None;
        }

        let id = arrival.id;
        let fired = self.match_steps(link.from, &key, name, point);
        let (fault, sever, origin) = if let Some(index) = fired {
            (self.steps[&index].fault, self.steps[&index].sever, Origin::Step(index))
        } else if is_exposed && self.startups.is_warm(link.from, self.now) {
            let Plan { fault, sever, lasting } = self.planner.decide(&arrival, &mut self.catalog)?;
            (fault, sever, Origin::Planner { pattern: key.pattern.clone(), lasting })
        } else {
            return None;
        };
        let Key { from, to, .. } = key;
        self.hits.push(RequestHit { id, link, from, to, name: name.to_owned(), fault, sever, point, origin });
        self.next_id += 1;
        Some(id)
    }

    /// Counts a request or response for each step whose pattern matches it. Returns the index of the first
    /// step for which this is the `nth` match.
    fn match_steps(&mut self, sender: NodeId, key: &Key, name: &str, point: Point) -> Option<usize> {
        let is_skipped = self.may_get_better_response(key, name, point);
        let mut fired = None;
        for (index, trap) in &mut self.steps {
            let has_right_content = if trap.moment.is_empty { point.lacks_content() } else { !is_skipped };
            let is_match = trap.moment.activity == point.activity()
                && has_right_content
                && trap.senders.contains(&sender)
                && trap.moment.peer.as_deref().is_none_or(|only| only == key.to)
                && trap.moment.matches(name);
            if !is_match {
                continue;
            }
            if trap.matches + 1 == trap.moment.nth {
                // A request gets only one fault. If another step has already fired, this step waits for the
                // next match.
                if fired.is_some() {
                    continue;
                }
                fired = Some(*index);
            }
            trap.matches += 1;
        }
        fired
    }

    /// True for an empty response or an error, if the request may also get a response that is more worth
    /// hitting. An empty response is usually a poll that found no jobs.
    fn may_get_better_response(&self, key: &Key, name: &str, point: Point) -> bool {
        let row = self.catalog.rows.get(key);
        // Many HTTP writes never return content, so don't wait for it.
        let is_http_write = row.is_some_and(|row| row.access.may_write() && is_http(name));
        let is_too_early_to_tell = self.now < WARM_UP && !is_http_write;
        match point {
            Point::Request | Point::Response => false,
            Point::EmptyResponse => is_too_early_to_tell || row.is_some_and(Row::has_content),
            Point::WriteError => is_too_early_to_tell || row.is_some_and(|row| row.occasions.has_success()),
        }
    }
}

impl RequestHit {
    /// True if the fault hits an empty response, or a write's error.
    pub(crate) fn is_at_empty(&self) -> bool {
        self.point.lacks_content()
    }
}

impl StepTrap {
    fn new(step: &Step, roles: &Roles) -> Option<StepTrap> {
        Some(StepTrap {
            senders: step.example_fault(roles)?.nodes(),
            moment: step.moment.clone()?,
            fault: step.request_fault()?,
            sever: step.sever,
            matches: 0,
        })
    }
}
