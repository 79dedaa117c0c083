//! Launches `raft-node`, which takes etcd's flags plus `--peer-dial` for the proxies.

use std::collections::BTreeMap;

use nemesis::NodeId;
use nemesis_net::Launch;
use system_file::Variation;

use crate::clients::bundled;
use crate::cluster::addresses::{ClusterMap, url};
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system::System;
use crate::cluster::interface::system_spec::SystemSpec;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::settings::layout::Layout;

/// The `raft-node` system. Runs the bundled server unless the plan names another binary.
pub(crate) struct Raft(SystemSpec);

impl Raft {
    pub(crate) fn new() -> Raft {
        let variations = vec![
            // Short timeouts fit more elections into a run.
            Variation::from_settings(&[("heartbeat-interval", &["20"]), ("election-timeout", &["100"])]),
            // Killing a process loses no writes on a real disk, so use a lossy disk, which drops unsynced
            // data. Slow syncs leave more data unsynced, but several syncs must fit in an election timeout.
            Variation::from_settings(&[
                ("disk", &["lossy"]),
                ("n1:sync-delay", &["0", "25"]),
                ("n2:sync-delay", &["0", "25"]),
                // Keep one disk fast. A vote takes two syncs on both the candidate and the voter, so with
                // three slow disks every election could time out.
                ("n3:sync-delay", &["0", "5"]),
            ]),
            Variation::from_settings(&[
                ("snapshot-count", &["20", "150"]),
                ("snapshot-catchup-entries", &["5", "20"]),
                // Small chunks split even a small snapshot into many messages.
                ("snapshot-piece", &["512", "262144"]),
            ]),
            Variation::from_settings(&[("wal-segment-size", &["4096", "65536"])]),
            Variation::from_settings(&[("read-lease", &["50"])]),
        ];
        let description = "raft-node: a replicated key-value store with the etcd v3 API";
        Raft(SystemSpec { variations, ..bundled::spec("raft", description) })
    }
}

impl System for Raft {
    fn spec(&self) -> &SystemSpec {
        &self.0
    }

    fn protocol(&self) -> &dyn Protocol {
        &super::Etcd
    }

    fn layout(&self, nodes: Option<u16>, _: &BTreeMap<String, String>) -> Result<Layout, Error> {
        Ok(bundled::layout(self.protocol(), nodes))
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let endpoints = &map.nodes[&node];
        let mut flags = bundled::of_cluster(node, map, plan);
        flags.extend([
            ("listen-client-urls".into(), url(endpoints.client).into()),
            ("advertise-client-urls".into(), url(endpoints.client).into()),
            ("listen-peer-urls".into(), url(endpoints.peer).into()),
        ]);
        let mut launch = bundled::launch("raft-node", flags, node, plan);
        // The node would read more flags from these variables, and the run wouldn't record them.
        let inherited = std::env::vars_os().map(|(name, _)| name);
        let removed = inherited.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_"));
        launch.environment.extend(removed.map(|name| (name, None)));
        launch
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use nemesis::Link;
    use nemesis::ids::cluster;

    use super::*;
    use crate::cluster::addresses::Endpoints;
    use crate::settings::options::Disk;
    use crate::testing::raft_plan;

    #[test]
    fn node_gets_the_common_members_and_its_own_proxies() {
        let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let endpoints = |node: NodeId| Endpoints {
            client: address(1000 + node.0),
            peer: address(2000 + node.0),
            metrics: address(3000 + node.0),
            directory: PathBuf::from(format!("run/{node}")),
        };
        let links = [(1, 2), (2, 1)].map(|(from, to)| Link::new(NodeId(from), NodeId(to)));
        let map = ClusterMap {
            token: "t".to_owned(),
            nodes: cluster(2).into_iter().map(|node| (node, endpoints(node))).collect(),
            dial: links.into_iter().zip([address(4012), address(4021)]).collect(),
            second_ports: BTreeMap::new(),
        };
        let mut plan = raft_plan();
        plan.nodes.bugs = vec!["skip-read-quorum".to_owned()];
        let raft = Raft::new();
        let launch = raft.launch(NodeId(2), &map, &plan);
        let said: Vec<String> =
            launch.arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
        assert_eq!(
            said.join(" "),
            "--name n2 --initial-cluster n1=http://127.0.0.1:2001,n2=http://127.0.0.1:2002 \
             --initial-cluster-token t --listen-metrics-urls http://127.0.0.1:3002 --data-dir run/n2/data \
             --peer-dial n1=http://127.0.0.1:4021 --listen-client-urls http://127.0.0.1:1002 \
             --advertise-client-urls http://127.0.0.1:1002 --listen-peer-urls http://127.0.0.1:2002 \
             --bug skip-read-quorum"
        );
        assert_eq!(launch.name, Some("raft-node".into()));
        assert_eq!(map.peer_url(NodeId(2), raft.spec().links), "http://127.0.0.1:2002");
        let joining = raft.spec().joining(launch.clone()).arguments;
        assert!(joining.starts_with(&launch.arguments) && joining.ends_with(&["existing".into()]));
        plan.disks.kind = Disk::Lossy;
        let lossy = raft.launch(NodeId(2), &map, &plan);
        assert!(lossy.arguments.windows(2).any(|pair| pair == ["--disk", "lossy"]), "{lossy:?}");
        plan.nodes.bin = Some("/opt/raft-node".into());
        let other = raft.launch(NodeId(2), &map, &plan);
        assert_eq!((other.program, other.name), (PathBuf::from("/opt/raft-node"), None));
    }
}
