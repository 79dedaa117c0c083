//! Tests membership changes. The node processes only sleep. If a protocol needs responses, a mock server
//! listens on the address of `n1`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, SystemTime};

use bytes::BytesMut;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use nemesis::{Joining, Nemesis, NodeId, ProcessStart, Schedule, Target as _, Time};
use nemesis_net::Launch;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::cluster_server::{self, ClusterServer};
use workload::redis::{RedisResponse, Reply};

use super::{Membership, Removed};
use crate::clients::redis::{cache, resp};
use crate::clients::{bundled, etcd, kurrent};
use crate::cluster::Cluster;
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::interface::protocol::{Client, NodeStatus, Probe, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::interface::system::System;
use crate::cluster::interface::system_spec::SystemSpec;
use crate::cluster::plan::Plan;
use crate::cluster::probe::Leadership;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::execution::play::{Played, Player, Recovery};
use crate::execution::progress::Silent;
use crate::execution::recorder::Recorder;
use crate::settings::layout::{Layout, Ports};
use crate::settings::options::Reads;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);

struct Sleepers {
    spec: SystemSpec,
    protocol: Arc<dyn Protocol>,
}

impl System for Sleepers {
    fn spec(&self) -> &SystemSpec {
        &self.spec
    }

    fn protocol(&self) -> &dyn Protocol {
        &*self.protocol
    }

    fn layout(&self, nodes: Option<u16>, _: &BTreeMap<String, String>) -> Result<Layout, Error> {
        Ok(bundled::layout(self.protocol(), nodes))
    }

    fn probe(&self, _: NodeId, _: &Endpoints) -> Arc<dyn Probe> {
        Arc::new(Serving)
    }

    fn launch(&self, _: NodeId, _: &ClusterMap, _: &Plan) -> Launch {
        Launch { program: "sleep".into(), arguments: vec!["3600".into()], ..Launch::default() }
    }
}

struct Serving;

impl Probe for Serving {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        ready(Some(NodeStatus { member: 1, term: 1, leader: 0, version: String::new() })).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        ready(true).boxed()
    }
}

/// A running test cluster whose nodes are `sleep` processes.
struct Running {
    cluster: Cluster,
    directory: RealRunDirectory,
    runtime: Runtime,
    _out: TempDir,
}

fn start(protocol: Arc<dyn Protocol>, nodes: u16) -> Running {
    let runtime = Runtime::new().unwrap();
    let out = tempfile::tempdir().unwrap();
    let spec = SystemSpec { join_arguments: Vec::new(), ..bundled::spec("sleepers", "processes that sleep") };
    let system = Arc::new(Sleepers { spec, protocol });
    let mut plan = Plan::new(system, Some(nodes), BTreeMap::new()).unwrap();
    plan.output.directory = out.path().into();
    let directory = plan.create_directory(SystemTime::now()).unwrap();
    let cluster = runtime.block_on(Cluster::start(&plan, &directory)).unwrap();
    Running { cluster, directory, runtime, _out: out }
}

impl Running {
    fn listen_at_n1(&self) -> TcpListener {
        self.runtime.block_on(TcpListener::bind(self.cluster.addresses()[&N1])).unwrap()
    }

    fn pid_of_n2(&self) -> Option<u32> {
        self.cluster.table().find(|started| started.node == N2)?.pid
    }

    /// Replaces `n2`, and returns the names of the old and the new member.
    fn replace_n2(&mut self) -> [String; 2] {
        // Enter the runtime, as on the blocking thread that runs the nemesis.
        let _context = self.runtime.enter();
        let old_pid = self.pid_of_n2();
        let (removal, exits) = self.cluster.remove(N2).unwrap();
        assert_eq!(removal.rejected, None);
        assert_eq!((Some(exits[0].pid), self.pid_of_n2()), (old_pid, None));

        let (joining, starts) = self.cluster.join(N2).unwrap();
        let joining = joining.unwrap();
        assert!(joining.votes);
        assert_eq!(Some(starts[0].pid), self.pid_of_n2());
        [removal.member, joining.member]
    }

    /// Serves etcd's list of members, in which `n2` is member 7.
    fn serve_etcd_members(&mut self) {
        let peer_urls = vec![self.cluster.peer_url(N2).unwrap()];
        let members = EtcdMembers(Mutex::new(vec![pb::Member { id: 7, peer_urls, ..pb::Member::default() }]));
        let incoming = TcpIncoming::from(self.listen_at_n1());
        self.runtime.spawn(Server::builder().serve_with_incoming(ClusterServer::new(members), incoming));
    }
}

/// A protocol that overrides none of the trait's default methods.
struct Bare;

impl Protocol for Bare {
    fn client(&self, _: NodeId, _: &Endpoints, _: Reads) -> Box<dyn Client> {
        unreachable!("no test has clients")
    }

    fn spec(&self) -> ProtocolSpec {
        ProtocolSpec::new(Ports::starting_at(7000), |_| false)
    }

    fn probe(&self, _: NodeId, _: &Endpoints) -> Arc<dyn Probe> {
        Arc::new(Serving)
    }
}

/// A protocol that records its calls. It ends the run when a member is removed, which heals all faults.
#[derive(Default)]
struct Noting {
    calls: Mutex<Vec<String>>,
    stop: CancellationToken,
}

impl Protocol for Noting {
    fn client(&self, node: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn Client> {
        Bare.client(node, endpoints, reads)
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        Bare.probe(node, endpoints)
    }

    fn spec(&self) -> ProtocolSpec {
        Bare.spec()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

impl Membership for Noting {
    fn use_disks(&self, _: &Cluster) {
        self.calls.lock().unwrap().push("use_disks".to_owned());
    }

    fn remove(&self, _: &mut Cluster, node: NodeId, _: Option<NodeId>) -> io::Result<Removed> {
        self.calls.lock().unwrap().push(format!("remove {node}"));
        self.stop.cancel();
        Ok(Removed::Yes { member: "old".to_owned() })
    }

    fn join(&self, _: &mut Cluster, node: NodeId) -> io::Result<(Option<Joining>, Vec<ProcessStart>)> {
        self.calls.lock().unwrap().push(format!("join {node}"));
        Ok((None, Vec::new()))
    }
}

#[test]
fn nemesis_uses_the_membership_of_the_protocol() {
    const FAULTS: &str = r#"
        [[step]]
        at = "0ms"
        lasting = "600s"
        fault = "slow-disk"
        nodes = ["n1"]
        pace = "1ms"

        [[step]]
        at = "0ms"
        lasting = "600s"
        fault = "membership"
        nodes = ["n2"]
    "#;
    let protocol = Arc::new(Noting::default());
    let running = start(protocol.clone(), 3);
    let roles = nemesis::Roles::single(nemesis::cluster(3));
    let limit = Time::default().after(Duration::from_hours(1));
    let player = Player {
        nemesis: Nemesis::playing(Schedule::parse(FAULTS, &roles).unwrap(), roles, 0, limit),
        cluster: running.cluster,
        recorder: Arc::new(Recorder::new(tempfile::tempfile().unwrap())),
        directory: running.directory,
        leader: watch::channel(Leadership::default()).1,
        progress: Arc::new(Silent),
        active_faults: watch::channel(Vec::new()).0,
        recovery: Recovery::default(),
    };

    let (_, played) =
        player.play(Played::default(), running.runtime.handle(), &protocol.stop, &CancellationToken::new());

    assert_eq!(played.unwrap().faults.len(), 2);
    assert_eq!(*protocol.calls.lock().unwrap(), ["use_disks", "remove n2", "join n2"]);
}

#[test]
fn members_cannot_be_replaced_by_default() {
    let mut running = start(Arc::new(Bare), 2);
    assert_eq!(running.cluster.remove(N2).unwrap_err().kind(), io::ErrorKind::Unsupported);
    assert_eq!(running.cluster.join(N2).unwrap_err().kind(), io::ErrorKind::Unsupported);
}

#[test]
fn etcd_and_kurrent_replace_members_of_any_system() {
    let protocols: [Arc<dyn Protocol>; 2] = [Arc::new(etcd::Etcd), Arc::new(kurrent::Kurrent::KURRENT)];
    for protocol in protocols {
        let mut running = start(protocol, 2);
        running.serve_etcd_members();
        assert_eq!(running.replace_n2(), ["7", "8"]);
    }
}

#[test]
fn cache_replaces_members_and_uses_disks() {
    let protocol = Arc::new(cache::Nodes { is_unsharded: false });
    let mut running = start(protocol.clone(), 2);
    let (sender, commands) = mpsc::channel();
    let n2 = running.cluster.addresses()[&N2];
    running.runtime.spawn(serve_cache(running.listen_at_n1(), n2, sender));

    protocol.membership().unwrap().use_disks(&running.cluster);
    assert_eq!(commands.recv_timeout(Duration::from_mins(1)).unwrap(), "CACHE MOVES RESUME");
    assert_eq!(running.replace_n2(), ["n7", "n8"]);
}

/// Mocks a cache node, and forwards each command to `commands`. Reports member 7 at `n2` until it receives
/// `CLUSTER FORGET`, and member 8 afterwards.
async fn serve_cache(listener: TcpListener, n2: SocketAddr, commands: mpsc::Sender<String>) {
    let mut member = 7;
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let received = resp::receive(&mut stream, &mut BytesMut::new()).await;
        let Ok(RedisResponse::Reply(Reply::List(words))) = received else { continue };
        let words = words.iter().map(|word| match word {
            Reply::Text(text) => String::from_utf8_lossy(text),
            other => panic!("{other:?} is not a word"),
        });
        let command = itertools::join(words, " ");
        if command.starts_with("CLUSTER FORGET") {
            member = 8;
        }
        commands.send(command).unwrap();
        let status = format!("node:{member},n2,{n2}\nvoters:{member}");
        // Ignore write errors, because a caller that timed out will retry.
        let _ = stream.write_all(format!("${}\r\n{status}\r\n", status.len()).as_bytes()).await;
    }
}

/// A mock of etcd's membership API. A new member gets the ID 8.
struct EtcdMembers(Mutex<Vec<pb::Member>>);

type GrpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl cluster_server::Cluster for EtcdMembers {
    async fn member_list(&self, _: Request<pb::MemberListRequest>) -> GrpcResult<pb::MemberListResponse> {
        let members = self.0.lock().unwrap().clone();
        Ok(Response::new(pb::MemberListResponse { members, ..Default::default() }))
    }

    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> GrpcResult<pb::MemberAddResponse> {
        let pb::MemberAddRequest { peer_urls, is_learner } = request.into_inner();
        self.0.lock().unwrap().push(pb::Member { id: 8, peer_urls, is_learner, ..Default::default() });
        Ok(Response::new(pb::MemberAddResponse::default()))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> GrpcResult<pb::MemberRemoveResponse> {
        self.0.lock().unwrap().retain(|member| member.id != request.get_ref().id);
        Ok(Response::new(pb::MemberRemoveResponse::default()))
    }

    async fn member_promote(
        &self,
        _: Request<pb::MemberPromoteRequest>,
    ) -> GrpcResult<pb::MemberPromoteResponse> {
        self.0.lock().unwrap()[0].is_learner = false;
        Ok(Response::new(pb::MemberPromoteResponse::default()))
    }

    async fn member_update(
        &self,
        _: Request<pb::MemberUpdateRequest>,
    ) -> GrpcResult<pb::MemberUpdateResponse> {
        Err(Status::unimplemented("members keep their address"))
    }
}
