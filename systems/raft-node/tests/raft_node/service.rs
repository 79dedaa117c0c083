//! Tests running as a systemd service, and with a configuration file that was written for etcd.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Stdio;

use wire::etcdserverpb as pb;

use crate::cluster::{Cluster, isolated, program};
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put_with_retry, value_with_retry};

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

    let mut command = isolated(program());
    command.arg("--config-file").arg(&file);
    node.start_with(command, Stdio::null());
    node.leader().await;

    let mut command = isolated(program());
    let output =
        command.arg("--config-file").arg(&file).args(["--election-timeout", "300"]).output().unwrap();
    assert!(crate::lifecycle::usage_error(&output).contains("less than five times"));
}

#[tokio::test]
async fn variables_make_a_node_join_its_cluster() {
    let cluster = Cluster::start(1).await;
    let first = &cluster.nodes[0];
    put_with_retry(first, "a", "1").await;
    let mut second = cluster.joiner("n2");
    let request = pb::MemberAddRequest { peer_urls: vec![second.peer_url.clone()], is_learner: true };
    first.members().member_add(request).await.unwrap();

    let mut command = isolated(program());
    command.env("ETCD_DATA_DIR", second.data()).envs([
        ("ETCD_NAME", "n2"),
        ("ETCD_INITIAL_CLUSTER", &format!("n1={},n2={}", first.peer_url, second.peer_url)),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "test"),
        ("ETCD_SERVICE_HOST", "ignored"),
    ]);
    command.args(["--listen-client-urls", &second.client_url, "--listen-peer-urls", &second.peer_url]);
    command.current_dir(cluster.directory.path());
    second.start_with(command, Stdio::null());
    assert_eq!(value_with_retry(&second, "a").await, b"1");
}
