//! Tests of the password between the nodes of a cluster.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use nemesis_net::Port;
use tempfile::TempDir;

use crate::fixtures::server::initial_cluster;
use crate::fixtures::wait::until;
use crate::running::{Running, exit_log};

const PASSWORD: &str = "sesame";
const WRONG: &str = "sesame-2";
const DIFFER: &str = "the two nodes have different passwords";

/// The peer ports and data directories for two initial nodes, and for a third node that joins later.
struct Cluster {
    peers: [Port; 3],
    data: TempDir,
}

impl Cluster {
    fn new() -> Cluster {
        Cluster { peers: [(); 3].map(|()| Port::reserve().unwrap()), data: tempfile::tempdir().unwrap() }
    }

    fn flags(&self, node: usize, password: &str) -> Vec<String> {
        vec![
            format!("--name=n{node}"),
            format!("--initial-cluster={}", initial_cluster(&self.peers[..node.max(2)])),
            format!("--initial-cluster-state={}", if node == 3 { "existing" } else { "new" }),
            format!("--data-dir={}/n{node}", self.data.path().display()),
            format!("--requirepass={password}"),
        ]
    }

    fn start(&self, node: usize, password: &str) -> Running {
        let flags = self.flags(node, password);
        let node = Running::start_with(&flags);
        node.until_logged("listens at");
        node
    }

    /// Asserts that a new node with the wrong password exits with a one-line error.
    ///
    /// An initial member starts anyway if its peers don't respond within a second, so slower attempts are
    /// retried.
    fn assert_rejects(&self, node: usize, password: &str) {
        const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
        let (port, stderr) = (Port::reserve().unwrap(), self.data.path().join("stderr"));
        let log = || fs::read_to_string(&stderr).unwrap();
        let mut command = program();
        command.arg(format!("--port={}", port.address().port())).args(self.flags(node, password));
        let status = until("it ends", || {
            let began = Instant::now();
            let mut process = command.stderr(File::create(&stderr).unwrap()).spawn().unwrap();
            until("it starts or ends", || {
                (log().contains("listens at") || process.try_wait().unwrap().is_some()).then_some(())
            });
            process.kill().unwrap();
            let status = process.wait().unwrap();
            if !log().contains("listens at") {
                return Some(status);
            }
            assert!(began.elapsed() >= RESPONSE_TIMEOUT, "it has started: {}", log());
            fs::remove_dir_all(self.data.path().join(format!("n{node}"))).unwrap();
            None
        });
        let said = log();
        assert_eq!((status.code(), said.lines().count()), (Some(254), 1), "{said}");
        assert!(said.contains(DIFFER) && !said.contains(PASSWORD), "{said}");
    }
}

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_cache-server"))
}

fn until_copies(node: &Running, copies: usize) {
    until("every node holds every shard", || {
        let status = node.ask(format!("AUTH {PASSWORD}\r\nCACHE STATUS\r\n").as_bytes());
        status.contains(&format!("smallest_set:{copies}\r\n")).then_some(())
    });
}

#[test]
fn node_joins_only_with_the_password() {
    let cluster = Cluster::new();
    let first = cluster.start(1, PASSWORD);
    cluster.assert_rejects(2, WRONG);
    let _second = cluster.start(2, PASSWORD);
    until_copies(&first, 2);
    cluster.assert_rejects(3, WRONG);
    cluster.assert_rejects(3, "");
    until_copies(&cluster.start(3, PASSWORD), 3);
}

#[test]
fn cluster_without_password_rejects_a_node_with_one() {
    let cluster = Cluster::new();
    let _first = cluster.start(1, "");
    cluster.assert_rejects(2, PASSWORD);
}

#[test]
fn restart_with_wrong_password_exits_and_is_logged_once() {
    let cluster = Cluster::new();
    let (first, mut second) = (cluster.start(1, PASSWORD), cluster.start(2, PASSWORD));
    until_copies(&first, 2);
    second.process.kill().unwrap();
    for _ in 0..2 {
        let log = exit_log(&cluster.flags(2, WRONG));
        assert!(log.contains("the cluster rejects this node") && log.contains(DIFFER), "{log}");
        assert!(!log.contains(PASSWORD), "{log}");
    }
    assert_eq!(first.log().matches("connection rejected").count(), 1, "{}", first.log());
}

#[test]
fn node_without_users_cannot_join_nodes_with_users() {
    let cluster = Cluster::new();
    let password_file = cluster.data.path().join("peer.password");
    fs::write(&password_file, PASSWORD).unwrap();
    let without_users = |node| {
        let mut flags = cluster.flags(node, "");
        flags.push(format!("--peer-password-file={}", password_file.display()));
        flags
    };
    let (first, mut second) = (cluster.start(1, PASSWORD), cluster.start(2, PASSWORD));
    until_copies(&first, 2);
    second.process.kill().unwrap();

    // Neither a member that restarts nor a new node is admitted.
    for node in [2, 3] {
        let log = exit_log(&without_users(node));
        assert!(log.contains("the starting node has no users"), "{log}");
    }
}

#[test]
fn stream_without_password_is_closed() {
    let cluster = Cluster::new();
    let first = cluster.start(1, PASSWORD);
    let mut stream = TcpStream::connect(cluster.peers[0].address()).unwrap();
    stream.write_all(b"cache/1\n").unwrap();
    first.until_logged("stream rejected");
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

#[test]
fn help_hides_the_password() {
    let help = program().arg("--help").env("CACHE_REQUIREPASS", PASSWORD).output().unwrap();
    let help = String::from_utf8(help.stdout).unwrap();
    assert!(help.contains("CACHE_REQUIREPASS") && !help.contains(PASSWORD), "{help}");
}

#[test]
fn plan_gives_the_password() {
    let cluster = Cluster::new();
    let (first, _second) = (cluster.start(1, PASSWORD), cluster.start(2, PASSWORD));
    until_copies(&first, 2);
    for (password, expected) in
        [(PASSWORD, "copies move"), (WRONG, "a different password"), ("", "requires a password")]
    {
        let plan = ["plan", "--add", "1", "--node", &first.address.to_string()];
        let output = program().args(plan).env("CACHE_REQUIREPASS", password).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(said.contains(expected) && !said.contains(PASSWORD), "{said}");
    }
}
