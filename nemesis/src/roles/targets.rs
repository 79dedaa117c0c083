//! Names of roles in flags and schedules: `db`, `db.leader`, `etcd.majority`, and the links `app->db`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::{Itertools as _, iproduct};

use super::{OwnFault, Role, Roles};
use crate::aim::route::Route;
use crate::aim::shape::Shape;
use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Fault, Grudge};
use crate::ids::{Link, NodeId, Nodes};
use crate::released::{STAND_IN, stand_in_at};
use crate::schedule::Step;
use crate::schedule::moment::Moment;

/// A name that does not fit the roles of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadTarget(String);

/// The role in which an aim is resolved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Scope {
    pub(crate) role: String,
    /// For a partition: the nodes to cut off from all others, whatever its shape says.
    pub(crate) isolated: Option<Who>,
    /// The name of the user's fault that the aim stands for.
    pub(crate) own: Option<String>,
}

/// What a fault is aimed at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    /// Some nodes of a role. If the name does not say which, the fault chooses.
    Role(String, Option<Who>),
    Links(BTreeSet<Link>),
    Own(OwnFault),
}

impl Target {
    pub(crate) fn parse(text: &str, kind: Kind, roles: &Roles) -> Result<Target, BadTarget> {
        let is_of_links = matches!(kind, Kind::Partition | Kind::Packets);
        if text.contains("->") || text.contains('→') {
            if !is_of_links {
                return Err(BadTarget(format!("`{kind}` acts on nodes, not on the links `{text}`")));
            }
            return roles.links_named(text).map(Target::Links);
        }

        let (role, who) = nodes_of_role(text, roles)?;
        let name = &role.name;
        if !role.allows(kind) {
            return Err(BadTarget(format!("the role `{name}` does not allow the fault `{kind}`")));
        }
        if kind == Kind::Packets && matches!(who, Some(Who::Minority | Who::Majority)) {
            return Err(BadTarget(format!(
                "`packets` can be aimed at {name}.leader, {name}.one or {name}.all"
            )));
        }
        Ok(Target::Role(role.name.clone(), who))
    }

    /// The same fault at this target.
    pub(crate) fn apply(&self, aim: Aim) -> (Aim, Option<Scope>) {
        let (role, who) = match self {
            Target::Role(role, who) => (role.clone(), who.clone()),
            Target::Links(links) => return (on_links(aim, links.clone()), None),
            Target::Own(OwnFault { name, role, who }) => {
                let aim = stand_in_at(who);
                return (aim, Some(Scope { role: role.clone(), isolated: None, own: Some(name.clone()) }));
            }
        };
        let mut isolated = None;
        let aim = match (aim, who) {
            (Aim::Partition { sever, .. }, Some(Who::Leader)) => {
                Aim::Partition { shape: Shape::IsolateLeader, sever }
            }
            (Aim::Partition { sever, .. }, Some(who)) => {
                isolated = Some(who);
                Aim::Partition { shape: Shape::One, sever }
            }
            (Aim::Packets { weather, .. }, Some(Who::Leader)) => {
                Aim::Packets { route: Route::Leader, weather }
            }
            (Aim::Packets { weather, .. }, Some(Who::One)) => Aim::Packets { route: Route::OneNode, weather },
            (Aim::Packets { weather, .. }, Some(_)) => Aim::Packets { route: Route::All, weather },
            (Aim::Harm { harm, .. }, Some(who)) => Aim::Harm { who, harm },
            (Aim::Membership { .. }, Some(who)) => Aim::Membership { who },
            (aim, _) => aim,
        };
        (aim, Some(Scope { role, isolated, own: None }))
    }
}

fn on_links(aim: Aim, links: BTreeSet<Link>) -> Aim {
    match aim {
        Aim::Partition { sever, .. } => {
            Aim::Exactly(Fault::Partition { grudge: Grudge::Links(links), sever })
        }
        Aim::Packets { weather, .. } => Aim::Exactly(Fault::Packets { links, weather }),
        other => other,
    }
}

/// Parses `db` or `db.leader`.
pub(super) fn nodes_of_role<'a>(text: &str, roles: &'a Roles) -> Result<(&'a Role, Option<Who>), BadTarget> {
    let (name, who) = text.split_once('.').map_or((text, None), |(name, who)| (name, Some(who)));
    let role = roles.named(name)?;
    Ok((role, who.map(|who| who_named(who, role)).transpose()?))
}

fn who_named(name: &str, role: &Role) -> Result<Who, BadTarget> {
    let Some(who) = Who::ROLES.into_iter().find(|who| who.to_string() == name) else {
        let known = Who::ROLES.iter().map(|who| format!("{}.{who}", role.name)).join(", ");
        return Err(BadTarget(format!("unknown nodes `{}.{name}`; known: {known}", role.name)));
    };
    if who == Who::Leader && !role.has_leader {
        let role = &role.name;
        return Err(BadTarget(format!(
            "the leader of `{role}` is not known: give that role the key `leader`"
        )));
    }
    Ok(who)
}

impl Roles {
    fn named(&self, name: &str) -> Result<&Role, BadTarget> {
        self.get(name).ok_or_else(|| match self.as_slice() {
            [only] if only.name == Roles::ONLY => {
                BadTarget(format!("unknown role `{name}`; all nodes of this system have the role `node`"))
            }
            all => {
                BadTarget(format!("unknown role `{name}`; known: {}", all.iter().map(Role::name).join(", ")))
            }
        })
    }

    /// The nodes that a name stands for: those of a role, one node, or the clients.
    pub(crate) fn nodes_named(&self, name: &str) -> Result<Nodes, BadTarget> {
        if let Some(role) = self.get(name) {
            return Ok(role.nodes.clone());
        }
        match name.parse::<NodeId>() {
            Ok(node) if node == NodeId::CLIENTS || self.nodes().contains(&node) => Ok([node].into()),
            Ok(node) => {
                Err(BadTarget(format!("there is no {node}; the nodes are {}", self.nodes().iter().join(" "))))
            }
            Err(malformed) if self.all.len() == 1 => Err(BadTarget(malformed.to_string())),
            Err(_) => self.named(name).map(|role| role.nodes.clone()),
        }
    }

    /// The links that `n1->n2` or `app->db` stands for.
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

/// The roles and the moments that the faults of a run are aimed at. It goes with a [`Schedule`](crate::Schedule), which
/// has neither.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Targets {
    /// For the listed steps of a schedule, by their index.
    pub(crate) of_steps: BTreeMap<usize, Scope>,
    pub(crate) moments: BTreeMap<usize, Moment>,
    /// For random faults. The targets of one kind take turns.
    pub(super) of_kinds: Vec<(Kind, Option<Target>)>,
    /// The list of random faults as it was written, if it names a target.
    text: Option<String>,
}

impl Targets {
    /// Parses a list of faults such as `partition,kill:etcd.majority`. Returns the list without its targets and
    /// without the faults of the user, too.
    pub fn parse(text: &str, roles: &Roles) -> Result<(String, Targets), BadTarget> {
        let mut names = Vec::new();
        let mut of_kinds = Vec::new();
        for entry in text.split(',') {
            let (name, target) =
                entry.split_once(':').map_or((entry, None), |(name, target)| (name, Some(target)));
            if let Some(fault) = roles.own_fault(name.trim()) {
                let aimed = target.map(|target| fault.aimed_at(target.trim(), roles)).transpose()?;
                of_kinds.push((STAND_IN, Some(Target::Own(aimed.unwrap_or_else(|| fault.clone())))));
                continue;
            }
            names.push(name);
            match (name.trim().parse::<Kind>(), target) {
                (Ok(kind), _) => {
                    let target =
                        target.map(|target| Target::parse(target.trim(), kind, roles)).transpose()?;
                    of_kinds.push((kind, target));
                }
                (Err(_), Some(_)) if ["all", "none"].contains(&name.trim()) => {
                    return Err(BadTarget(format!("`{entry}`: only a single fault can have a target")));
                }
                // The parser of kinds has the message for an unknown name.
                (Err(_), _) => {}
            }
        }
        if text.trim() == "all" {
            of_kinds.extend(roles.own.iter().map(|fault| (STAND_IN, Some(Target::Own(fault.clone())))));
        }
        if names.is_empty() {
            names.push("none");
        }
        of_kinds.dedup();
        let text = of_kinds.iter().any(|(_, target)| target.is_some()).then(|| text.to_owned());
        let of_kinds = if text.is_some() { of_kinds } else { Vec::new() };
        Ok((names.join(","), Targets { of_kinds, text, ..Targets::default() }))
    }

    /// The moments that steps wait for.
    pub fn moments(&self) -> impl Iterator<Item = &Moment> {
        self.moments.values()
    }

    /// Lets the step with this index wait for a moment.
    pub fn set_moment(&mut self, step: usize, moment: Moment) {
        self.moments.insert(step, moment);
    }

    /// How often each kind of fault must come until all of its targets had their turn.
    pub fn rounds(&self) -> u32 {
        let most = self.of_kinds.iter().counts_by(|(kind, _)| *kind).into_values().max().unwrap_or(1);
        u32::try_from(most).unwrap_or(u32::MAX)
    }

    /// Whether a random fault is aimed at a link of the [clients](NodeId::CLIENTS).
    pub fn names_clients(&self) -> bool {
        let has_clients = |links: &BTreeSet<Link>| links.iter().any(|link| link.has_clients());
        self.of_kinds
            .iter()
            .any(|(_, target)| matches!(target, Some(Target::Links(links)) if has_clients(links)))
    }

    /// The links that random faults of this kind are aimed at. None if any of them is aimed at something else.
    pub fn links(&self, kind: Kind) -> Option<BTreeSet<Link>> {
        let mut all = BTreeSet::new();
        for (_, target) in self.of_kinds.iter().filter(|(other, _)| *other == kind) {
            let Some(Target::Links(links)) = target else { return None };
            all.extend(links);
        }
        (!all.is_empty()).then_some(all)
    }

    /// Aims each step at its target.
    pub(crate) fn apply(&self, steps: Vec<Step>) -> Vec<(Step, Option<Scope>)> {
        let mut turns: BTreeMap<Kind, usize> = BTreeMap::new();
        let mut aimed = Vec::new();
        for (index, step) in steps.into_iter().enumerate() {
            let kind = step.aim.kind();
            let turn = turns.entry(kind).or_default();
            let targets = self.of_kinds.iter().filter(|(other, _)| *other == kind);
            let target = targets.cycle().nth(*turn).and_then(|(_, target)| target.as_ref());
            *turn += 1;
            let (aim, scope) = match target {
                Some(target) => target.apply(step.aim),
                None => (step.aim, self.of_steps.get(&index).cloned()),
            };
            aimed.push((Step { aim, ..step }, scope));
        }
        aimed
    }
}

impl fmt::Display for Targets {
    /// What tells two of them apart; empty if no fault names a role or a moment.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_steps =
            self.of_steps.iter().map(|(index, Scope { role, isolated, own })| match (own, isolated) {
                (Some(name), _) => format!("step {}: {name}:{role}", index + 1),
                (None, Some(who)) => format!("step {}: {role}.{who}", index + 1),
                (None, None) => format!("step {}: {role}", index + 1),
            });
        let moments = self.moments.iter().map(|(index, moment)| format!("step {}: {moment}", index + 1));
        write!(f, "{}", self.text.iter().cloned().chain(of_steps).chain(moments).format(", "))
    }
}
