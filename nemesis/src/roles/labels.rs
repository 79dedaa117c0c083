//! Formats nodes and faults with their role names, for messages and reports.

use std::collections::BTreeSet;

use itertools::Itertools as _;

use super::Roles;
use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes, list};
use crate::{Aim, Step, Who};

impl Roles {
    /// Returns a label such as `api (n1 n2), db (n3)`, or `n1 n2 n3` if the cluster has only one role.
    pub fn label(&self, nodes: &Nodes) -> String {
        if self.all.len() == 1 || nodes.contains(&NodeId::CLIENTS) {
            return list(nodes);
        }
        let by_role = self.all.iter().map(|role| (&role.nodes & nodes, &role.name));
        let present = by_role.filter(|(nodes, _)| !nodes.is_empty()).sorted();
        present.map(|(nodes, role)| format!("{role} ({})", list(&nodes))).join(", ")
    }

    /// Describes a step whose nodes may not be chosen yet, such as `kill one in the role worker`.
    pub(crate) fn describe_step(&self, step: &Step) -> String {
        let aim = &step.aim;
        let (role, _) = step.target_in(self);
        match aim {
            _ if self.all.len() == 1 => aim.to_string(),
            Aim::Exactly(fault) => self.describe(fault),
            Aim::NodeFault { who: Who::These(nodes), .. } | Aim::Membership { who: Who::These(nodes) } => {
                format!("{} {}", aim.name(), self.label(nodes))
            }
            _ if self.get(&role).is_some() => format!("{aim} in the role {role}"),
            _ => aim.to_string(),
        }
    }

    /// Describes a fault with the [labels](Roles::label) of its nodes, such as `kill worker (n4)`.
    pub fn describe(&self, fault: &Fault) -> String {
        if let Some(command) = fault.command() {
            return format!("{} {} ({command})", fault.name(), self.label(&fault.nodes()));
        }
        if self.all.len() == 1 {
            return fault.to_string();
        }
        let node = |node: NodeId| self.label(&[node].into());
        let arrows = |links: &BTreeSet<Link>| {
            links.iter().map(|link| format!("{}→{}", node(link.from), node(link.to))).join(", ")
        };
        let target = match fault {
            Fault::Partition { grudge: Grudge::Blocks(blocks), sever } => {
                format!("{} ({sever})", blocks.iter().map(|block| self.label(block)).join(" | "))
            }
            Fault::Partition { grudge: Grudge::Links(links), sever } => {
                format!("{} ({sever})", arrows(links))
            }
            Fault::Packets { links, conditions } => format!("{} ({conditions})", arrows(links)),
            _ => {
                let details = fault.node_fault().map_or_default(|(node_fault, _)| node_fault.to_string());
                self.label(&fault.nodes()) + &details
            }
        };
        format!("{} {target}", fault.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Role, Sever, cluster};

    #[test]
    fn faults_name_roles_only_if_there_are_several() {
        let db = Role::new("db", [NodeId(3)].into(), &[], false);
        let roles = Roles::new(vec![db, Role::new("api", cluster(2), &[], false)], 0);
        let kill = Fault::Kill { nodes: cluster(3) };
        assert_eq!(roles.describe(&kill), "kill api (n1 n2), db (n3)");
        assert_eq!(Roles::single(cluster(3)).describe(&kill), "kill n1 n2 n3");

        let grudge = Grudge::Links([Link::new(NodeId::CLIENTS, NodeId(1))].into());
        let partition = Fault::Partition { grudge, sever: Sever::Cut };
        assert_eq!(roles.describe(&partition), "partition clients→api (n1) (cut)");
    }
}
