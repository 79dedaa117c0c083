//! Recognizes the requests that a node sends only while it starts, such as migrations and schema checks.
//!
//! These requests get no faults. A fault there would restart a crash-only worker, whose next startup would
//! get the next fault, so its real work would never be tested.
//!
//! The names that a node sends during its first startup are only *suspected* of being startup requests. A
//! name is cleared once a single process has sent it twice, or has sent it much later than in the first
//! startup. A restart therefore doesn't clear it, and a request that occurs only after a crash is never
//! suspected.
//!
//! The runner reports the restarts that it knows about. A node can also restart unnoticed, for example in a
//! shell loop. That shows in its traffic: after a fault it goes silent, and then repeats its first request.

use std::collections::BTreeMap;
use std::time::Duration;

use super::WARM_UP;
use super::catalog::{Catalog, Key};
use crate::{NodeId, Time};

/// The minimum length of a first startup. It lasts longer if no request has recurred yet. This is a fixed
/// time because a background worker has no port to probe for readiness.
const MIN_STARTUP: Duration = Duration::from_secs(2);
/// A process that has been sending requests for this long is no longer starting.
const MAX_STARTUP: Duration = Duration::from_secs(10);
/// A request must repeat after at least this long to count as recurring, rather than as a loop in a startup.
const MIN_PERIOD: Duration = Duration::from_secs(1);
/// The minimum silence of a node that restarts unnoticed.
const MIN_DOWNTIME: Duration = Duration::from_millis(300);
/// A shorter silence may only be a reconnect, which repeats the queries that set up a connection.
const TYPICAL_DOWNTIME: Duration = Duration::from_secs(1);
/// A process that sends a request this many times is working, for example on a backlog.
const MAX_REPEATS: u32 = 20;
/// The maximum number of suspected names for each node. Further names count as ordinary requests.
const MAX_SUSPECTS: usize = 1024;

/// The part of a node's life that a request belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// The node is starting.
    Startup,
    /// The node is starting, and this request is the first sign that it has restarted.
    UnnoticedRestart,
    /// The node is doing its regular work. A background request was also sent before the clients started.
    Work { is_background: bool },
}

#[derive(Debug, Default)]
pub(super) struct Startups {
    nodes: BTreeMap<NodeId, Node>,
    pub(super) has_clients: bool,
}

#[derive(Debug, Default)]
struct Node {
    /// The names of the first startup, in order.
    suspects: Vec<Suspect>,
    first_request: Time,
    /// True once the first startup is over.
    has_started: bool,
    has_restarted: bool,
    /// True once a request has recurred.
    is_working: bool,
    /// The current process, or `None` until it sends its first request.
    process: Option<Process>,
    last_request: Time,
    /// The time of the last request that followed a silence.
    resumed: Time,
    /// The length of that silence.
    silence: Duration,
}

#[derive(Debug)]
struct Suspect {
    key: Key,
    is_background: bool,
    /// The age up to which a process may send this request as part of its startup.
    max_age: Duration,
}

#[derive(Debug, Default)]
struct Process {
    began: Time,
    /// When this process first sent each suspected name, and how often it has sent it.
    sent: BTreeMap<Key, (Time, u32)>,
    /// True if a fault may have made this process exit.
    is_disturbed: bool,
}

impl Startups {
    /// Records that the node's next request comes from a new process.
    pub(super) fn on_exit(&mut self, node: NodeId) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.has_started = true;
            node.has_restarted = true;
            node.process = None;
        }
    }

    /// Records that a fault has affected the node.
    pub(super) fn on_fault(&mut self, node: NodeId) {
        if let Some(process) = self.nodes.get_mut(&node).and_then(|node| node.process.as_mut()) {
            process.is_disturbed = true;
        }
    }

    /// True if the node has been sending requests for long enough to tell its regular work from its startup.
    pub(super) fn is_warm(&self, node: NodeId, now: Time) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|node| now.since(node.first_request) >= WARM_UP.since(Time::default()))
    }

    /// True if the node has restarted, and its new process has only just begun to send requests.
    pub(super) fn has_just_restarted(&self, node: NodeId, now: Time) -> bool {
        self.recent_restart(node, now).is_some_and(|began| now.since(began) < MIN_STARTUP)
    }

    /// Returns the time of the first request after the node's restart, if that was a few seconds ago.
    pub(super) fn recent_restart(&self, node: NodeId, now: Time) -> Option<Time> {
        let node = self.nodes.get(&node).filter(|node| node.has_restarted)?;
        node.process.as_ref().map(|new| new.began).filter(|began| now.since(*began) < MAX_STARTUP)
    }

    /// True if the node has been down, or is still in its first startup.
    pub(super) fn may_be_behind(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_none_or(|node| node.has_restarted || !node.has_started)
    }

    /// Observes a request, and returns the phase that it belongs to. The names in `catalog` are already known
    /// to be regular work.
    pub(super) fn observe(
        &mut self,
        sender: NodeId,
        key: &Key,
        now: Time,
        has_load: bool,
        catalog: &Catalog,
    ) -> Phase {
        let is_known = catalog.rows.contains_key(key);
        // Any node of the role may have been the one to run the migrations.
        let suspect = if is_known { None } else { self.find_suspect(key) };
        let suspect = suspect.map(|suspect| (suspect.is_background, suspect.max_age));

        let node = self.nodes.entry(sender).or_insert_with(|| Node { first_request: now, ..Node::default() });
        if now.since(node.last_request) >= MIN_DOWNTIME {
            node.resumed = now;
            node.silence = now.since(node.last_request);
        }
        node.last_request = now;
        if suspect.is_some() && node.seems_restarted(key, now, catalog) {
            node.has_started = true;
            node.has_restarted = true;
            let sent = BTreeMap::from([(key.clone(), (now, 1))]);
            node.process = Some(Process { began: node.resumed, sent, is_disturbed: false });
            return if node.silence >= TYPICAL_DOWNTIME { Phase::UnnoticedRestart } else { Phase::Startup };
        }

        let process = node.process.get_or_insert_with(|| Process { began: now, ..Process::default() });
        let age = now.since(process.began);
        node.is_working |= is_known;
        node.has_started |= age >= if node.is_working { MIN_STARTUP } else { MAX_STARTUP };
        if let Some((is_background, max_age)) = suspect {
            let (first_sent, times) = process.sent.entry(key.clone()).or_insert((now, 0));
            *times = times.saturating_add(1);
            let recurs = now.since(*first_sent) >= MIN_PERIOD || *times >= MAX_REPEATS;
            let is_work = has_load && (recurs || age >= max_age);
            return if is_work { Phase::Work { is_background } } else { Phase::Startup };
        }
        if is_known || node.has_started || node.suspects.len() >= MAX_SUSPECTS {
            return if has_load { Phase::Work { is_background: false } } else { Phase::Startup };
        }
        // Allow for a slower restart. The age is unknown before the load, because time doesn't advance then.
        let max_age = if has_load { MAX_STARTUP.min(2 * age + MIN_STARTUP) } else { MAX_STARTUP };
        node.suspects.push(Suspect { key: key.clone(), is_background: !self.has_clients, max_age });
        process.sent.insert(key.clone(), (now, 1));
        Phase::Startup
    }

    fn find_suspect(&self, key: &Key) -> Option<&Suspect> {
        self.nodes.values().flat_map(|node| &node.suspects).find(|suspect| suspect.key == *key)
    }
}

impl Node {
    /// True if this request looks like the start of a new process that nobody has reported.
    fn seems_restarted(&self, key: &Key, now: Time, catalog: &Catalog) -> bool {
        let Some(process) = &self.process else { return false };
        let first = self.suspects.iter().find(|suspect| !catalog.rows.contains_key(&suspect.key));
        process.is_disturbed
            && process.sent.get(key).is_some_and(|(sent, _)| *sent < self.resumed)
            && now.since(self.resumed) < MIN_STARTUP
            && first.is_some_and(|first| first.key == *key)
    }
}
