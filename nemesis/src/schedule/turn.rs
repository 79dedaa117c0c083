//! Faults and aims of any sort: built in, or defined by a user. And what a [`Nemesis`](crate::Nemesis) asks for.

use std::collections::BTreeSet;
use std::fmt;

use crate::aim::{Aim, Who};
use crate::fault::kind::Kind;
use crate::fault::{Claim, Fault};
use crate::ids::{NodeId, Nodes, Time, list};

/// What to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Turn {
    /// Inject this fault.
    Inject(AnyFault),
    /// Heal this fault, which was injected before.
    Heal(AnyFault),
    /// Report that this was skipped, with the reason in a sentence.
    Skip(AnyAim, String),
    /// Nothing until this moment.
    Wait(Time),
    /// Nothing any more.
    Done,
}

/// A built-in fault, or one that a user defines, on named nodes or links.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnyFault(pub(crate) Resolved);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Resolved {
    BuiltIn(Fault),
    Own { name: String, nodes: Nodes },
}

/// Something that only one fault at a time may work on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum AnyClaim {
    BuiltIn(Claim),
    /// What the commands of a user change is not known, so a node has one such fault at a time.
    Own(NodeId),
}

impl AnyFault {
    /// None for a fault of the user, which the caller carries out by its [name](AnyFault::name).
    pub fn built_in(&self) -> Option<&Fault> {
        match &self.0 {
            Resolved::BuiltIn(fault) => Some(fault),
            Resolved::Own { .. } => None,
        }
    }

    /// Its name in `--nemesis`.
    pub fn name(&self) -> &str {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.kind().name(),
            Resolved::Own { name, .. } => name,
        }
    }

    /// The nodes that it acts on.
    pub fn nodes(&self) -> Nodes {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.nodes(),
            Resolved::Own { nodes, .. } => nodes.clone(),
        }
    }

    pub(crate) fn claims(&self) -> BTreeSet<AnyClaim> {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.claims().into_iter().map(AnyClaim::BuiltIn).collect(),
            Resolved::Own { nodes, .. } => nodes.iter().copied().map(AnyClaim::Own).collect(),
        }
    }
}

impl From<Fault> for AnyFault {
    fn from(fault: Fault) -> AnyFault {
        AnyFault(Resolved::BuiltIn(fault))
    }
}

impl fmt::Display for AnyFault {
    /// Such as `kill n1` or `isolate n1 n2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Resolved::BuiltIn(fault) => fault.fmt(f),
            Resolved::Own { name, nodes } => write!(f, "{name} {}", list(nodes)),
        }
    }
}

/// The fault of a step, before its nodes are chosen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnyAim(pub(crate) Aimed);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Aimed {
    BuiltIn(Aim),
    Own { name: String, who: Who },
}

impl AnyAim {
    pub(crate) fn own(name: &str, who: Who) -> AnyAim {
        AnyAim(Aimed::Own { name: name.to_owned(), who })
    }

    /// The aim that means this fault, whatever the state of the cluster.
    pub(crate) fn exactly(fault: AnyFault) -> AnyAim {
        AnyAim(match fault.0 {
            Resolved::BuiltIn(fault) => Aimed::BuiltIn(Aim::Exactly(fault)),
            Resolved::Own { name, nodes } => Aimed::Own { name, who: Who::These(nodes) },
        })
    }

    /// Its fault, if that does not depend on the state of the cluster.
    pub(crate) fn exact_fault(&self) -> Option<AnyFault> {
        match &self.0 {
            Aimed::BuiltIn(Aim::Exactly(fault)) => Some(fault.clone().into()),
            Aimed::Own { name, who: Who::These(nodes) } => {
                Some(AnyFault(Resolved::Own { name: name.clone(), nodes: nodes.clone() }))
            }
            _ => None,
        }
    }

    /// None for a fault of the user.
    pub fn built_in(&self) -> Option<&Aim> {
        match &self.0 {
            Aimed::BuiltIn(aim) => Some(aim),
            Aimed::Own { .. } => None,
        }
    }

    /// None for a fault of the user.
    pub fn kind(&self) -> Option<Kind> {
        self.built_in().map(Aim::kind)
    }

    /// Its name in `--nemesis`.
    pub fn name(&self) -> &str {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.kind().name(),
            Aimed::Own { name, .. } => name,
        }
    }

    pub(crate) fn follows_leader(&self) -> bool {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.follows_leader(),
            Aimed::Own { who, .. } => *who == Who::Leader,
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
            Aimed::Own { name, .. } => f.write_str(name),
        }
    }
}
