//! Tests running as a systemd service, and with a configuration file that was written for etcd.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{Command, Stdio};

use crate::cluster::{Cluster, program};
use crate::fixtures::wait::eventually;

#[tokio::test]
async fn node_without_a_quorum_notifies_systemd_once_it_listens() {
    let mut cluster = Cluster::new(3);
    let path = cluster.directory.path().join("notify").display().to_string();
    let addresses = [
        (path.clone(), SocketAddr::from_pathname(&path).unwrap()),
        (format!("@{path}"), SocketAddr::from_abstract_name(&path).unwrap()),
    ];
    for (variable, address) in addresses {
        let manager = UnixDatagram::bind_addr(&address).unwrap();
        manager.set_nonblocking(true).unwrap();
        let node = &mut cluster.nodes[0];
        let mut command = node.command();
        command.env("NOTIFY_SOCKET", variable);
        node.start_with(command, Stdio::null());

        let receive = || async {
            let mut buffer = [0; 64];
            manager.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec())
        };
        assert_eq!(eventually("the node sends a notification", receive).await, b"READY=1");
        assert!(node.status().await.is_some());
        node.kill().await;
    }
}

#[tokio::test]
async fn heartbeat_interval_of_etcd_needs_no_election_timeout() {
    let mut cluster = Cluster::new(1);
    let file = cluster.directory.path().join("etcd.yml");
    let node = &mut cluster.nodes[0];
    let addresses = format!("listen-client-urls: {}\nlisten-peer-urls: {}", node.client_url, node.peer_url);
    let data = node.data();
    std::fs::write(
        &file,
        format!("{addresses}\ndata-dir: {}\nheartbeat-interval: 100\nsnapshot-count: 0", data.display()),
    )
    .unwrap();

    let mut command = Command::new(program());
    command.arg("--config-file").arg(&file);
    node.start_with(command, Stdio::null());
    node.leader().await;

    let mut command = Command::new(program());
    let output =
        command.arg("--config-file").arg(&file).args(["--election-timeout", "300"]).output().unwrap();
    assert!(crate::lifecycle::usage_error(&output).contains("less than five times"));
}
