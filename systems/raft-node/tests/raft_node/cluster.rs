//! Runs nodes as processes in temporary directories.
//!
//! On a busy machine a leader can be deposed at any time, and calls then fail. A test either repeats its
//! calls, or uses [`Cluster::steady`].

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use nemesis_net::Port;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::cluster_client::ClusterClient;
use wire::etcdserverpb::kv_client::KvClient;
use wire::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::fixtures::http::Request;
use crate::fixtures::server::{free_port, free_ports, initial_cluster, url};
use crate::fixtures::wait::eventually;

/// The election timeout for [`Cluster::steady`]. A node's calls time out after the same duration.
const STEADY: Duration = Duration::from_secs(5);

/// Returns the path of the binary under test. Set `RAFT_NODE` to test a different build.
pub(crate) fn program() -> OsString {
    std::env::var_os("RAFT_NODE").unwrap_or_else(|| env!("CARGO_BIN_EXE_raft-node").into())
}

/// Returns a command that doesn't inherit the `ETCD_*` variables, from which a node would read more flags.
pub(crate) fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCD_")) {
        command.env_remove(name);
    }
    command
}

/// One node: its flags, and its process while it runs.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) client_url: String,
    pub(crate) peer_url: String,
    /// The client, peer and metrics ports, which stay reserved so that they are free when the node starts.
    ports: [Port; 3],
    flags: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
}

impl Node {
    fn new(name: &str, initial_cluster: &str, peers: Port, directory: &Path) -> Node {
        let (clients, metrics) = (free_port(), free_port());
        let (client_url, peer_url) = (url(&clients), url(&peers));
        let data = directory.join(name);
        let flags = [
            ("--name", name.to_owned()),
            ("--initial-cluster", initial_cluster.to_owned()),
            ("--initial-cluster-token", "test".to_owned()),
            ("--listen-client-urls", client_url.clone()),
            ("--listen-peer-urls", peer_url.clone()),
            ("--listen-metrics-urls", url(&metrics)),
            ("--data-dir", data.display().to_string()),
            // Use a 1 s election timeout. Tests run in parallel on small machines, where a shorter timeout
            // would cause constant elections.
            ("--election-timeout", "1000".to_owned()),
        ];
        let flags = flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect();
        let log = directory.join(format!("{name}.log"));
        let ports = [clients, peers, metrics];
        Node { name: name.to_owned(), client_url, peer_url, ports, flags, log, child: None }
    }

    /// Returns the command that starts the node.
    pub(crate) fn command(&self) -> Command {
        let mut command = isolated(program());
        command.args(&self.flags);
        command
    }

    /// Adds a flag that takes effect from the node's next start.
    pub(crate) fn add_flag(&mut self, flag: &str, value: &str) {
        self.flags.extend([flag.to_owned(), value.to_owned()]);
    }

    /// Returns the node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.log.with_extension("")
    }

    pub(crate) fn start(&mut self) {
        let log = File::options().create(true).append(true).open(&self.log).expect("a log can be written");
        self.start_with(self.command(), log);
    }

    /// Starts the node with `command`, redirecting its stderr.
    pub(crate) fn start_with(&mut self, mut command: Command, stderr: impl Into<Stdio>) {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        self.child = Some(command.spawn().expect("the program starts"));
    }

    /// Returns a command that runs a shell script. In the script, `"$0" "$@"` starts the node.
    pub(crate) fn script(&self, script: &str) -> Command {
        let mut command = isolated("sh");
        command.args(["-c", script]).arg(program()).args(&self.flags);
        command
    }

    /// Like [`script`](Node::script), but first mounts a private tmpfs of `size` at `place`. Returns `None`
    /// if this user can't create a mount namespace.
    #[expect(clippy::print_stderr, reason = "a test that is skipped says why")]
    pub(crate) fn script_on_small_disk(&self, place: &Path, size: &str, script: &str) -> Option<Command> {
        let namespace = ["--user", "--map-root-user", "--mount"];
        let trial = Command::new("unshare").args(namespace).arg("true").status();
        if !trial.is_ok_and(|status| status.success()) {
            eprintln!("skipped: this user cannot make a mount namespace");
            return None;
        }
        let place = place.display();
        let mount = format!("mkdir -p {place} && mount -t tmpfs -o size={size} tmpfs {place}");
        let shell = self.script(&format!("{mount} && {{ {script}; }}"));
        let mut command = isolated("unshare");
        command.args(namespace).arg(shell.get_program()).args(shell.get_args());
        Some(command)
    }

    /// Converts a path in the node's mount namespace to a path that the test process can open.
    pub(crate) fn seen_at(&self, path: &Path) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{}", self.pid(), path.display()))
    }

    fn pid(&self) -> i32 {
        let child = self.child.as_ref().expect("it runs");
        i32::try_from(child.id()).expect("a process id fits")
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid()), signal).expect("its process is there");
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.as_mut().expect("it was started").try_wait().expect("it can be waited for")
    }

    /// Waits for the process to exit.
    pub(crate) async fn exit(&mut self) -> ExitStatus {
        eventually("its process ends", || std::future::ready(self.ended())).await
    }

    /// Kills the process. Unlike a power failure, this preserves unsynced writes.
    pub(crate) async fn kill(&mut self) {
        self.child.as_mut().expect("it was started").kill().expect("it can be killed");
        self.exit().await;
    }

    pub(crate) fn channel(&self) -> Channel {
        Endpoint::from_shared(self.client_url.clone()).expect("it is a URL").connect_lazy()
    }

    pub(crate) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel())
    }

    pub(crate) fn members(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel())
    }

    pub(crate) fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel())
    }

    pub(crate) async fn status(&self) -> Option<pb::StatusResponse> {
        self.maintenance().status(pb::StatusRequest {}).await.ok().map(tonic::Response::into_inner)
    }

    /// Waits until the node reports a leader, and returns the leader's member ID.
    pub(crate) async fn leader(&self) -> u64 {
        let ask = || async { self.status().await.map(|status| status.leader).filter(|leader| *leader != 0) };
        eventually("it knows a leader", ask).await
    }

    /// The value of a metric, if the node answers.
    pub(crate) async fn metric(&self, name: &str) -> Option<String> {
        let page = Request::new(self.ports[2].address(), "GET /metrics").send_async().await.ok()?;
        page.metric(name).map(str::to_owned)
    }

    /// Waits until the node's log contains `text`. The log is written in the background.
    pub(crate) async fn until_logged(&self, text: &str) {
        let logged = || async { self.log().contains(text).then_some(()) };
        eventually(&format!("{} logs `{text}`", self.name), logged).await;
    }

    /// Returns everything that the node has logged so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    #[expect(clippy::print_stderr, reason = "a failed test shows what its nodes said")]
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- {} ---\n{}", self.name, self.log());
        }
    }
}

/// A cluster's nodes and the directory that holds their data.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) directory: TempDir,
}

impl Cluster {
    /// Configures a cluster without starting its nodes.
    pub(crate) fn new(size: usize) -> Cluster {
        let directory = TempDir::new().expect("a directory can be created");
        let peers = free_ports(size);
        let list = initial_cluster(&peers);
        let node = |(port, number)| Node::new(&format!("n{number}"), &list, port, directory.path());
        let nodes = peers.into_iter().zip(1..).map(node).collect();
        Cluster { nodes, directory }
    }

    /// Configures a node to join this cluster, without adding or starting it.
    pub(crate) fn joiner(&self, name: &str) -> Node {
        let port = free_port();
        let others = self.nodes.iter().map(|node| format!("{}={}", node.name, node.peer_url));
        let list: Vec<String> = others.chain([format!("{name}={}", url(&port))]).collect();
        let mut node = Node::new(name, &list.join(","), port, self.directory.path());
        node.add_flag("--initial-cluster-state", "existing");
        node
    }

    /// Starts a cluster and waits until every node knows a leader.
    pub(crate) async fn start(size: usize) -> Cluster {
        Cluster::new(size).started().await
    }

    /// Starts a cluster with a long election timeout, so that a stalled process doesn't cause an election and
    /// fail calls.
    pub(crate) async fn steady(size: usize) -> Cluster {
        Cluster::new(size).with_election_timeout(STEADY).started().await
    }

    pub(crate) fn with_election_timeout(mut self, timeout: Duration) -> Cluster {
        for node in &mut self.nodes {
            node.add_flag("--election-timeout", &timeout.as_millis().to_string());
        }
        self
    }

    /// Starts all nodes, and waits until every node has caught up with a leader.
    pub(crate) async fn started(mut self) -> Cluster {
        for node in &mut self.nodes {
            node.start();
        }
        for node in &self.nodes {
            let request = pb::MemberListRequest { linearizable: true };
            eventually("it has caught up", || async { node.members().member_list(request).await.ok() }).await;
        }
        self
    }

    /// Waits for a leader, and returns its index in `nodes`.
    pub(crate) async fn leader(&self) -> usize {
        let ask = || async {
            for (place, node) in self.nodes.iter().enumerate() {
                let status = node.status().await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    return Some(place);
                }
            }
            None
        };
        eventually("a node is the leader", ask).await
    }
}
