//! Tests that calling only `System::launch` is still enough to start the systems that were Rust types in
//! earlier releases and are now system files.

use std::net::SocketAddr;
use std::path::Path;

use nemesis::ids::cluster;
use nemesis::{Link, NodeId};

use crate::etcd::systems::Etcd;
use crate::plan::Plan;
use crate::system::{ClusterMap, Endpoints, System as _, find};

/// Returns the addresses for one node, or for two nodes with a proxy each.
fn map(nodes: u16, run_folder: &Path) -> ClusterMap {
    let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    let endpoints = |node: NodeId| Endpoints {
        client: address(1000 + node.0),
        peer: address(2000 + node.0),
        metrics: address(3000 + node.0),
        folder: run_folder.join(format!("nodes/{node}")),
    };
    let links = [(1, 2), (2, 1)].map(|(from, to)| Link::new(NodeId(from), NodeId(to)));
    ClusterMap {
        token: "t".to_owned(),
        nodes: cluster(nodes).into_iter().map(|node| (node, endpoints(node))).collect(),
        dial: links.into_iter().zip([address(4002), address(4001)]).filter(|_| nodes > 1).collect(),
        second_ports: [].into(),
    }
}

#[test]
fn etcd_member_is_known_by_its_proxy_and_listens_elsewhere() {
    let plan = Plan { bin: Some("/opt/etcd".into()), settings: Etcd.settings(), ..Plan::default() };
    let launch = Etcd.launch(NodeId(1), &map(2, Path::new("run")), &plan);

    assert_eq!((launch.program.as_path(), launch.folder), (Path::new("/opt/etcd"), None));
    assert_eq!(
        itertools::join(launch.arguments.iter().map(|argument| argument.display()), " "),
        "--name n1 --initial-cluster n1=http://127.0.0.1:4001,n2=http://127.0.0.1:4002 \
         --initial-cluster-token t --initial-advertise-peer-urls http://127.0.0.1:4001 \
         --listen-peer-urls http://127.0.0.1:2001 --listen-client-urls http://127.0.0.1:1001 \
         --advertise-client-urls http://127.0.0.1:1001 --listen-metrics-urls http://127.0.0.1:3001 \
         --data-dir run/nodes/n1/data --logger zap --election-timeout 300 --heartbeat-interval 50"
    );
}

#[test]
fn launch_alone_writes_the_files_of_a_system() {
    for name in ["redis", "postgres", "mariadb", "galera"] {
        let run = tempfile::tempdir().unwrap();
        let launch = find(name).unwrap().launch(NodeId(1), &map(1, run.path()), &Plan::default());
        assert!(launch.folder.unwrap().join(&launch.arguments[0]).is_file(), "{name}");
    }
}
