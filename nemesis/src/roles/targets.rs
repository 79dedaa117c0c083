//! Parses the fault targets in flags and schedules, such as `db`, `db.leader`, `etcd.majority`, `all-roles`
//! and `app->db`.

use std::borrow::Cow;
use std::collections::BTreeSet;

use itertools::{Itertools as _, iproduct};

use super::{Role, Roles};
use crate::aim::route::Route;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::properties::Capability;
use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes};
use crate::schedule::Step;

/// The error for a target that is invalid for the cluster's roles.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadTarget(pub(crate) String);

/// The role from whose nodes a fault's targets are chosen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Scope {
    pub(crate) role: String,
    /// The nodes that a partition isolates from all others. This overrides the partition's shape.
    pub(crate) isolated: Option<Who>,
}

/// The nodes or links that a fault targets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// A role and an optional node selector. Without a selector, the fault chooses the nodes.
    Role(String, Option<Who>),
    Links(BTreeSet<Link>),
}

impl Target {
    pub(crate) fn parse(text: &str, kind: Kind, roles: &Roles) -> Result<Target, BadTarget> {
        if names_links(text) {
            if !kind.needs(Capability::Links) {
                return Err(BadTarget(format!("`{kind}` targets nodes, not the links `{text}`")));
            }
            return roles.links_named(text).map(Target::Links);
        }

        let (role, who) = nodes_of_role(text, kind, roles)?;
        let name = &role.name;
        if !role.allows(kind) {
            return Err(BadTarget(format!("the role `{name}` does not allow the fault `{kind}`")));
        }
        if kind == Kind::Packets && matches!(who, Some(Who::Minority | Who::Majority)) {
            return Err(BadTarget(format!("`packets` can target {name}.leader, {name}.one or {name}.all")));
        }
        if kind == Kind::Partition && name == Roles::ALL && who == Some(Who::All) {
            let why = format!("`partition` cannot cut off all nodes; choose some, such as {name}.minority");
            return Err(BadTarget(why));
        }
        Ok(Target::Role(role.name.clone(), who))
    }

    /// Aims a step at this target.
    pub(crate) fn apply(&self, step: &mut Step) {
        let (role, who) = match self {
            Target::Role(role, who) => (role.clone(), who.clone()),
            Target::Links(links) => {
                aim_at_links(&mut step.aim, links.clone());
                step.scope = None;
                return;
            }
        };
        let mut isolated = None;
        match (&mut step.aim, who) {
            (Aim::Partition { shape, .. }, Some(Who::Leader)) => {
                *shape = Shape::IsolateLeader;
            }
            (Aim::Partition { shape, .. }, Some(who)) => {
                *shape = Shape::One;
                isolated = Some(who);
            }
            (Aim::Packets { route, .. }, Some(who)) => {
                *route = match who {
                    Who::Leader => Route::Leader,
                    Who::One => Route::OneNode,
                    _ => Route::All,
                };
            }
            (Aim::NodeFault { who, .. } | Aim::Membership { who }, Some(chosen)) => *who = chosen,
            _ => {}
        }
        step.scope = Some(Scope { role, isolated });
    }
}

/// True for a target such as `app->db`.
pub(crate) fn names_links(text: &str) -> bool {
    text.contains("->") || text.contains('→')
}

fn aim_at_links(aim: &mut Aim, links: BTreeSet<Link>) {
    match *aim {
        Aim::Partition { sever, .. } => {
            *aim = Aim::Exactly(Fault::Partition { grudge: Grudge::Links(links), sever });
        }
        Aim::Packets { conditions, .. } => *aim = Aim::Exactly(Fault::Packets { links, conditions }),
        _ => {}
    }
}

/// Parses a target such as `db` or `db.leader`.
pub(super) fn nodes_of_role<'a>(
    text: &str,
    kind: Kind,
    roles: &'a Roles,
) -> Result<(Cow<'a, Role>, Option<Who>), BadTarget> {
    let (name, who) = text.split_once('.').map_or((text, None), |(name, who)| (name, Some(who)));
    let role = roles.get_or_all(name, kind).ok_or_else(|| roles.unknown(name))?;
    let who = who.map(|who| who_named(who, &role)).transpose()?;
    Ok((role, who))
}

fn who_named(name: &str, role: &Role) -> Result<Who, BadTarget> {
    let Some(who) = Who::ROLES.into_iter().find(|who| who.to_string() == name) else {
        let known = Who::ROLES.iter().map(|who| format!("{}.{who}", role.name)).join(", ");
        return Err(BadTarget(format!("unknown nodes `{}.{name}`; known: {known}", role.name)));
    };
    if who == Who::Leader && !role.has_leader && role.name == Roles::ALL {
        return Err(BadTarget(format!("`{}` has no leader; name one role", role.name)));
    }
    if who == Who::Leader && !role.has_leader {
        let role = &role.name;
        return Err(BadTarget(format!(
            "the leader of `{role}` is unknown: add the key `leader` to that role"
        )));
    }
    Ok(who)
}

impl Roles {
    pub(crate) fn unknown(&self, name: &str) -> BadTarget {
        match self.as_slice() {
            [only] if only.name == Roles::ONLY => {
                BadTarget(format!("unknown role `{name}`; all nodes of this system have the role `node`"))
            }
            all => {
                BadTarget(format!("unknown role `{name}`; known: {}", all.iter().map(Role::name).join(", ")))
            }
        }
    }

    /// True if `name` is a role's name or `all-roles`.
    pub(crate) fn is_role(&self, name: &str) -> bool {
        name == Roles::ALL || self.get(name).is_some()
    }

    /// Looks up a name such as `db.2`, the second node of `db`. Returns `None` if the name has another form.
    pub(crate) fn indexed_node(&self, name: &str) -> Option<Result<NodeId, BadTarget>> {
        let (role, index) = name.split_once('.')?;
        let index: usize = index.parse().ok()?;
        let Some(Role { nodes, .. }) = self.get(role) else { return Some(Err(self.unknown(role))) };
        let node = index.checked_sub(1).and_then(|index| nodes.iter().nth(index));
        let missing = || BadTarget(format!("there is no {name}; the last node is {role}.{}", nodes.len()));
        Some(node.copied().ok_or_else(missing))
    }

    /// Resolves a role name, a node name or `clients` to a set of nodes.
    pub(crate) fn nodes_named(&self, name: &str) -> Result<Nodes, BadTarget> {
        if let Some(role) = self.get(name) {
            return Ok(role.nodes.clone());
        }
        if let Some(node) = self.indexed_node(name) {
            return Ok([node?].into());
        }
        match name.parse::<NodeId>() {
            Ok(node) if node == NodeId::CLIENTS || self.nodes().contains(&node) => Ok([node].into()),
            Ok(node) => {
                Err(BadTarget(format!("there is no {node}; the nodes are {}", self.nodes().iter().join(" "))))
            }
            Err(malformed) if self.all.len() == 1 => Err(BadTarget(malformed.to_string())),
            Err(_) => Err(self.unknown(name)),
        }
    }

    /// Resolves `n1->n2` or `app->db` to a set of links.
    pub(crate) fn links_named(&self, text: &str) -> Result<BTreeSet<Link>, BadTarget> {
        let malformed = || BadTarget(format!("`{text}` is not a link such as \"n1→n2\""));
        let (from, to) = text.split_once('→').or_else(|| text.split_once("->")).ok_or_else(malformed)?;
        let senders = self.nodes_named(from.trim())?;
        let receivers = self.nodes_named(to.trim())?;
        let pairs = iproduct!(&senders, &receivers);
        let links: BTreeSet<Link> =
            pairs.filter(|(from, to)| from != to).map(|(from, to)| Link::new(*from, *to)).collect();
        if links.is_empty() { Err(malformed()) } else { Ok(links) }
    }
}
