//! Aims, which select a fault's targets by role, by partition shape, or explicitly.
//!
//! "Kill the leader" can mean a different node each time. An aim is resolved to a [`Fault`] *before*
//! injection, because the injection may change which nodes match. The resolved fault is what gets recorded.

pub(crate) mod random;
pub(crate) mod route;
pub(crate) mod shape;

use std::fmt;

use rand::Rng;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};

use crate::aim::route::Route;
use crate::aim::shape::{Impossible, Shape};
use crate::fault::kind::Kind;
use crate::fault::{Fault, LinkConditions, NodeFault, Sever};
use crate::ids::{NodeId, Nodes, list};

/// The nodes that a fault is aimed at.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Who {
    /// The current leader.
    Leader,
    /// One random node.
    One,
    /// A random minority, as large as possible; at least one node.
    Minority,
    /// One node more than the largest minority, so that the remaining nodes have no quorum.
    Majority,
    /// All nodes.
    All,
    /// An explicit set of nodes.
    These(Nodes),
}

impl Who {
    /// The selectors that schedules can refer to by name.
    pub(crate) const ROLES: [Who; 5] = [Who::Leader, Who::One, Who::Minority, Who::Majority, Who::All];

    /// Selects the target nodes, given the current nodes and leader.
    pub(crate) fn resolve(
        &self,
        nodes: &Nodes,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<Nodes, Impossible> {
        let minority = nodes.len().saturating_sub(1) / 2;
        let mut some = |count: usize| {
            let mut order: Vec<NodeId> = nodes.iter().copied().collect();
            order.shuffle(rng);
            order.into_iter().take(count.max(1)).collect()
        };
        Ok(match self {
            Who::Leader => [leader.ok_or(Impossible::NoLeader)?].into(),
            Who::One => some(1),
            Who::Minority => some(minority),
            Who::Majority => some(minority + 1),
            Who::All => nodes.clone(),
            Who::These(these) => these.clone(),
        })
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Who::Leader => "leader",
            Who::One => "one",
            Who::Minority => "minority",
            Who::Majority => "majority",
            Who::All => "all",
            Who::These(nodes) => return f.write_str(&list(nodes)),
        })
    }
}

/// A fault whose targets may not be resolved yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Aim {
    /// A partition.
    Partition {
        /// The shape of the partition.
        shape: Shape,
        /// Whether blocked traffic is held or rejected.
        sever: Sever,
    },
    /// Degraded network links.
    Packets {
        /// The rule that selects the links to degrade.
        route: Route,
        /// The conditions to apply, such as delay and packet loss.
        conditions: LinkConditions,
    },
    /// A fault that acts on nodes.
    NodeFault {
        /// The rule that selects the target nodes.
        who: Who,
        /// The fault to apply to the nodes.
        node_fault: NodeFault,
    },
    /// Replaces one member. If several nodes match, one of them is chosen at random.
    Membership {
        /// The rule that selects the candidates for replacement.
        who: Who,
    },
    /// A fault whose targets are already resolved.
    Exactly(Fault),
}

impl Aim {
    /// The selectors for a membership fault, which replaces only one member at a time.
    pub(crate) const REPLACEABLE: [Who; 2] = [Who::Leader, Who::One];

    /// Returns the aim that is most likely to find bugs for this built-in kind. It targets the leader,
    /// because a leader that doesn't know it was deposed is a common cause of violations.
    pub fn telling(kind: Kind) -> Aim {
        match kind {
            Kind::Partition => Aim::Partition { shape: Shape::IsolateLeader, sever: Sever::Hold },
            Kind::Packets => Aim::Packets { route: Route::Leader, conditions: random::default_conditions() },
            Kind::Membership => Aim::Membership { who: Who::Leader },
            _ => Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::default_for(kind) },
        }
    }

    /// Like [`Aim::telling`] for [`Kind::Packets`], but only uses conditions that a TCP proxy can apply.
    pub(crate) fn telling_on_connections() -> Aim {
        Aim::Packets { route: Route::Leader, conditions: random::default_tcp_conditions() }
    }

    /// Like [`Aim::random`] for [`Kind::Packets`], but only uses conditions that a TCP proxy can apply.
    pub(crate) fn random_on_connections(rng: &mut impl Rng) -> Aim {
        let route = *Route::ALL.choose(rng).expect("there are four of them");
        let mut conditions = random::conditions_of_connections(rng);
        if route == Route::OneLink {
            // Affect every connection, because a single link may have only one.
            conditions.connections = LinkConditions::default().connections;
        }
        Aim::Packets { route, conditions }
    }

    /// Returns a random aim of this generic kind for a cluster of this size.
    pub fn random(kind: Kind, nodes: usize, rng: &mut impl Rng) -> Aim {
        let node_fault = match kind {
            Kind::Partition => {
                let shapes: Vec<Shape> =
                    Shape::ALL.into_iter().filter(|shape| shape.min_nodes() <= nodes).collect();
                let shape = shapes.choose(rng).copied().unwrap_or(Shape::One);
                let sever = *[Sever::Hold, Sever::Cut].choose(rng).expect("there are two of them");
                return Aim::Partition { shape, sever };
            }
            Kind::Packets => {
                let route = *Route::ALL.choose(rng).expect("there are four of them");
                return Aim::Packets { route, conditions: random::conditions(rng) };
            }
            Kind::Membership => {
                let who = Aim::REPLACEABLE.choose(rng).expect("there are two of them").clone();
                return Aim::Membership { who };
            }
            _ => NodeFault::random(kind, rng),
        };
        // Limit permanent data loss to a minority (the first three selectors), because no cluster can recover
        // from losing a majority of its disks.
        let lasting = matches!(kind, Kind::BitFlip | Kind::Wipe);
        let roles = if lasting { &Who::ROLES[..3] } else { &Who::ROLES[..] };
        Aim::NodeFault { who: roles.choose(rng).expect("there are several of them").clone(), node_fault }
    }

    /// The kind of fault.
    pub fn kind(&self) -> Kind {
        match self {
            Aim::Partition { .. } => Kind::Partition,
            Aim::Packets { .. } => Kind::Packets,
            Aim::NodeFault { node_fault, .. } => node_fault.kind(),
            Aim::Membership { .. } => Kind::Membership,
            Aim::Exactly(fault) => fault.kind(),
        }
    }

    /// The fault's name in `--nemesis` and schedules.
    pub fn name(&self) -> &str {
        match self {
            Aim::NodeFault { node_fault, .. } => node_fault.name(),
            Aim::Exactly(fault) => fault.name(),
            _ => self.kind().name(),
        }
    }

    /// Returns the name of the command that a `maintenance` step runs, or `None` if the step doesn't specify
    /// one.
    pub fn command(&self) -> Option<&str> {
        match self {
            Aim::NodeFault { node_fault: NodeFault::Maintenance(command), .. } => command.as_deref(),
            Aim::Exactly(fault) => fault.command(),
            _ => None,
        }
    }

    /// Sets the command of a `maintenance` aim. Other aims are unchanged.
    pub(crate) fn with_command(mut self, name: Option<&str>) -> Aim {
        if let Aim::NodeFault { node_fault: NodeFault::Maintenance(command), .. } = &mut self {
            *command = name.map(str::to_owned);
        }
        self
    }

    /// Returns the concrete fault if the target is a fixed set of nodes or links, rather than a selector such
    /// as `leader`.
    pub(crate) fn exact_fault(&self) -> Option<Fault> {
        match self {
            Aim::Exactly(fault) => Some(fault.clone()),
            Aim::NodeFault { who: Who::These(nodes), node_fault } => Some(node_fault.on(nodes.clone())),
            _ => None,
        }
    }

    /// True if the aim always targets the current leader, if there is one.
    pub(crate) fn follows_leader(&self) -> bool {
        match self {
            Aim::Partition { shape, .. } => matches!(shape, Shape::IsolateLeader | Shape::Majority),
            Aim::Packets { route, .. } => *route == Route::Leader,
            Aim::NodeFault { who, .. } | Aim::Membership { who } => *who == Who::Leader,
            Aim::Exactly(_) => false,
        }
    }

    /// Resolves the aim to a concrete fault, given the current nodes and leader.
    pub(crate) fn resolve(
        &self,
        nodes: &Nodes,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<Fault, Impossible> {
        Ok(match self {
            Aim::Partition { shape, sever } => {
                Fault::Partition { grudge: shape.grudge(nodes, leader, rng)?, sever: *sever }
            }
            Aim::Packets { route, conditions } => {
                Fault::Packets { links: route.links(nodes, leader, rng)?, conditions: *conditions }
            }
            Aim::NodeFault { who, node_fault } => node_fault.on(who.resolve(nodes, leader, rng)?),
            Aim::Membership { who } => {
                if nodes.len() < Kind::Membership.needs_nodes() {
                    return Err(Impossible::TooFewMembers { nodes: nodes.len() });
                }
                let meant = who.resolve(nodes, leader, rng)?;
                let node = meant.into_iter().choose(rng).ok_or(Impossible::NoLeader)?;
                Fault::Membership { node }
            }
            Aim::Exactly(fault) => fault.clone(),
        })
    }
}

impl fmt::Display for Aim {
    /// Formats the aim, as in `partition isolate-leader (hold)`, `kill leader` or `clock one (drift -20%)`.
    /// A fault that is not generic only shows its name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Aim::Partition { shape, sever } => write!(f, "{kind} {shape} ({sever})"),
            Aim::Packets { route, conditions } => write!(f, "{kind} {route} ({conditions})"),
            Aim::NodeFault { node_fault, .. } if !kind.is_generic() => f.write_str(node_fault.name()),
            Aim::NodeFault { who, node_fault } => write!(f, "{kind} {who}{node_fault}"),
            Aim::Membership { who } => write!(f, "{kind} {who}"),
            Aim::Exactly(fault) => fault.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::fault::Grudge;
    use crate::ids::cluster;

    #[test]
    fn role_resolves_to_its_number_of_nodes() {
        for (count, minority) in [(1_u16, 1), (2, 1), (3, 1), (4, 1), (5, 2), (7, 3)] {
            let nodes = cluster(count);
            let mut rng = ChaCha8Rng::seed_from_u64(3);
            let mut size = |who: Who| who.resolve(&nodes, Some(NodeId(1)), &mut rng).unwrap().len();
            assert_eq!(size(Who::Leader), 1);
            assert_eq!(size(Who::One), 1);
            assert_eq!(size(Who::Minority), minority);
            assert_eq!(size(Who::All), nodes.len());
            let majority = size(Who::Majority);
            assert!(
                count < 3 || nodes.len() - majority < nodes.len() / 2 + 1,
                "a majority of {count} nodes is left"
            );
        }
    }

    #[test]
    fn default_aim_requires_and_targets_the_leader() {
        let nodes = cluster(3);
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        for kind in Kind::GENERIC {
            let aim = Aim::telling(kind);
            assert_eq!(aim.resolve(&nodes, None, &mut rng), Err(Impossible::NoLeader));
            let fault = aim.resolve(&nodes, Some(NodeId(2)), &mut rng).unwrap();
            match fault {
                Fault::Partition { grudge, .. } => assert_eq!(grudge.to_string(), "n2 | n1 n3"),
                Fault::Packets { links, .. } => {
                    assert_eq!(links, Grudge::apart(NodeId(2), &nodes).links());
                }
                other => assert_eq!(other.nodes(), Nodes::from([NodeId(2)])),
            }
        }
    }
}
