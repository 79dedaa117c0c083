//! Three nodes in one process, with real sockets and real disks.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../../../replica/tests/replicas/journal.rs"]
mod journal;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use journal::Journal;
use nemesis_net::Port;
use node::{Config, End, Handle, Hooks, Listeners, Security};
use raft::{Envelope, Index, Membership, Message, NodeId, RequestId, Role, SessionId, Term};
use replica::CallOutcome;
use tempfile::TempDir;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Uri;
use wal::Identity;
use wire::peer::Frames;
use wire::peer::peer_client::PeerClient;

use crate::fixtures::http::Request;
use crate::fixtures::wait::{eventually, in_time};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A test cluster whose data directories and addresses survive node restarts.
struct Cluster {
    directory: TempDir,
    addresses: BTreeMap<NodeId, std::net::SocketAddr>,
    /// Reserved for as long as the cluster exists, so that no other process gets a port while no node listens
    /// on it.
    _ports: Vec<Port>,
    nodes: BTreeMap<NodeId, Handle<Journal>>,
    dial: BTreeMap<NodeId, BTreeMap<NodeId, Uri>>,
    boots: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let ports: Vec<Port> = MEMBERS.iter().map(|_| Port::reserve().unwrap()).collect();
        let addresses = MEMBERS.into_iter().zip(ports.iter().map(Port::address)).collect();
        let directory = tempfile::tempdir().unwrap();
        let (nodes, dial) = (BTreeMap::new(), BTreeMap::new());
        Cluster { directory, addresses, _ports: ports, nodes, dial, boots: 0 }
    }

    async fn started() -> Cluster {
        let mut cluster = Cluster::new();
        for id in MEMBERS {
            cluster.start(id, "test", None).await;
        }
        cluster
    }

    fn config(&mut self, id: NodeId, name: &str) -> Config {
        self.boots += 1;
        let identity = Identity { cluster: name.into(), name: id.to_string(), node: id, members: Vec::new() };
        let boot = SessionId(self.boots << 32);
        let mut replica = replica::Config::new(identity, Membership::from_voters(MEMBERS), boot);
        replica.log.segment_size = 1 << 20;
        let url = |peer: &NodeId| format!("http://{}", self.addresses[peer]);
        let peers = self.addresses.keys().map(|peer| (*peer, url(peer))).collect();
        let mut config = Config::new(replica, self.directory.path().join(id.to_string()), peers);
        let detours = self.dial.get(&id).into_iter().flatten();
        config.detours = detours.map(|(peer, uri)| (url(peer), uri.clone())).collect();
        config
    }

    async fn start(&mut self, id: NodeId, name: &str, admin: Option<TcpListener>) {
        let config = self.config(id, name);
        let peers = TcpListener::bind(self.addresses[&id]).unwrap();
        let handle = node::start(
            config,
            &Security::default(),
            Listeners { peers, admin },
            Journal::default(),
            Hooks::default(),
        )
        .await
        .unwrap();
        self.nodes.insert(id, handle);
    }

    async fn stop(&mut self, id: NodeId) -> End {
        self.nodes.remove(&id).unwrap().stop().await
    }

    async fn leader(&self) -> NodeId {
        eventually("a node leads", async || {
            self.nodes.iter().find(|(_, node)| leads(node)).map(|(id, _)| *id)
        })
        .await
    }

    async fn write(&self, id: NodeId, text: &str) -> Vec<Bytes> {
        write(&self.nodes[&id], text).await
    }

    async fn read(&self, id: NodeId) -> Vec<Bytes> {
        in_time(async {
            loop {
                match self.nodes[&id].read(()).await {
                    CallOutcome::Done(reply) => return reply,
                    CallOutcome::Failed(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                    CallOutcome::Unknown(why) => panic!("a read is never unknown: {why}"),
                    CallOutcome::Leads(_) | CallOutcome::Members(_) => panic!("unexpected outcome"),
                }
            }
        })
        .await
    }
}

/// Retries a write until it succeeds. Its request ID ensures that it is executed only once.
async fn write(node: &Handle<Journal>, text: &str) -> Vec<Bytes> {
    static SESSIONS: AtomicU64 = AtomicU64::new(1);
    let id = RequestId { session: SessionId(SESSIONS.fetch_add(1, Ordering::Relaxed)), seq: 1 };
    in_time(async {
        loop {
            match node.write(Bytes::copy_from_slice(text.as_bytes()), Some(id)).await {
                CallOutcome::Done(reply) => return reply,
                CallOutcome::Failed(_)
                | CallOutcome::Unknown(_)
                | CallOutcome::Leads(_)
                | CallOutcome::Members(_) => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        }
    })
    .await
}

fn leads(node: &Handle<Journal>) -> bool {
    node.status().replica.role == Role::Leader
}

async fn get(address: std::net::SocketAddr, path: &str) -> String {
    Request::new(address, &format!("GET {path}")).send_async().await.unwrap().text
}

#[tokio::test]
async fn write_is_readable_on_all_nodes() {
    let cluster = Cluster::started().await;
    cluster.leader().await;
    for (number, id) in MEMBERS.into_iter().enumerate() {
        let reply = cluster.write(id, &format!("through {id}")).await;
        assert_eq!(reply.len(), number + 1);
    }
    for id in MEMBERS {
        assert_eq!(cluster.read(id).await, ["through n1", "through n2", "through n3"]);
    }
}

#[tokio::test]
async fn concurrent_calls_are_each_executed_once() {
    let cluster = Cluster::started().await;
    let leader = cluster.leader().await;
    cluster.write(leader, "first").await;
    let calls = (0..500).map(|n| {
        let node = cluster.nodes[&leader].clone();
        tokio::spawn(async move { write(&node, &n.to_string()).await })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap();
    }
    let mut all = cluster.read(leader).await;
    assert_eq!(all.len(), 501);
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 501, "each was executed once");
}

#[tokio::test]
async fn restarted_node_catches_up() {
    let mut cluster = Cluster::started().await;
    let leader = cluster.leader().await;
    cluster.write(leader, "one").await;
    let away = MEMBERS.into_iter().find(|id| *id != leader).unwrap();
    assert_eq!(cluster.stop(away).await, End::Stopped);
    cluster.write(leader, "two").await;
    cluster.start(away, "test", None).await;
    let state = eventually("the node has caught up", async || {
        let CallOutcome::Done(state) = cluster.nodes[&away].stale(()).await else {
            panic!("a stale read answers")
        };
        (state.len() >= 2).then_some(state)
    })
    .await;
    assert_eq!(state, ["one", "two"]);
    assert_eq!(cluster.read(away).await, ["one", "two"]);
}

#[tokio::test]
async fn node_has_caught_up_only_once_it_has_applied_what_it_missed() {
    let mut cluster = Cluster::started().await;
    let [away, second, third] = MEMBERS;
    cluster.stop(away).await;
    cluster.write(second, "missed").await;
    cluster.stop(second).await;
    cluster.stop(third).await;

    cluster.start(away, "test", None).await;
    let node = cluster.nodes[&away].clone();
    assert!(matches!(node.read(()).await, CallOutcome::Failed(_)));
    assert!(!node.has_caught_up());

    cluster.start(second, "test", None).await;
    in_time(node.caught_up()).await;
    assert_eq!(node.stale(()).await, CallOutcome::Done(vec!["missed".into()]));

    cluster.stop(second).await;
    assert!(matches!(node.read(()).await, CallOutcome::Failed(_)));
    assert!(node.has_caught_up(), "losing the quorum changes nothing");
}

#[tokio::test]
async fn writes_survive_loss_of_leader_and_restart_of_all() {
    let mut cluster = Cluster::started().await;
    let leader = cluster.leader().await;
    cluster.write(leader, "kept").await;
    assert_eq!(cluster.stop(leader).await, End::Stopped);
    let survivor = cluster.leader().await;
    assert_eq!(cluster.write(survivor, "on").await, ["kept", "on"]);
    for id in cluster.nodes.keys().copied().collect::<Vec<_>>() {
        cluster.stop(id).await;
    }
    for id in MEMBERS {
        cluster.start(id, "test", None).await;
    }
    assert_eq!(cluster.read(NodeId(1)).await, ["kept", "on"]);
}

#[tokio::test]
async fn peer_from_another_cluster_is_rejected() {
    let mut cluster = Cluster::new();
    let admin = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = admin.local_addr().unwrap();
    cluster.start(NodeId(1), "ours", Some(admin)).await;
    cluster.start(NodeId(2), "ours", None).await;
    cluster.start(NodeId(3), "theirs", None).await;
    let leader = cluster.leader().await;
    assert_ne!(leader, NodeId(3), "it only has its own vote");
    cluster.write(leader, "ours").await;
    let rejected = async || {
        let metrics = get(address, "/metrics").await;
        let count = metrics.lines().find_map(|line| line.strip_prefix("peer_refused_links_total "));
        count.is_some_and(|count| count != "0").then_some(())
    };
    eventually("a link is rejected", rejected).await;
    let third = cluster.nodes[&NodeId(3)].status();
    assert_eq!(third.replica.commit, Index(0));
    assert!(third.reachable.is_empty());
}

#[tokio::test]
async fn peer_is_dialled_at_its_detour() {
    let mut cluster = Cluster::new();
    let detour = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri: Uri = format!("http://{}", detour.local_addr().unwrap()).parse().unwrap();
    cluster.dial.insert(NodeId(1), BTreeMap::from([(NodeId(2), uri)]));
    cluster.start(NodeId(1), "test", None).await;
    detour.set_nonblocking(true).unwrap();
    let detour = tokio::net::TcpListener::from_std(detour).unwrap();
    // Accept the node's connection, but never respond. The stuck connection must not delay its links to other
    // peers.
    let held = detour.accept().await.unwrap();
    cluster.start(NodeId(2), "test", None).await;
    cluster.start(NodeId(3), "test", None).await;
    cluster.leader().await;
    cluster.write(NodeId(3), "around").await;
    assert!(!cluster.nodes[&NodeId(1)].status().reachable.contains(&NodeId(2)));
    drop(held);
}

#[tokio::test]
async fn health_and_metrics_show_the_state_of_a_node() {
    let mut cluster = Cluster::new();
    let admin = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = admin.local_addr().unwrap();
    cluster.start(NodeId(1), "test", Some(admin)).await;
    let alone = get(address, "/health").await;
    assert!(alone.starts_with("HTTP/1.1 503") && alone.contains(r#""reason":"RAFT NO LEADER""#), "{alone}");
    cluster.start(NodeId(2), "test", None).await;
    cluster.start(NodeId(3), "test", None).await;
    cluster.write(NodeId(1), "x").await;
    let healthy =
        async || Some(get(address, "/health").await).filter(|page| page.starts_with("HTTP/1.1 200"));
    let well = eventually("the node is healthy", healthy).await;
    assert!(well.ends_with(r#"{"health":"true"}"#), "{well}");
    let metrics = get(address, "/metrics").await;
    for name in ["raft_term ", "raft_commit_index ", "node_writes_total ", "peer_dropped_total{peer=\"n2\"} "]
    {
        assert!(metrics.contains(name), "{name} is missing in {metrics}");
    }
}

#[tokio::test]
async fn locked_or_foreign_data_directory_is_rejected() {
    let mut cluster = Cluster::new();
    cluster.start(NodeId(1), "test", None).await;
    let listeners = || Listeners { peers: TcpListener::bind("127.0.0.1:0").unwrap(), admin: None };
    let config = cluster.config(NodeId(1), "test");
    let twice = node::start(config, &Security::default(), listeners(), Journal::default(), Hooks::default())
        .await
        .err()
        .unwrap();
    assert!(twice.to_string().contains("in use"), "{twice}");
    assert_eq!(cluster.stop(NodeId(1)).await, End::Stopped);
    let mut config = cluster.config(NodeId(2), "test");
    config.directory = cluster.directory.path().join("n1");
    let error = node::start(config, &Security::default(), listeners(), Journal::default(), Hooks::default())
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("n1") && error.to_string().contains("n2"), "{error}");
}

#[tokio::test]
async fn stopped_node_rejects_calls() {
    let mut cluster = Cluster::new();
    cluster.start(NodeId(1), "test", None).await;
    let handle = cluster.nodes[&NodeId(1)].clone();
    let waiting = tokio::spawn({
        let handle = handle.clone();
        async move { handle.read(()).await }
    });
    assert_eq!(handle.stop().await.exit_code(), 0);
    assert!(matches!(waiting.await.unwrap(), CallOutcome::Failed(_)));
    assert!(matches!(handle.write(Bytes::from_static(b"late"), None).await, CallOutcome::Failed(_)));
    assert!(
        tokio::net::TcpStream::connect(cluster.addresses[&NodeId(1)]).await.is_err(),
        "its port is closed"
    );
}

#[tokio::test]
async fn full_queue_rejects_calls_immediately() {
    let mut cluster = Cluster::new();
    let mut config = cluster.config(NodeId(1), "test");
    config.queue = 2;
    let peers = TcpListener::bind(cluster.addresses[&NodeId(1)]).unwrap();
    let handle = node::start(
        config,
        &Security::default(),
        Listeners { peers, admin: None },
        Journal::default(),
        Hooks::default(),
    )
    .await
    .unwrap();
    // The event loop runs on this thread, so it can't drain the queue until all ten calls have been made.
    // Only two fit.
    let calls = (0..10).map(|_| handle.stale(()));
    let outcomes = futures_util::future::join_all(calls).await;
    let rejected =
        outcomes.iter().filter(|outcome| **outcome == CallOutcome::Failed(replica::Failed::Busy)).count();
    assert_eq!(rejected, 8, "{outcomes:?}");
    handle.stop().await;
}

fn frame(from: NodeId, to: NodeId, envelope: Vec<Bytes>) -> Frames {
    let (cluster, from, to) = ("test".into(), u32::from(from.0), u32::from(to.0));
    Frames { cluster, from, boot: 1, envelope, peer_urls: Vec::new(), to }
}

/// A term that no cluster of these tests reaches by its own elections.
const FAR_TERM: Term = Term(1_000_000);

/// Encodes a heartbeat from a leader in `FAR_TERM`.
fn heartbeat(from: NodeId, to: NodeId) -> Bytes {
    let message = Message::Heartbeat { round: 1, commit: Index(0) };
    raft::codec::encode_envelope(&Envelope { from, to, term: FAR_TERM, message })
}

/// Connects to a node's peer port, posing as the peer `from`, and sends `envelopes`. The connection stays
/// open until the returned sender is dropped.
async fn link_as(
    from: NodeId,
    (node, address): (NodeId, std::net::SocketAddr),
    envelopes: Vec<Bytes>,
) -> tokio::sync::mpsc::Sender<Frames> {
    let (link, frames) = tokio::sync::mpsc::channel(1);
    link.send(frame(from, node, envelopes)).await.unwrap();
    let mut client = PeerClient::connect(format!("http://{address}")).await.unwrap();
    client.link(ReceiverStream::new(frames)).await.unwrap();
    link
}

#[tokio::test]
async fn second_leader_in_one_term_halts_the_node_with_code_3() {
    let mut cluster = Cluster::new();
    cluster.start(NodeId(1), "test", None).await;
    let to = (NodeId(1), cluster.addresses[&NodeId(1)]);
    let handle = cluster.nodes[&NodeId(1)].clone();
    // Pose as two leaders of the same term, which a correct cluster never has. Keep sending heartbeats, so
    // that the node doesn't start an election.
    let (one, other) = (heartbeat(NodeId(2), NodeId(1)), heartbeat(NodeId(3), NodeId(1)));
    let links = [link_as(NodeId(2), to, vec![one]).await, link_as(NodeId(3), to, vec![other]).await];
    let repeat = async {
        loop {
            for (link, from) in links.iter().zip([NodeId(2), NodeId(3)]) {
                // Ignore send errors, because the link closes when the node halts.
                let _ = link.send(frame(from, NodeId(1), vec![heartbeat(from, NodeId(1))])).await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let end = in_time(async {
        tokio::select! {
            end = handle.ended() => end,
            () = repeat => unreachable!("this loop never ends"),
        }
    })
    .await;
    assert_eq!(end.exit_code(), 3, "{end}");
    assert!(end.to_string().contains("n2") && end.to_string().contains("n3"), "{end}");
    assert!(handle.status().halted.is_some());
    assert!(matches!(handle.stale(()).await, CallOutcome::Failed(_)), "a halted node answers no reads");
}

#[tokio::test]
async fn link_with_invalid_or_forged_message_is_closed() {
    let mut cluster = Cluster::started().await;
    let leader = cluster.leader().await;
    let address = cluster.addresses[&leader];
    let peer = MEMBERS.into_iter().find(|id| *id != leader).unwrap();
    let before = cluster.nodes[&leader].status().replica.term;
    assert!(before < FAR_TERM, "the forged heartbeat would depose the leader");
    for envelope in [Bytes::from_static(b"nonsense"), heartbeat(leader, leader)] {
        let link = link_as(peer, (leader, address), vec![envelope]).await;
        in_time(link.closed()).await;
    }
    cluster.write(leader, "still here").await;
    assert!(cluster.nodes[&leader].status().replica.term < FAR_TERM);
    assert_eq!(cluster.stop(leader).await, End::Stopped);
}
