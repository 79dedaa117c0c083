//! The fixed lists of systems and protocols from earlier releases, and the types for systems that are now
//! defined by system files.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use crate::cluster::addresses::{ClusterMap, Links};
use crate::cluster::interface::client_entry::ClientEntry;
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system::System;
use crate::error::Error;
use crate::registry;
use crate::settings::plan::Plan;
use crate::systems::find;

/// The names of the built-in database protocols. The `http` and `command` protocols, which a system file
/// configures, are not included.
pub const PROTOCOLS: [&str; 5] = ["etcd", "redis", "kurrent", "postgres", "mysql"];

/// Returns the protocol with this name.
pub fn named(name: &str) -> Option<Box<dyn Protocol>> {
    registry::client(name).map(ClientEntry::protocol)
}

/// The systems of release 0.1.2.
pub fn systems() -> [Arc<dyn System>; 8] {
    ["raft", "cache", "event-store", "etcd", "redis", "postgres", "mariadb", "galera"].map(built_in)
}

fn built_in(name: &str) -> Arc<dyn System> {
    find(name).expect("the system is in the catalog")
}

/// Defines a type that delegates to a system in the catalog.
macro_rules! delegate_to_catalog {
    ($type:ident, $name:literal) => {
        #[doc = concat!("The system `", $name, "` from the catalog.")]
        pub struct $type;

        impl $type {
            fn described() -> &'static dyn System {
                static SYSTEM: LazyLock<Arc<dyn System>> = LazyLock::new(|| built_in($name));
                &**SYSTEM
            }
        }

        impl System for $type {
            fn name(&self) -> &'static str {
                $name
            }

            fn description(&self) -> &'static str {
                Self::described().description()
            }

            fn protocol(&self) -> &dyn Protocol {
                Self::described().protocol()
            }

            fn faults(&self) -> &[Kind] {
                Self::described().faults()
            }

            fn faults_by_name(&self) -> Vec<Kind> {
                Self::described().faults_by_name()
            }

            fn obstacle(&self, fault: Kind) -> Option<String> {
                Self::described().obstacle(fault)
            }

            fn usual_nodes(&self) -> u16 {
                Self::described().usual_nodes()
            }

            fn links(&self) -> Links {
                Self::described().links()
            }

            fn one_port(&self) -> bool {
                Self::described().one_port()
            }

            fn has_second_port(&self, plan: &Plan) -> bool {
                Self::described().has_second_port(plan)
            }

            fn settings(&self) -> BTreeMap<String, String> {
                Self::described().settings()
            }

            fn check(&self, plan: &Plan) -> Result<(), Error> {
                Self::described().check(plan)
            }

            fn program(&self, launch: &Launch) -> PathBuf {
                Self::described().program(launch)
            }

            fn peer_url(&self, node: NodeId, map: &ClusterMap) -> String {
                Self::described().peer_url(node, map)
            }

            fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
                Self::described().launch(node, map, plan)
            }
        }
    };
}

delegate_to_catalog!(Etcd, "etcd");
delegate_to_catalog!(Redis, "redis");
