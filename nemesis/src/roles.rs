//! Clusters with several kinds of nodes, such as databases, the store in which they elect a leader, and a
//! proxy.
//!
//! An [`Aim`] selects nodes such as "the leader" or "a majority", and a *role* is the group that they are
//! selected from. Faults that name no role target the default role.
//!
//! A partition's shape applies within one role, and the nodes of other roles join the larger side. Otherwise
//! an isolated leader could still reach the election store, and would never be replaced. Nodes whose role
//! doesn't allow partitions stay connected to both sides, as clients do.

mod calls;
mod definitions;
mod labels;
mod maintenance;
mod targets;

use std::borrow::Cow;
use std::collections::BTreeSet;

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IteratorRandom as _;

use crate::aim::route::Route;
use crate::aim::shape::{Impossible, Shape};
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes, list};

pub use calls::{CallGraph, LinkTraffic};
pub(crate) use definitions::Definition;
pub use targets::BadTarget;
pub(crate) use targets::{Scope, Target, names_links};

/// A named group of nodes with the same function, such as `db` or `proxy`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Role {
    name: String,
    nodes: Nodes,
    faults: Vec<Kind>,
    has_leader: bool,
}

impl Role {
    /// Creates a role that allows these faults. It must have at least one node.
    pub fn new(name: &str, nodes: Nodes, faults: &[Kind], has_leader: bool) -> Role {
        Role { name: name.to_owned(), nodes, faults: faults.to_vec(), has_leader }
    }

    /// The role's name in flags and schedules.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The nodes that have this role.
    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// True if faults can target the role's leader.
    pub fn has_leader(&self) -> bool {
        self.has_leader
    }

    /// True if this kind of fault may be injected into the role's nodes. A role only restricts the generic
    /// kinds.
    pub fn allows(&self, kind: Kind) -> bool {
        !kind.is_generic() || self.faults.contains(&kind)
    }
}

/// All roles of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Roles {
    all: Vec<Role>,
    default: usize,
    /// The custom faults.
    pub(crate) own: Vec<Definition>,
    /// The role and the name of each maintenance command.
    pub(crate) maintenance: Vec<(String, String)>,
}

impl Roles {
    /// The role name in a cluster that has only one kind of node.
    pub const ONLY: &str = "node";

    /// The target name that selects every role that allows the fault. A real role with this name takes
    /// precedence.
    pub(crate) const ALL: &str = "all-roles";

    /// Creates a single role that contains all nodes and allows every fault.
    pub fn single(nodes: Nodes) -> Roles {
        Roles::new(vec![Role::new(Roles::ONLY, nodes, &Kind::GENERIC, true)], 0)
    }

    /// Creates a set of roles. Faults that name no role target the role at index `default`.
    pub fn new(all: Vec<Role>, default: usize) -> Roles {
        assert!(default < all.len(), "the default role exists");
        Roles { all, default, own: Vec::new(), maintenance: Vec::new() }
    }

    /// All roles.
    pub fn as_slice(&self) -> &[Role] {
        &self.all
    }

    /// Returns the role that faults target unless they name another. Its leader counts as the cluster's
    /// leader.
    pub fn default_role(&self) -> &Role {
        &self.all[self.default]
    }

    /// The role with this name.
    pub fn get(&self, name: &str) -> Option<&Role> {
        self.all.iter().find(|role| role.name == name)
    }

    /// The nodes of all roles.
    pub fn nodes(&self) -> Nodes {
        self.all.iter().flat_map(|role| role.nodes.iter().copied()).collect()
    }

    /// Returns the roles that allow this kind.
    pub(crate) fn that_allow(&self, kind: Kind) -> impl Iterator<Item = &Role> {
        self.all.iter().filter(move |role| role.allows(kind))
    }

    /// Looks up a role by name. For [`Roles::ALL`], merges the roles that allow `kind` into one leaderless
    /// role.
    pub(crate) fn get_or_all(&self, name: &str, kind: Kind) -> Option<Cow<'_, Role>> {
        if name != Roles::ALL || self.get(name).is_some() {
            return self.get(name).map(Cow::Borrowed);
        }
        let nodes: Nodes = self.that_allow(kind).flat_map(|role| role.nodes.iter().copied()).collect();
        let allowed = (!nodes.is_empty()).then_some(kind);
        Some(Cow::Owned(Role::new(name, nodes, allowed.as_slice(), false)))
    }

    /// Returns the role that a fault of this kind targets.
    pub(crate) fn role_for(&self, kind: Kind, scope: Option<&Scope>) -> Cow<'_, Role> {
        if let Some(scope) = scope {
            return self.get_or_all(&scope.role, kind).expect("a scope was parsed for these roles");
        }
        let default = self.default_role();
        let is_allowed = default.allows(kind);
        Cow::Borrowed(if is_allowed { default } else { self.that_allow(kind).next().unwrap_or(default) })
    }

    /// Resolves an aim to a fault on specific nodes. `leader` is the leader of [the aim's
    /// role](Roles::role_for).
    pub(crate) fn resolve(
        &self,
        aim: &Aim,
        scope: Option<&Scope>,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<Fault, Impossible> {
        let role = self.role_for(aim.kind(), scope);
        // If the role has no leader, use a random node instead.
        let leader = if role.has_leader { leader } else { role.nodes.iter().copied().choose(rng) };
        let isolated = scope.and_then(|scope| scope.isolated.as_ref());
        match aim {
            Aim::Partition { shape, sever } if self.all.len() > 1 || isolated.is_some() => {
                let grudge = self.partition(&role, *shape, isolated, leader, rng)?;
                Ok(Fault::Partition { grudge, sever: *sever })
            }
            Aim::Packets { route, conditions } if self.all.len() > 1 => {
                Ok(Fault::Packets { links: self.links(&role, *route, leader, rng)?, conditions: *conditions })
            }
            _ => aim.resolve(&role.nodes, leader, rng),
        }
    }

    fn partition(
        &self,
        role: &Role,
        shape: Shape,
        isolated: Option<&Who>,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<Grudge, Impossible> {
        // The only way to partition a single-node role is to isolate that node.
        let isolated = isolated.or((role.nodes.len() == 1).then_some(&Who::All));
        let mut grudge = match isolated {
            Some(who) => {
                let nodes = who.resolve(&role.nodes, leader, rng)?;
                let rest = &role.nodes - &nodes;
                Grudge::Blocks(vec![nodes, rest])
            }
            None => shape.grudge(&role.nodes, leader, rng)?,
        };
        if let Grudge::Blocks(blocks) = &mut grudge
            && let Some(last) = blocks.last_mut()
        {
            last.extend(&self.nodes_that_allow(Kind::Partition) - &role.nodes);
        }
        if grudge.links().is_empty() { Err(Impossible::NoLinks) } else { Ok(grudge) }
    }

    /// Returns the links that a `packets` fault degrades: links to and from the nodes of `role` that `route`
    /// selects.
    fn links(
        &self,
        role: &Role,
        route: Route,
        leader: Option<NodeId>,
        rng: &mut impl Rng,
    ) -> Result<BTreeSet<Link>, Impossible> {
        let who = match route {
            Route::All | Route::OneLink => Who::All,
            Route::Leader => Who::Leader,
            Route::OneNode => Who::One,
        };
        let mut links = self.links_of(&who.resolve(&role.nodes, leader, rng)?);
        if route == Route::OneLink {
            links = links.into_iter().choose(rng).into_iter().collect();
        }
        if links.is_empty() { Err(Impossible::NoLinks) } else { Ok(links) }
    }

    fn links_of(&self, nodes: &Nodes) -> BTreeSet<Link> {
        let pairs = self.nodes_that_allow(Kind::Packets).into_iter().permutations(2);
        let links = pairs.map(|pair| Link::new(pair[0], pair[1]));
        links.filter(|link| nodes.contains(&link.from) || nodes.contains(&link.to)).collect()
    }

    fn nodes_that_allow(&self, kind: Kind) -> Nodes {
        self.that_allow(kind).flat_map(|role| role.nodes.iter().copied()).collect()
    }
}

impl std::fmt::Display for Roles {
    /// Formats the roles as in `db: n1 n2 n3; etcd: n4`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let roles = self.all.iter().map(|role| format!("{}: {}", role.name, list(&role.nodes)));
        write!(f, "{}", roles.format("; "))
    }
}
