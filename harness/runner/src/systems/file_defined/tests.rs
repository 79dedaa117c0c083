//! Tests the commands that start the systems of the catalog.

use std::net::SocketAddr;
use std::path::Path;

use nemesis::ids::cluster;
use nemesis::{Link, NodeId};

use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::testing::plan;

/// Returns the addresses for one node, or for two nodes with a proxy each.
fn map(nodes: u16, run_directory: &Path) -> ClusterMap {
    let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    let endpoints = |node: NodeId| Endpoints {
        client: address(1000 + node.0),
        peer: address(2000 + node.0),
        metrics: address(3000 + node.0),
        directory: run_directory.join(format!("nodes/{node}")),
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
    let run = tempfile::tempdir().unwrap();
    let mut plan = plan("etcd", 2);
    plan.nodes.bin = Some("/opt/etcd".into());
    let map = map(2, run.path());

    plan.system.commands(&map, &plan).unwrap();
    let launch = plan.system.launch(NodeId(1), &map, &plan);

    assert_eq!((launch.program.as_path(), launch.directory), (Path::new("/opt/etcd"), None));
    let arguments = itertools::join(launch.arguments.iter().map(|argument| argument.display()), " ");
    assert_eq!(
        arguments.replace(run.path().to_str().unwrap(), "run"),
        "--name n1 --initial-cluster n1=http://127.0.0.1:4001,n2=http://127.0.0.1:4002 \
         --initial-cluster-token t --initial-advertise-peer-urls http://127.0.0.1:4001 \
         --listen-peer-urls http://127.0.0.1:2001 --listen-client-urls http://127.0.0.1:1001 \
         --advertise-client-urls http://127.0.0.1:1001 --listen-metrics-urls http://127.0.0.1:3001 \
         --data-dir run/nodes/n1/data --logger zap --election-timeout 300 --heartbeat-interval 50"
    );
}

#[test]
fn start_script_is_written_before_a_node_starts() {
    for name in ["redis", "postgres", "mariadb", "galera"] {
        let run = tempfile::tempdir().unwrap();
        let plan = plan(name, 1);
        let map = map(1, run.path());

        plan.system.commands(&map, &plan).unwrap();
        let launch = plan.system.launch(NodeId(1), &map, &plan);

        assert!(launch.directory.unwrap().join(&launch.arguments[0]).is_file(), "{name}");
    }
}
