//! What a [`Nemesis`](crate::Nemesis) asks for, in types that are open to the faults of users.

use std::fmt;

use crate::aim::Aim;
use crate::fault::Fault;
use crate::fault::kind::Kind;
use crate::ids::{Nodes, Time, list};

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
    Own { name: String },
}

impl AnyAim {
    /// None for a fault of the user.
    pub fn kind(&self) -> Option<Kind> {
        match &self.0 {
            Aimed::BuiltIn(aim) => Some(aim.kind()),
            Aimed::Own { .. } => None,
        }
    }

    /// Its name in `--nemesis`.
    pub fn name(&self) -> &str {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.kind().name(),
            Aimed::Own { name } => name,
        }
    }
}

impl fmt::Display for AnyAim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Aimed::BuiltIn(aim) => aim.fmt(f),
            Aimed::Own { name } => f.write_str(name),
        }
    }
}
