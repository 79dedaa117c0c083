//! Names the targets of a schedule by role, so that a saved schedule survives changes to the cluster.
//!
//! `n2` is a label for one run: adding a replica or reordering the roles gives it to a different node. A
//! saved schedule says `db.2` instead. If a fault hit every node of a role, the schedule says `db`, so that
//! the fault also hits replicas that are added later.

use std::collections::{BTreeMap, BTreeSet};

use itertools::{Itertools as _, iproduct};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::BadSchedule;
use super::write::{self, quoted};
use crate::aim::route::Route;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes, Time};
use crate::roles::{Role, Roles};
use crate::schedule::{Schedule, Step};

impl Schedule {
    /// Serializes the schedule as TOML, naming targets by role (`db.2`) instead of by node number (`n3`). The
    /// schedule must have been parsed with `roles`. A system without roles usually keeps its node numbers.
    pub fn to_toml_by_role(&self, roles: &Roles) -> String {
        let has_roles = roles.as_slice().iter().any(|role| role.name() != Roles::ONLY);
        let needs_names = has_roles || self.steps.iter().any(|step| isolated(step).is_some());
        self.clone().into_toml(Time::default(), &[], needs_names.then_some(roles))
    }

    /// Converts a schedule for the `old` cluster into one that hits the same roles in the `new` cluster.
    /// Fails if a target no longer exists.
    pub fn retargeted(self, old: &Roles, new: &Roles) -> Result<Schedule, BadSchedule> {
        if old == new {
            return Ok(self);
        }
        let mut schedule = Schedule::parse(&self.into_toml(Time::default(), &[], Some(old)), new)?;

        // Add each new node to the largest block that has nodes of its role, or to the largest block overall
        // if the role is new. A node that is in no block can reach both sides, and would bridge the
        // partition.
        let old_size = |role: &Role| old.get(role.name()).map_or(0, |role| role.nodes().len());
        for aim in schedule.aims_mut() {
            let Aim::Exactly(Fault::Partition { grudge: Grudge::Blocks(blocks), .. }) = aim else { continue };
            for role in new.that_allow(Kind::Partition) {
                let is_placed = |node: &NodeId| blocks.iter().any(|block| block.contains(node));
                let added = role.nodes().iter().copied().skip(old_size(role));
                let added = added.filter(|node| !is_placed(node)).collect_vec();
                let suits = |block: &&mut Nodes| old_size(role) == 0 || !block.is_disjoint(role.nodes());
                if let Some(largest) = blocks.iter_mut().filter(suits).max_by_key(|block| block.len()) {
                    largest.extend(added);
                }
            }
        }
        Ok(schedule)
    }
}

impl Step {
    /// Returns a fault that this step could inject. A run may choose other nodes of the same role.
    pub fn example_fault(&self, roles: &Roles) -> Option<Fault> {
        let leader = roles.role_for(self.aim.kind(), self.scope.as_ref()).nodes().first().copied();
        roles.resolve(&self.aim, self.scope.as_ref(), leader, &mut ChaCha8Rng::seed_from_u64(0)).ok()
    }
}

fn isolated(step: &Step) -> Option<&Who> {
    step.scope.as_ref()?.isolated.as_ref()
}

impl Roles {
    /// Returns the roles of an earlier run of this system, given the nodes that each role had in that run.
    #[must_use]
    pub fn with_nodes(&self, nodes: BTreeMap<String, Nodes>) -> Roles {
        let current = self.as_slice().iter().map(|role| (role.name().to_owned(), role.nodes().clone()));
        if nodes.is_empty() || nodes == current.collect() {
            return self.clone();
        }
        let default = nodes.keys().position(|name| name == self.default_role().name()).unwrap_or(0);
        let all = nodes.into_iter().map(|(name, nodes)| Role::new(&name, nodes, &Kind::GENERIC, true));
        let mut roles = Roles::new(all.collect(), default);
        roles.own = self.own.iter().filter(|fault| roles.is_role(&fault.role)).cloned().collect();
        roles.maintenance.clone_from(&self.maintenance);
        roles
    }

    /// Returns the role of a node and its index in that role, such as `db.2`.
    pub(super) fn identity(&self, node: NodeId) -> String {
        let in_role = |role: &Role| {
            let index = role.nodes().iter().position(|member| *member == node)?;
            Some(format!("{}.{}", role.name(), index + 1))
        };
        self.as_slice().iter().find_map(in_role).unwrap_or_else(|| node.to_string())
    }

    /// Returns the names that can select `node`, each with all the nodes that it selects: first its role
    /// (`db`), then the node alone (`db.2`).
    fn names_including(&self, node: NodeId) -> Vec<(String, Nodes)> {
        let roles = self.as_slice().iter().filter(|role| role.nodes().contains(&node));
        let names = roles.map(|role| (role.name().to_owned(), role.nodes().clone()));
        names.chain([(self.identity(node), [node].into())]).collect()
    }

    fn node_list(&self, nodes: &Nodes) -> String {
        let widest = |node: &NodeId| {
            self.names_including(*node).into_iter().find(|(_, members)| members.is_subset(nodes))
        };
        quoted(nodes.iter().filter_map(widest).map(|(name, _)| name).unique())
    }

    fn link_list(&self, links: &BTreeSet<Link>) -> String {
        let widest = |link: &Link| {
            let mut names = iproduct!(self.names_including(link.from), self.names_including(link.to));
            names.find(|((_, senders), (_, receivers))| {
                iproduct!(senders, receivers)
                    .all(|(from, to)| from == to || links.contains(&Link::new(*from, *to)))
            })
        };
        quoted(links.iter().filter_map(widest).map(|((from, _), (to, _))| format!("{from}->{to}")).unique())
    }

    /// Returns the TOML line for a step's target, using role names, such as `nodes = "db.leader"`.
    pub(super) fn target_field(&self, step: &Step) -> String {
        let role = self.role_for(step.aim.kind(), step.scope.as_ref());
        let name = role.name();
        let is_whole_role = role.nodes().len() == 1 && self.as_slice().len() > 1 && step.favorite.is_none();
        let members = |field: &str, who: &Who| match who {
            Who::These(nodes) => format!("{field} = {}", self.node_list(nodes)),
            _ if is_whole_role => format!("{field} = \"{name}\""),
            Who::Leader if !role.has_leader() => format!("{field} = \"{name}.one\""),
            _ => format!("{field} = \"{name}.{who}\""),
        };
        match &step.aim {
            Aim::NodeFault { who, .. } | Aim::Membership { who } => members("nodes", who),
            Aim::Partition { shape, .. } => match isolated(step) {
                Some(who) => members("nodes", who),
                None if is_whole_role => members("nodes", &Who::All),
                None => format!("shape = \"{name}.{shape}\""),
            },
            Aim::Packets { route, .. } => match route {
                Route::All => members("links", &Who::All),
                Route::Leader => members("links", &Who::Leader),
                Route::OneNode => members("links", &Who::One),
                Route::OneLink => write::target_field(step),
            },
            Aim::Exactly(fault) => match fault {
                Fault::Partition { grudge: Grudge::Blocks(blocks), .. } => {
                    format!("blocks = [{}]", blocks.iter().map(|block| self.node_list(block)).join(", "))
                }
                Fault::Partition { grudge: Grudge::Links(links), .. } | Fault::Packets { links, .. } => {
                    format!("links = {}", self.link_list(links))
                }
                Fault::Membership { node } => format!("nodes = {}", quoted([self.identity(*node)])),
                _ => format!("nodes = {}", self.node_list(&fault.nodes())),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(sizes: &[(&str, usize)]) -> Roles {
        let mut nodes = (1..).map(NodeId);
        let role = |&(name, size)| Role::new(name, nodes.by_ref().take(size).collect(), &Kind::GENERIC, true);
        Roles::new(sizes.iter().map(role).collect(), 0)
    }

    fn schedule(fault: &str, target: &str, roles: &Roles) -> Schedule {
        let text = format!("[[step]]\nat = '1s'\nuntil = '2s'\nfault = '{fault}'\n{target}");
        Schedule::parse(&text, roles).unwrap()
    }

    #[test]
    fn targets_follow_their_roles_when_nodes_are_added_and_reordered() {
        let old = cluster(&[("api", 1), ("db", 3)]);
        let new = cluster(&[("db", 4), ("api", 2), ("proxy", 1)]);
        for (fault, before, after) in [
            ("kill", "nodes = ['n1', 'n3']", "nodes = ['n2', 'n5', 'n6']"),
            ("kill", "nodes = 'leader'", "nodes = 'api'"),
            ("pause", "nodes = 'db.leader'", "nodes = 'db.leader'"),
            (
                "kill",
                "nodes = 'db'\non = { output = 'x', node = 'n1' }",
                "nodes = 'db'\non = { output = 'x', node = 'n5' }",
            ),
            ("partition", "shape = 'db.halves'", "shape = 'db.halves'"),
            ("partition", "shape = 'isolate-leader'", "nodes = 'api'"),
            ("partition", "links = ['n1->n2', 'n4->clients']", "links = ['api->n1', 'n3->clients']"),
            (
                "partition",
                "blocks = [['n2'], ['n1', 'n3', 'n4']]",
                "blocks = [['n1'], ['n2', 'n3', 'n4', 'api', 'proxy']]",
            ),
        ] {
            let saved = schedule(fault, before, &old).to_toml_by_role(&old);
            assert!((1..=4).all(|number| !saved.contains(&format!("n{number}"))), "{saved}");
            let moved = Schedule::parse(&saved, &old).unwrap().retargeted(&old, &new);
            assert_eq!(moved, Ok(schedule(fault, after, &new)), "{saved}");
        }
    }

    #[test]
    fn missing_target_is_an_error() {
        let old = cluster(&[("api", 1), ("db", 3)]);
        let problem =
            |new: Roles| schedule("kill", "nodes = ['n4']", &old).retargeted(&old, &new).unwrap_err().problem;
        assert_eq!(problem(cluster(&[("api", 3), ("db", 2)])), "there is no db.3; the last node is db.2");
        assert_eq!(problem(cluster(&[("api", 1), ("store", 3)])), "unknown role `db`; known: api, store");
    }
}
