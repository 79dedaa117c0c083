//! Tests of shutdown signals and of the log messages about lost data. The conditions under which a node may
//! exit are tested in `cache::policy`.

use std::os::unix::net::UnixDatagram;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::Cluster;
use crate::fixtures::server::{free_port, free_ports, url};
use crate::fixtures::wait::until;
use crate::running::{NOTIFY_SOCKET, Running};

fn terminate(node: &Running) {
    kill(Pid::from_raw(node.process.pid().try_into().unwrap()), Signal::SIGTERM).unwrap();
}

fn wait_for_exit(node: &mut Running) {
    wait_for_code(node, 0);
}

fn wait_for_code(node: &mut Running, code: i32) {
    let status = until("the node exits", || node.process.ended().unwrap());
    assert_eq!(status.code(), Some(code), "{}", node.log());
}

fn has_error(node: &Running, text: &str) -> bool {
    node.log().lines().any(|line| line.contains("ERROR") && line.contains(text))
}

#[test]
fn whole_cluster_stops_after_one_signal_each_and_logs_the_loss() {
    let mut cluster = Cluster::start_with(&[]);
    cluster.write_to_all("SET key 1\r\n");
    cluster.nodes.iter().for_each(terminate);
    cluster.nodes.iter_mut().for_each(wait_for_exit);
    assert!(
        cluster.nodes.iter().any(|node| has_error(node, "all reachable nodes are shutting down; 1 key in"))
    );

    (0..3).for_each(|node| cluster.restart(node));
    until("the loss is logged", || cluster.nodes.iter().find(|node| has_error(node, "lost the last copy")));
}

#[test]
fn second_signal_forces_the_exit_and_logs_what_is_lost() {
    let mut cluster = Cluster::start_with(&[]);
    let last = cluster.write_to_all("SET key 1\r\n");
    for other in [(last + 1) % 3, (last + 2) % 3] {
        cluster.nodes[other].process.kill().unwrap();
    }
    let node = &mut cluster.nodes[last];
    terminate(node);
    node.until_logged("waiting to exit: no other node responds");
    terminate(node);
    wait_for_exit(node);
    assert!(has_error(node, "it received a second signal; 1 key in"), "{}", node.log());
}

#[test]
fn dropping_the_last_copy_is_an_error_while_peers_are_paused() {
    for has_second_signal in [false, true] {
        let mut cluster = Cluster::start_with(&[]);
        let last = cluster.write_to_all("SET key 1\r\n");
        for other in [(last + 1) % 3, (last + 2) % 3] {
            cluster.nodes[other].process.pause().unwrap();
        }
        let node = &mut cluster.nodes[last];
        terminate(node);
        if has_second_signal {
            node.until_logged("waiting to exit: no other node responds");
            terminate(node);
        }
        wait_for_code(node, 1);
    }
}

#[test]
fn dropping_the_last_copy_is_an_error_while_peers_run_on_the_wrong_port() {
    let mut cluster = Cluster::start_with(&[]);
    let last = cluster.write_to_all("SET key 1\r\n");
    let wrong_ports = free_ports(2);
    for (other, port) in [(last + 1) % 3, (last + 2) % 3].into_iter().zip(&wrong_ports) {
        cluster.nodes[other].process.kill().unwrap();
        cluster.flags[other].push(format!("--listen-peer-urls={}", url(port)));
        cluster.restart(other);
    }
    terminate(&cluster.nodes[last]);
    wait_for_code(&mut cluster.nodes[last], 1);
}

#[test]
fn restarted_node_is_not_ready_while_its_peers_cannot_reach_it() {
    let mut cluster = Cluster::start_with(&[]);
    let socket = UnixDatagram::bind(cluster.nodes[0].directory.path().join(NOTIFY_SOCKET)).unwrap();
    socket.set_nonblocking(true).unwrap();
    let notification = || socket.recv(&mut [0; 16]).ok();

    let wrong_port = free_port();
    cluster.flags[0].push(format!("--listen-peer-urls={}", url(&wrong_port)));
    cluster.nodes[0].process.kill().unwrap();
    cluster.restart(0);
    cluster.nodes[0].until_logged("hasn't rejoined its cluster");
    assert_eq!(notification(), None);

    cluster.flags[0].pop();
    cluster.nodes[0].process.kill().unwrap();
    cluster.restart(0);
    until("the node is ready", notification);

    // After the whole cluster has stopped, the first node to restart can't register without a quorum. It must
    // report readiness anyway, so that the operator can go on to start the other nodes.
    for node in &mut cluster.nodes {
        node.process.kill().unwrap();
    }
    cluster.restart(0);
    until("the first node is ready", notification);
}
