//! The actions that a [`Nemesis`](crate::Nemesis) returns, and types that cover both built-in and
//! user-defined faults.

use std::collections::BTreeSet;
use std::fmt;

use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::spec::{KindSpec, MAINTENANCE, Outage};
use crate::fault::{Claim, Fault};
use crate::ids::{NodeId, Nodes, Time, list};

/// The next action for the caller to take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Turn {
    /// Inject this fault.
    Inject(AnyFault),
    /// Heal this fault, which was injected before.
    Heal(AnyFault),
    /// Report that this fault was skipped. The string explains why.
    Skip(AnyAim, String),
    /// Wait until this time.
    Wait(Time),
    /// The schedule has finished.
    Done,
}

/// A built-in or user-defined fault, resolved to specific nodes or links.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnyFault(pub(crate) Resolved);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Resolved {
    BuiltIn(Fault),
    Named { name: Name, nodes: Nodes },
}

/// Identifies a kind of fault that has no variant in [`Fault`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Name {
    /// A kind from the `KindSpec` table. A maintenance fault also has a command name, once one is chosen.
    Table(&'static KindSpec, Option<String>),
    /// A fault that loses or delays one request or response. The number is its `RequestHit::id`, because a
    /// node can have several of these faults at the same time.
    Hit(&'static KindSpec, u64),
    User(String),
}

impl Name {
    pub(crate) fn is_maintenance(&self) -> bool {
        matches!(self, Name::Table(spec, _) if spec.name == MAINTENANCE)
    }

    fn command(&self) -> Option<&str> {
        if let Name::Table(_, command) = self { command.as_deref() } else { None }
    }

    fn as_str(&self) -> &str {
        match self {
            Name::Table(spec, _) | Name::Hit(spec, _) => spec.name,
            Name::User(name) => name,
        }
    }
}

/// A resource that only one fault at a time may affect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum AnyClaim {
    BuiltIn(Claim),
    /// A node with a user-defined or `maintenance` fault. The user's commands could change anything, so a
    /// node can have only one such fault at a time.
    Own(NodeId),
}

impl AnyFault {
    /// Returns the [`Fault`], or `None` for a kind that has no variant in it, such as `maintenance` or a
    /// user-defined fault. The caller injects those by [name](AnyFault::name).
    pub fn built_in(&self) -> Option<&Fault> {
        match &self.0 {
            Resolved::BuiltIn(fault) => Some(fault),
            Resolved::Named { .. } => None,
        }
    }

    /// The fault's name in `--nemesis`.
    pub fn name(&self) -> &str {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.kind().name(),
            Resolved::Named { name, .. } => name.as_str(),
        }
    }

    /// Returns the static properties of the fault's kind, or `None` for a user-defined fault.
    pub(crate) fn spec(&self) -> Option<&'static KindSpec> {
        match &self.0 {
            Resolved::BuiltIn(fault) => Some(fault.kind().spec()),
            Resolved::Named { name: Name::Table(spec, _) | Name::Hit(spec, _), .. } => Some(*spec),
            Resolved::Named { .. } => None,
        }
    }

    /// Returns the name of the command that a `maintenance` fault runs.
    pub fn command(&self) -> Option<&str> {
        if let Resolved::Named { name, .. } = &self.0 { name.command() } else { None }
    }

    /// The nodes that the fault affects.
    pub fn nodes(&self) -> Nodes {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.nodes(),
            Resolved::Named { nodes, .. } => nodes.clone(),
        }
    }

    pub(crate) fn claims(&self) -> BTreeSet<AnyClaim> {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.claims().into_iter().map(AnyClaim::BuiltIn).collect(),
            Resolved::Named { name: Name::Table(spec, _), nodes } if spec.outage != Outage::None => {
                nodes.iter().map(|node| AnyClaim::BuiltIn(Claim::Life(*node))).collect()
            }
            Resolved::Named { name: Name::Hit(..), .. } => BTreeSet::new(),
            Resolved::Named { nodes, .. } => nodes.iter().copied().map(AnyClaim::Own).collect(),
        }
    }
}

impl From<Fault> for AnyFault {
    fn from(fault: Fault) -> AnyFault {
        AnyFault(Resolved::BuiltIn(fault))
    }
}

impl fmt::Display for AnyFault {
    /// Formats the fault as in `kill n1` or `isolate n1 n2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.fmt(f),
            Resolved::Named { name, nodes } => write!(f, "{} {}", name.as_str(), list(nodes)),
        }
    }
}

/// A built-in or user-defined fault with a target such as "the leader", before that target is resolved to
/// specific nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnyAim(pub(crate) Aimed);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Aimed {
    BuiltIn(Aim),
    Named { name: Name, who: Who },
}

impl AnyAim {
    pub(crate) fn named(name: &str, who: Who) -> AnyAim {
        let name = KindSpec::find_table_only(name)
            .map_or_else(|| Name::User(name.to_owned()), |spec| Name::Table(spec, None));
        AnyAim(Aimed::Named { name, who })
    }

    /// Returns an aim that always resolves to this fault.
    pub(crate) fn exactly(fault: AnyFault) -> AnyAim {
        AnyAim(match fault.0 {
            Resolved::BuiltIn(fault) => Aimed::BuiltIn(Aim::Exactly(fault)),
            Resolved::Named { name, nodes } => Aimed::Named { name, who: Who::These(nodes) },
        })
    }

    /// Returns the concrete fault if the target is a fixed set of nodes or links, rather than a selector such
    /// as `leader`.
    pub(crate) fn exact_fault(&self) -> Option<AnyFault> {
        match &self.0 {
            Aimed::BuiltIn(Aim::Exactly(fault)) => Some(fault.clone().into()),
            Aimed::Named { name, who: Who::These(nodes) } => {
                Some(AnyFault(Resolved::Named { name: name.clone(), nodes: nodes.clone() }))
            }
            _ => None,
        }
    }

    /// Returns the [`Aim`], or `None` for a kind that it can't represent, such as `maintenance` or a
    /// user-defined fault.
    pub fn built_in(&self) -> Option<&Aim> {
        match &self.0 {
            Aimed::BuiltIn(aim) => Some(aim),
            Aimed::Named { .. } => None,
        }
    }

    /// Returns the fault's [`Kind`], or `None` if it has none, like `maintenance` and user-defined faults.
    pub fn kind(&self) -> Option<Kind> {
        self.built_in().map(Aim::kind)
    }

    /// The fault's name in `--nemesis`.
    pub fn name(&self) -> &str {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.kind().name(),
            Aimed::Named { name, .. } => name.as_str(),
        }
    }

    /// Returns the static properties of the fault's kind, or `None` for a user-defined fault.
    pub fn spec(&self) -> Option<&'static KindSpec> {
        match &self.0 {
            Aimed::BuiltIn(aim) => Some(aim.kind().spec()),
            Aimed::Named { name: Name::Table(spec, _), .. } => Some(*spec),
            Aimed::Named { .. } => None,
        }
    }

    /// Returns the node selector of a fault that is identified by name, such as a user-defined fault. Returns
    /// `None` if the fault has an [`Aim`].
    pub fn who(&self) -> Option<&Who> {
        if let Aimed::Named { who, .. } = &self.0 { Some(who) } else { None }
    }

    /// Returns the name of the command that a `maintenance` step runs, or `None` if the step doesn't specify
    /// one.
    pub fn command(&self) -> Option<&str> {
        if let Aimed::Named { name, .. } = &self.0 { name.command() } else { None }
    }

    pub(crate) fn with_command(mut self, chosen: Option<&str>) -> AnyAim {
        if let Aimed::Named { name: Name::Table(_, command), .. } = &mut self.0 {
            *command = chosen.map(str::to_owned);
        }
        self
    }

    pub(crate) fn is_maintenance(&self) -> bool {
        matches!(&self.0, Aimed::Named { name, .. } if name.is_maintenance())
    }

    pub(crate) fn follows_leader(&self) -> bool {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.follows_leader(),
            Aimed::Named { who, .. } => *who == Who::Leader,
        }
    }
}

impl From<Aim> for AnyAim {
    fn from(aim: Aim) -> AnyAim {
        AnyAim(Aimed::BuiltIn(aim))
    }
}

impl fmt::Display for AnyAim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.fmt(f),
            Aimed::Named { name, .. } => f.write_str(name.as_str()),
        }
    }
}
