//! Starts the roles of a system file that run one of this project's own servers, such as `raft` or `cache`.
//!
//! A bundled system expects to be the whole cluster, with nodes n1, n2 and so on. It therefore gets its own
//! cluster map and plan, in which the role's nodes are renumbered from 1.

use std::collections::BTreeMap;

use nemesis::{Link, NodeId};
use nemesis_net::Launch;

use super::roster::{Role, Roster};
use crate::cluster::addresses::ClusterMap;
use crate::cluster::plan::Plan;
use crate::error::Error;

/// Checks that the role's system is installed and supports the role's settings.
pub(super) fn check(roster: &Roster, role: &Role, plan: &Plan) -> Result<(), Error> {
    let own = own_plan(roster, role.first(), plan)?;
    own.system.check(&own)
}

/// Returns the command that starts a node of a bundled server.
pub(super) fn launch(roster: &Roster, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
    let role = roster.role_of(node);
    let numbers: BTreeMap<NodeId, NodeId> = role.nodes.iter().copied().zip((1..).map(NodeId)).collect();
    let renumbered = |link: &Link| Some(Link::new(*numbers.get(&link.from)?, *numbers.get(&link.to)?));
    let own_map = ClusterMap {
        token: format!("{}-{}", map.token, role.spec.name),
        nodes: numbers.iter().map(|(node, own)| (*own, map.nodes[node].clone())).collect(),
        dial: map.dial.iter().filter_map(|(link, address)| Some((renumbered(link)?, *address))).collect(),
        second_ports: BTreeMap::new(),
    };
    let own = own_plan(roster, node, plan).expect("the plan was checked");
    own.system.launch(numbers[&node], &own_map, &own)
}

/// Returns the plan for the bundled system that `node` runs, as if the node's role were the whole cluster.
fn own_plan(roster: &Roster, node: NodeId, plan: &Plan) -> Result<Plan, Error> {
    let role = roster.role_of(node);
    let system = role.system.clone().expect("a role without a command has a system");
    let count = u16::try_from(role.nodes.len()).expect("a cluster has few nodes");
    let (_, settings) = roster.settings_of(node, &plan.nodes.settings);
    let mut own = Plan::new(system, Some(count), settings)?;
    own.nodes.bin.clone_from(&role.program);
    Ok(own)
}
