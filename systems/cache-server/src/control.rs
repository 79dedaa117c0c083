//! Runs this process's Raft node on a separate thread. Raft replicates the cluster map, which assigns shards
//! to nodes, and this thread passes each new map to the event loop.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use cache::map::{Machine, Map, Proposal, Reply};
use mio::Waker;
use node::cluster::{JoinError, join};
use node::place::Misplaced;
use node::{End, Hooks};
use raft::{Change, Membership, NodeId};
use replica::{CallOutcome, Halt};
use tokio::sync::{mpsc as queue, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::args::{ClusterPlan, Plan};
use crate::features::Feature;
use crate::members::Members;
use crate::metrics::Metrics;
use crate::outgoing::Address;
use crate::status::{self, Observer};
use crate::{features, housekeeping, readiness, sentinel, strategy, topology};

/// The capacity of the queue to the Raft thread. A proposal that doesn't fit is dropped, and proposed again
/// later.
const QUEUE: usize = 1024;
/// The timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of an operator's request: long enough for the election of a new leader.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before retrying an operator's proposal.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The response to a successful request.
pub(crate) const DONE: &str = "OK";

/// The response when a request's outcome is unknown.
const UNKNOWN_OUTCOME: &str = "CLUSTERDOWN it is not known whether this took effect; try again";
/// The response when there is no leader.
const NO_LEADER: &str = "CLUSTERDOWN no leader answers";

/// The events that the Raft thread and the signal handler send to the event loop.
#[derive(Debug)]
pub(crate) enum Event {
    /// The Raft node has started with this ID.
    Started(NodeId, Members),
    /// Raft has applied a new version of the cluster map.
    Map(Arc<Map>),
    /// A peer has opened a non-Raft connection to the peer port, such as a replication stream.
    Connected(node::Other),
    /// The response to an operator's request, such as [`Request::Status`] or [`Request::Forget`].
    Status(Requester, Result<String, String>),
    /// The outcome of [`Request::Enable`].
    Enabled(Feature, Result<(), String>),
    /// A peer's resolved address, in response to [`Request::Find`].
    Found(NodeId, Address),
    /// This process was asked to stop.
    Leave,
    /// This process was asked to stop a second time.
    ForceExit,
    /// The Raft node has stopped. Holds the error message and the process's exit code.
    Ended(String, u8),
}

/// The index and ID of the requesting connection. The ID detects reuse of the index by another connection.
pub(crate) type Requester = (usize, u64);

/// Requests of the event loop to the Raft thread.
#[derive(Debug)]
pub(crate) enum Request {
    Propose(Proposal),
    /// Read the committed cluster state, and report it from this observer's point of view.
    Status(Requester, Observer),
    /// Propose an operator's change to the cluster map, and report the outcome.
    Decide(Requester, Proposal),
    /// Remove the node with this ID or name, and report the outcome. The set lists the nodes that this
    /// process believes are down.
    Forget(Requester, Bytes, Arc<Map>, BTreeSet<NodeId>),
    /// Enable a feature, and report the outcome.
    Enable(Feature),
    /// Look up the address of this node.
    Find(NodeId),
    /// Shut the Raft node down.
    Stop,
}

/// The event loop's channels to and from the Raft thread.
#[derive(Debug)]
pub(crate) struct Control {
    pub(crate) events: Receiver<Event>,
    pub(crate) requests: queue::Sender<Request>,
    pub(crate) notify: Notify,
    pub(crate) figures: Arc<Metrics>,
}

/// Sends events to the event loop, and wakes it.
#[derive(Clone, Debug)]
pub(crate) struct Notify {
    events: Sender<Event>,
    waker: Arc<Waker>,
}

impl Notify {
    pub(crate) fn send(&self, event: Event) {
        // Ignore errors. If the event loop has ended, the process is about to exit.
        let _ = self.events.send(event);
        let _ = self.waker.wake();
    }
}

/// Starts the Raft thread.
pub(crate) fn start(
    plan: &Plan,
    cluster: &ClusterPlan,
    has_users: bool,
    waker: Arc<Waker>,
) -> io::Result<Control> {
    let (sender, events) = mpsc::channel();
    let (requests, asked) = queue::channel(QUEUE);
    let notify = Notify { events: sender, waker };
    let figures = Arc::new(Metrics::default());
    let told = notify.clone();
    let cluster = cluster.clone();
    let mut urls = vec![format!("redis://{}", plan.clients)];
    urls.extend(plan.sentinel.map(sentinel::url));
    let read = Arc::clone(&figures);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    thread::Builder::new().name("raft".to_owned()).spawn(move || {
        let (why, code) = match runtime.block_on(run(&cluster, urls, has_users, asked, &told, read)) {
            Ok(end @ End::Halted(Halt::Removed)) => {
                let advice = "to add it again, as a new node, delete its --data-dir and start it with \
                              --initial-cluster-state existing";
                (format!("{end}; {advice}"), end.exit_code())
            }
            Ok(end) => (end.to_string(), end.exit_code()),
            Err((why, code)) => (why, code),
        };
        told.send(Event::Ended(why, code));
    })?;
    Ok(Control { events, requests, notify, figures })
}

async fn run(
    plan: &ClusterPlan,
    client_urls: Vec<String>,
    has_users: bool,
    mut asked: queue::Receiver<Request>,
    notify: &Notify,
    figures: Arc<Metrics>,
) -> Result<End, (String, u8)> {
    let machine = Machine::new(cache::slots::SHARDS.into(), plan.bugs);
    let (maps, map) = watch::channel(Arc::clone(machine.map()));
    let hooks = hooks(notify, Arc::clone(&figures), maps);
    let has_run_before = plan.data_dir.join("identity").exists();
    let joined = join(&plan.place, &plan.security, &plan.data_dir, client_urls, machine, hooks, |_| {}).await;
    let (own, handle) =
        joined.map_err(|why| (describe_join_error(&why, &plan.place.name), why.exit_code()))?;
    notify.send(Event::Started(own, Members(handle.clone())));
    if has_run_before {
        tokio::spawn(readiness::notify_after_restart(handle.clone(), figures));
    } else {
        node::notify_ready();
    }
    let _housekeeping =
        AbortOnDropHandle::new(tokio::spawn(housekeeping::run(handle.clone(), own, map.clone())));
    // Warn if an unprotected peer port on another node could bypass the ACLs. This can't happen with a peer
    // password, which all nodes must share.
    if has_users && plan.peer_password.is_none() {
        tokio::spawn(housekeeping::warn_of_open_peer_ports(handle.clone()));
    }
    tokio::spawn(strategy::select(handle.clone(), plan.strategy, plan.unsharded));
    loop {
        let request = tokio::select! {
            request = asked.recv() => request,
            end = handle.ended() => return Ok(end),
        };
        let (handle, notify) = (handle.clone(), notify.clone());
        match request {
            None | Some(Request::Stop) => return Ok(handle.stop().await),
            Some(Request::Propose(proposal)) => {
                // Ignore the result. A successful proposal shows up in the map, and a failed one is proposed
                // again.
                let command = map.borrow().encode(&proposal);
                tokio::spawn(async move { drop(handle.write(command, None).await) });
            }
            Some(Request::Status(requester, observer)) => {
                tokio::spawn(async move {
                    let status =
                        tokio::time::timeout(STATUS_TIMEOUT, read_status(&Members(handle), &observer)).await;
                    let late = || Err(NO_LEADER.to_owned());
                    notify.send(Event::Status(requester, status.unwrap_or_else(|_elapsed| late())));
                });
            }
            Some(Request::Decide(requester, proposal)) => {
                tokio::spawn(async move {
                    notify.send(Event::Status(requester, decide(&handle, &proposal).await));
                });
            }
            Some(Request::Forget(requester, id, map, gone)) => {
                tokio::spawn(async move {
                    notify.send(Event::Status(requester, forget(&handle, own, &id, &map, &gone).await));
                });
            }
            Some(Request::Enable(feature)) => {
                tokio::spawn(async move {
                    notify.send(Event::Enabled(feature, features::enable(&handle, feature).await));
                });
            }
            Some(Request::Find(node)) => {
                // The initial member list is only a fallback, because it lacks nodes that joined later.
                let listed = plan.place.members.iter().find(|member| member.node == node);
                let listed = listed.map(|member| member.peer_urls[0].clone());
                let Some(url) = handle.peer_url(node).or(listed) else { continue };
                let url = url.trim_end_matches('/').to_owned();
                let detour =
                    plan.place.detours.get(&url).and_then(|uri| uri.authority().map(ToString::to_string));
                let Ok(own) = node::urls::host_and_port(&url).map(str::to_owned) else { continue };
                let host = detour.unwrap_or_else(|| own.clone());
                tokio::spawn(async move {
                    // If this fails, the address is looked up again at the next attempt to connect.
                    if let Ok(mut found) = tokio::net::lookup_host(host).await
                        && let Some(address) = found.next()
                    {
                        notify.send(Event::Found(node, Address::new(address, &own)));
                    }
                });
            }
        }
    }
}

/// Executes `CLUSTER FORGET`: removes the node with this ID or name from the cluster.
async fn forget(
    handle: &node::Handle<Machine>,
    own: NodeId,
    id: &[u8],
    map: &Map,
    gone: &BTreeSet<NodeId>,
) -> Result<String, String> {
    let asked = String::from_utf8_lossy(id);
    let named = map.nodes.keys().copied().find(|node| handle.name(*node).is_some_and(|name| name == asked));
    let Some(node) = named.or_else(|| topology::node_of(id, map)) else {
        return forget_unregistered(&Members(handle.clone()), &asked, map).await;
    };
    if let (None, Some(name), true) = (named, handle.name(node), asked == node.to_string()) {
        // Reject an ambiguous argument such as `n4`, if it is the number of a node that has a different name.
        // This happens because a replacement node gets a new number.
        return Err(format!(
            "ERR number {} was started with --name {name}: use that name, or the id",
            node.0
        ));
    }
    if node == own {
        return Err("ERR a node cannot forget itself: send this to another one".to_owned());
    }
    // For a node that is down, propose `Leave`, which skips the check that enough copies remain. Its copies
    // are unavailable anyway.
    let is_gone = gone.contains(&node);
    decide(handle, &if is_gone { Proposal::Leave { node } } else { Proposal::Remove { node } }).await
}

/// Removes a Raft member that has never registered in the map, such as a node that was rejected while it
/// joined.
async fn forget_unregistered(members: &Members, name: &str, map: &Map) -> Result<String, String> {
    let Some(node) = members.unregistered(map).into_iter().find(|node| members.name(*node) == name) else {
        return Err(format!("ERR Unknown node {name}"));
    };
    if !map.is_founded() {
        return Err("ERR the cluster is still waiting for its initial nodes".to_owned());
    }
    // Remove the node from Raft only. If it registers in the cluster map meanwhile, the `housekeeping` task
    // removes it from the map too.
    let removal = |known: &Membership| known.contains(node).then_some(Change::Remove(node)).ok_or(());
    match tokio::time::timeout(DECISION_TIMEOUT, members.0.change(removal)).await {
        Ok(Ok(CallOutcome::Failed(why))) => Err(format!("CLUSTERDOWN {why}")),
        Ok(Ok(CallOutcome::Unknown(_))) | Err(_) => Err(UNKNOWN_OUTCOME.to_owned()),
        Ok(Ok(_) | Err(())) => Ok(DONE.to_owned()),
    }
}

/// Proposes an operator's change. Retries if there is no result, for example after the Raft leader crashed.
/// This is safe because the proposals are idempotent.
async fn decide(handle: &node::Handle<Machine>, proposal: &Proposal) -> Result<String, String> {
    let deadline = Instant::now() + DECISION_TIMEOUT;
    let mut is_repeated = false;
    loop {
        let response = match timeout_at(deadline, handle.write(proposal.encode(), None)).await {
            Ok(CallOutcome::Done(Reply::Changed(true))) => return Ok(DONE.to_owned()),
            Ok(CallOutcome::Done(_)) => match proposal {
                Proposal::Remove { node } | Proposal::Leave { node } => {
                    let CallOutcome::Done(Reply::Map(map)) = handle.read(()).await else {
                        return Err(UNKNOWN_OUTCOME.to_owned());
                    };
                    return removal_error(&map, *node, is_repeated).map_or(Ok(DONE.to_owned()), Err);
                }
                // The map was already in the requested state.
                _ => return Ok(DONE.to_owned()),
            },
            Ok(rejected) if let Some(advice) = handle.needs_upgrade(&rejected) => {
                return Err(format!("ERR {advice}"));
            }
            Ok(CallOutcome::Failed(why)) => format!("CLUSTERDOWN {why}"),
            Ok(_) | Err(_) => {
                is_repeated = true;
                UNKNOWN_OUTCOME.to_owned()
            }
        };
        if Instant::now() + RETRY_DELAY >= deadline {
            return Err(if is_repeated { UNKNOWN_OUTCOME.to_owned() } else { response });
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Explains why a node can't be removed. Returns `None` if an earlier attempt already removed it.
fn removal_error(map: &Map, node: NodeId, is_repeated: bool) -> Option<String> {
    let why = if map.leaving.contains(&node) || map.forgotten.contains(&node) {
        if is_repeated {
            return None;
        }
        "this node is leaving already"
    } else if map.staying().all(|other| other == node) {
        "this is the last node: stop it instead"
    } else {
        "another node has to leave first, so that every key keeps two copies: try again when `cache status` shows no `leaving`"
    };
    Some(format!("ERR {why}"))
}

/// Formats a join error, with advice specific to the cache.
fn describe_join_error(why: &JoinError, name: &str) -> String {
    match why {
        JoinError::Place(Misplaced::Blank { directory, .. }) => format!(
            "{name} has run in this cluster before, but {directory} holds none of its data: start it with its \
             original --data-dir. If that directory is lost, remove the node with CLUSTER FORGET, and \
             start it with --initial-cluster-state existing"
        ),
        JoinError::Place(Misplaced::NotNew { cluster, .. }) => format!(
            "cluster {cluster:?} already exists, and {name} is not, or is no longer, one of its nodes: \
             start it with --initial-cluster-state existing"
        ),
        why => why.to_string(),
    }
}

fn hooks(notify: &Notify, figures: Arc<Metrics>, newest: watch::Sender<Arc<Map>>) -> Hooks<Machine> {
    let (maps, connections) = (notify.clone(), notify.clone());
    let mut last = None;
    Hooks {
        applied: Box::new(move |machine: &Machine| {
            let map = machine.map();
            if last.replace(map.version) != Some(map.version) {
                newest.send_replace(Arc::clone(map));
                maps.send(Event::Map(Arc::clone(map)));
            }
        }),
        connected: Some(Arc::new(move |other| connections.send(Event::Connected(other)))),
        admits: true,
        more: Arc::new(move || figures.read()),
    }
}

/// Renders `CACHE STATUS` from a linearizable read of the map.
async fn read_status(members: &Members, observer: &Observer) -> Result<String, String> {
    match members.0.read(()).await {
        CallOutcome::Done(Reply::Map(map)) => Ok(status::lines(&map, members, observer)),
        CallOutcome::Failed(why) => Err(format!("CLUSTERDOWN {why}")),
        _ => Err("CLUSTERDOWN no answer".to_owned()),
    }
}
