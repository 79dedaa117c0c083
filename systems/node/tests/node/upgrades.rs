//! Tests rolling upgrades with a mixed-version cluster. The later version supports a command that the earlier
//! version doesn't.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use nemesis_net::Port;
use node::{Config, End, Handle, Hooks, Listeners, Security};
use raft::machine::Unreadable;
use raft::{Command, Entry, Membership, NodeId, RequestError, SessionId, StateMachine, Unchanged};
use replica::{CallOutcome, Failed, Unknown};
use tempfile::TempDir;
use wal::Identity;

use crate::fixtures::wait::eventually;

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const SET_TO_ONE: Command = Bytes::from_static(b"set to 1");
/// A command that `Version::Earlier` doesn't support.
const SET_TO_TWO: Command = Bytes::from_static(b"set to 2");

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    Earlier,
    Later,
    /// Like `Later`, but forwards the new command to the leader without checking that all members support it.
    Careless,
}

struct Register(Version, u8);

impl StateMachine for Register {
    type Query = ();
    type Reply = u8;
    type Frozen = std::option::IntoIter<Bytes>;

    fn check(&self, command: &Command) -> Result<(), Unreadable> {
        let is_known = *command == SET_TO_ONE || self.0 != Version::Earlier;
        if is_known { Ok(()) } else { Err(Unreadable("unknown kind".to_owned())) }
    }

    fn level(&self) -> u32 {
        (self.0 != Version::Earlier).into()
    }

    fn level_of(&self, command: &Command) -> u32 {
        (*command == SET_TO_TWO && self.0 != Version::Careless).into()
    }

    fn apply(&mut self, _: &Entry, command: &Command) -> u8 {
        self.1 = if *command == SET_TO_TWO { 2 } else { 1 };
        self.1
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> u8 {
        self.1
    }

    fn query(&self, (): &()) -> u8 {
        self.1
    }

    fn freeze(&self) -> Self::Frozen {
        Some(vec![self.1].into()).into_iter()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        self.1 = pieces.next().unwrap()[0];
        Ok(())
    }

    fn encode_reply(reply: &u8, out: &mut Vec<u8>) {
        out.push(*reply);
    }

    fn decode_reply(from: &mut Bytes) -> Result<u8, Unreadable> {
        Ok(from.get_u8())
    }
}

struct Cluster {
    directory: TempDir,
    ports: BTreeMap<NodeId, Port>,
    nodes: BTreeMap<NodeId, Handle<Register>>,
}

impl Cluster {
    async fn with_versions(versions: [Version; 3]) -> Cluster {
        let ports = MEMBERS.into_iter().map(|id| (id, Port::reserve().unwrap())).collect();
        let mut cluster = Cluster { directory: tempfile::tempdir().unwrap(), ports, nodes: BTreeMap::new() };
        for (id, version) in MEMBERS.into_iter().zip(versions) {
            cluster.restart(id, version).await;
        }
        cluster
    }

    async fn restart(&mut self, id: NodeId, version: Version) {
        if let Some(running) = self.nodes.remove(&id) {
            running.stop().await;
        }
        let identity =
            Identity { cluster: "test".into(), name: id.to_string(), node: id, members: Vec::new() };
        let mut replica =
            replica::Config::new(identity, Membership::from_voters(MEMBERS), SessionId(rand::random()));
        replica.log.segment_size = 1 << 20;
        if version == Version::Careless {
            // A very long election timeout keeps this node a follower.
            replica.election.1 = Duration::from_hours(100_000);
        }
        let urls = self.ports.iter().map(|(id, port)| (*id, format!("http://{}", port.address()))).collect();
        let config = Config::new(replica, self.directory.path().join(id.to_string()), urls);
        let listeners =
            Listeners { peers: TcpListener::bind(self.ports[&id].address()).unwrap(), admin: None };
        self.nodes.insert(
            id,
            node::start(config, &Security::default(), listeners, Register(version, 0), Hooks::default())
                .await
                .unwrap(),
        );
    }

    /// Repeats a write until it is executed.
    async fn set(&self, id: NodeId, command: Command) {
        until(async || matches!(self.nodes[&id].write(command.clone(), None).await, CallOutcome::Done(_)))
            .await;
    }

    async fn has(&self, id: NodeId, value: u8) {
        until(async || self.nodes[&id].read(()).await == CallOutcome::Done(value)).await;
    }
}

async fn until(holds: impl AsyncFn() -> bool) {
    eventually("the condition holds", || async { holds().await.then_some(()) }).await;
}

fn rejection(member: NodeId) -> RequestError {
    RequestError::Change(Unchanged::Behind(member))
}

#[tokio::test]
async fn new_command_is_rejected_until_all_members_support_it() {
    let [first, second, third] = MEMBERS;
    let mut cluster = Cluster::with_versions([Version::Later, Version::Later, Version::Earlier]).await;
    cluster.set(first, SET_TO_ONE).await;
    for node in cluster.nodes.values() {
        // Retry until the rejection names the outdated member. At first, it may name an upgraded member that
        // hasn't announced which commands it supports yet.
        let names_the_earlier = async || match node.write(SET_TO_TWO, None).await {
            CallOutcome::Failed(Failed::Refused(why)) => why == rejection(third),
            other => panic!("not rejected: {other:?}"),
        };
        until(names_the_earlier).await;
    }
    let rejected = cluster.nodes[&first].write(SET_TO_TWO, None).await;
    let advice = cluster.nodes[&first].needs_upgrade(&rejected).unwrap();
    assert!(advice.contains("upgrade and start that member, or remove it"), "{advice}");
    cluster.has(third, 1).await;

    cluster.restart(third, Version::Later).await;
    cluster.set(first, SET_TO_TWO).await;
    cluster.has(second, 2).await;

    // The new command still works while the third member is down. The second member remembers that the third
    // was upgraded, even across its own restart.
    cluster.nodes.remove(&third).unwrap().stop().await;
    cluster.restart(second, Version::Later).await;
    cluster.set(second, SET_TO_TWO).await;
}

#[tokio::test]
async fn leader_rejects_forwarded_command_that_a_member_cannot_execute() {
    let [careless, _, earlier] = MEMBERS;
    let cluster = Cluster::with_versions([Version::Careless, Version::Later, Version::Earlier]).await;
    cluster.set(careless, SET_TO_ONE).await;

    let is_rejected = async || match cluster.nodes[&careless].write(SET_TO_TWO, None).await {
        CallOutcome::Done(_) => panic!("it was executed"),
        ref rejected @ CallOutcome::Unknown(Unknown::Refused(why)) => {
            why == rejection(earlier) && cluster.nodes[&careless].needs_upgrade(rejected).is_some()
        }
        _ => false,
    };
    until(is_rejected).await;
    cluster.has(earlier, 1).await;
}

#[tokio::test]
async fn node_halts_at_a_later_command_and_resumes_when_upgraded() {
    let [first, _, third] = MEMBERS;
    let mut cluster = Cluster::with_versions([Version::Later; 3]).await;
    cluster.set(first, SET_TO_TWO).await;

    cluster.restart(third, Version::Earlier).await;
    let ended = tokio::time::timeout(Duration::from_mins(2), cluster.nodes[&third].ended()).await.unwrap();
    assert!(matches!(ended, End::Halted(_)) && ended.to_string().contains("must be upgraded"), "{ended}");
    assert_eq!(ended.exit_code(), 3);

    cluster.restart(third, Version::Later).await;
    cluster.has(third, 2).await;
}
