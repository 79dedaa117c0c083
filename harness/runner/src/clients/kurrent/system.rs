//! Launches `event-store`, the bundled replicated event store.

use std::collections::BTreeMap;

use nemesis::NodeId;
use nemesis_net::Launch;
use system_file::Variation;

use super::Kurrent;
use crate::clients::bundled;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system::System;
use crate::cluster::interface::system_spec::SystemSpec;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::settings::layout::Layout;

/// The `event-store` system. Runs the bundled server unless the plan names another binary.
pub(crate) struct EventStore(SystemSpec);

impl EventStore {
    pub(crate) fn new() -> EventStore {
        let variations = vec![
            Variation::from_settings(&[("disk", &["lossy"])]),
            Variation::from_settings(&[
                ("snapshot-count", &["20", "150"]),
                ("event-file-size", &["4096", "65536"]),
            ]),
        ];
        let description = "event-store: a replicated event store with the KurrentDB client API";
        EventStore(SystemSpec {
            variations,
            needs_full_build: true,
            ..bundled::spec("event-store", description)
        })
    }
}

impl System for EventStore {
    fn spec(&self) -> &SystemSpec {
        &self.0
    }

    fn protocol(&self) -> &dyn Protocol {
        &Kurrent::EVENT_STORE
    }

    fn layout(&self, nodes: Option<u16>, _: &BTreeMap<String, String>) -> Result<Layout, Error> {
        Ok(bundled::layout(self.protocol(), nodes))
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
