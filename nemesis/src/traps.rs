//! Decides which requests between roles, such as an application and its database, get a fault.
//!
//! A response reaches its process within microseconds, so the decision can't wait for the runner. The switch
//! (the proxy between the nodes) asks [`RequestTraps`] about every request and response, and holds the
//! connection if the result is a [`RequestHit`]. The runner collects the hit, records the fault, and makes
//! the switch reset or resume the connection. If the fault can't be injected, the connection resumes
//! immediately.
//!
//! Hits come from the due steps of a schedule, or from the [`planner`] of `--nemesis requests`. The
//! [`catalog`] lists the requests that were seen. Time only advances when the runner calls
//! [`RequestTraps::arm`].

mod catalog;
mod planner;

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

pub use self::catalog::RequestCounts;
use self::catalog::{Catalog, Key};
use self::planner::{Plan, Planner};
use crate::schedule::moment::literal_pattern;
use crate::{
    Activity, Faults, Link, Moment, Nemesis, NodeId, Nodes, RequestFault, Roles, Sever, Span, Step, Time,
};

/// The end of the warm-up, during which the planner injects no faults and only learns which requests are
/// common and which are polls.
const WARM_UP: Time = Time(Span::seconds(3).0);
/// How long after its first request a process is assumed to be still starting up. This is a fixed time
/// because a background worker has no port to probe for readiness.
const STARTUP: Duration = Duration::from_secs(1);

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
    /// The time of each node's first request since it was last down.
    first_requests: BTreeMap<NodeId, Time>,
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
            catalog: Catalog::new(&faults.sweeps, &roles, earlier),
            roles,
            planner: Planner::new(seed, limit),
            steps: BTreeMap::new(),
            hits: Vec::new(),
            next_id: 0,
            now: Time::default(),
            is_armed: false,
            down: Nodes::new(),
            first_requests: BTreeMap::new(),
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
        self.first_requests.retain(|node, _| !down.contains(node));
        self.down = down;
        self.now = now;
        self.is_armed = true;
    }

    /// Ignores all traffic until the next call of [`arm`](RequestTraps::arm).
    pub fn disarm(&mut self) {
        self.is_armed = false;
    }

    /// Observes a request. If it gets a fault, returns the ID of a new [`RequestHit`], and the caller must
    /// hold the connection.
    pub fn on_request(&mut self, link: Link, name: &str) -> Option<u64> {
        self.observe(link, name, Activity::Request, false)
    }

    /// Observes the start of the response to a request that was sent on `link`. If it gets a fault, returns
    /// the ID of a new [`RequestHit`].
    pub fn on_response(&mut self, link: Link, name: &str, is_empty: bool) -> Option<u64> {
        self.observe(link, name, Activity::Response, is_empty)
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
            row.count_fault(hit.fault);
        }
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

    fn role_names(&self, link: Link) -> Option<(&str, &str)> {
        let role = |node: NodeId| self.roles.as_slice().iter().find(|role| role.nodes().contains(&node));
        Some((role(link.from)?.name(), role(link.to)?.name()))
    }

    fn observe(&mut self, link: Link, name: &str, activity: Activity, is_empty: bool) -> Option<u64> {
        let first_request = *self.first_requests.entry(link.from).or_insert(self.now);
        if !self.is_armed {
            return None;
        }

        // Keep startup requests, such as migrations, out of the catalog unless a step is waiting for them.
        let (from, to) = self.role_names(link)?;
        let mut key = self.catalog.key(from, to, &literal_pattern(name));
        let is_awaited = self.steps.values().any(|trap| trap.moment.matches(name));
        if is_awaited || self.now >= first_request.after(STARTUP) {
            key = self.catalog.learn(key);
        }
        let mut may_have_content = self.now < WARM_UP;
        if let Some(row) = self.catalog.rows.get_mut(&key) {
            if activity == Activity::Request {
                row.count_request(self.now);
                self.planner.note_causes(row, link.from);
            } else {
                row.count_response(is_empty);
            }
            may_have_content |= row.has_content;
        }
        // Skip an empty response, such as a poll that found no jobs, if this request may also get non-empty
        // responses. Losing an empty response tests little.
        if is_empty && may_have_content {
            return None;
        }
        // Skip senders that are down. A dead node wouldn't notice the fault, and a restarting node may
        // legitimately exit on its first error.
        if self.down.contains(&link.from) {
            return None;
        }

        let id = self.next_id;
        let (fault, sever, origin) = if let Some(index) = self.match_steps(link.from, &key.to, name, activity)
        {
            (self.steps[&index].fault, self.steps[&index].sever, Origin::Step(index))
        } else if self.down.contains(&link.to) {
            return None;
        } else {
            let Plan { fault, sever, lasting } =
                self.planner.decide(id, link.from, &key, activity, &mut self.catalog)?;
            (fault, sever, Origin::Planner { pattern: key.pattern.clone(), lasting })
        };
        let Key { from, to, .. } = key;
        self.hits.push(RequestHit { id, link, from, to, name: name.to_owned(), fault, sever, origin });
        self.next_id += 1;
        Some(id)
    }

    /// Counts a request or response for each step whose pattern matches it. Returns the index of the first
    /// step for which this is the `nth` match.
    fn match_steps(&mut self, sender: NodeId, peer: &str, name: &str, activity: Activity) -> Option<usize> {
        let mut fired = None;
        for (index, trap) in &mut self.steps {
            let is_match = trap.moment.activity == activity
                && trap.senders.contains(&sender)
                && trap.moment.peer.as_deref().is_none_or(|only| only == peer)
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
