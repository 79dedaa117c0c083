//! Launches `event-store`, the bundled replicated event store.

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use system_file::Variation;

use super::Kurrent;
use crate::clients::bundled;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system::System;
use crate::settings::plan::Plan;

/// The `event-store` system. Runs the bundled server unless the plan names another binary.
pub(crate) struct EventStore;

impl System for EventStore {
    fn name(&self) -> &'static str {
        "event-store"
    }

    fn description(&self) -> &'static str {
        "event-store: a replicated event store with the KurrentDB client API"
    }

    fn protocol(&self) -> &dyn Protocol {
        &Kurrent::EVENT_STORE
    }

    fn faults(&self) -> &[Kind] {
        &bundled::FAULTS
    }

    fn is_bundled(&self) -> bool {
        true
    }

    fn variations(&self) -> Vec<Variation> {
        vec![
            Variation::of(&[("disk", &["lossy"])]),
            Variation::of(&[("snapshot-count", &["20", "150"]), ("event-file-size", &["4096", "65536"])]),
        ]
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let client = map.nodes[&node].client;
        let mut flags: Vec<bundled::Flag> = vec![
            ("bind".into(), client.ip().to_string().into()),
            ("port".into(), client.port().to_string().into()),
        ];
        flags.extend(bundled::of_cluster(node, map, plan));
        let mut launch = bundled::launch("event-store", flags, node, plan);
        // In a private network, clients and peers connect from other addresses, and have no credentials.
        if !client.ip().is_loopback() {
            launch.arguments.push("--insecure".into());
        }
        launch
    }
}
