//! The record of an injected fault: the fault, its timing and its effect. All test engines use it.

use std::collections::BTreeSet;
use std::fmt;

use nemesis::{Effect, Fault, Link, Nodes, Sever, Time};
use serde::{Deserialize, Serialize};

/// A fault that was injected and healed. Its times are on the same clock as the findings' times.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InjectedFault {
    /// The fault. A fault that the nemesis doesn't define, such as Maelstrom's `loss`, is a
    /// [`Fault::Custom`] with that name. So is a stored fault whose parameters can't be read.
    pub fault: Fault,
    /// The nodes or links that the fault hit.
    pub targets: Targets,
    /// The time at which the injection began.
    pub began: Time,
    /// The time at which the injection was complete, for example when a killed process had exited.
    pub effective: Time,
    /// The time at which healing began.
    pub heal_requested: Time,
    /// The time at which healing was complete, and all nodes had been restarted.
    pub heal_effective: Time,
    /// The number of client ops that overlapped with the fault. Only counted if there is an `effect`.
    pub ops: u64,
    /// Whether the fault affected the system. `None` if the engine doesn't track that for individual faults.
    pub effect: Option<Effect>,
    /// The request between two roles that triggered the fault, if any.
    pub request: Option<InterceptedRequest>,
    /// A line that `Display` shows instead of the default. A stored fault keeps the line that it was saved
    /// with.
    pub description: Option<String>,
}

/// The targets of a fault. Both sets are empty if it affects random messages in the whole network.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Targets {
    /// The nodes whose process, clock or disk was hit.
    pub nodes: Nodes,
    /// The directed links that were cut or degraded.
    pub links: BTreeSet<Link>,
}

/// A request at which a fault was injected.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InterceptedRequest {
    /// Identifies the request within its run.
    pub id: u64,
    /// The sender's role.
    pub from: String,
    /// The receiver's role.
    pub to: String,
    /// The request's name, such as `GET /orders` or `COMMIT`.
    pub name: String,
    /// For a lost request or response: whether the connection was reset immediately, or stayed silent.
    pub sever: Option<Sever>,
    /// A description of what happened to the request.
    pub sentence: String,
}

impl InjectedFault {
    /// Creates the record of a fault whose injection and healing took no time, and whose effect is unknown.
    pub fn new(fault: Fault, from: Time, until: Time) -> InjectedFault {
        InjectedFault {
            targets: Targets::from(&fault),
            fault,
            began: from,
            effective: from,
            heal_requested: until,
            heal_effective: until,
            ops: 0,
            effect: None,
            request: None,
            description: None,
        }
    }

    /// Returns the kind of fault as `--nemesis` names it, or the name of a custom fault.
    pub fn name(&self) -> &str {
        self.fault.name()
    }

    /// True if there is evidence that the fault affected the system.
    pub fn took_effect(&self) -> bool {
        self.effect.as_ref().is_some_and(Effect::is_observed)
    }

    /// Returns the evidence of the effect, or the reason why there is none. Empty if the effect is unknown.
    pub fn reason(&self) -> &str {
        self.effect.as_ref().map_or("", Effect::reason)
    }
}

impl fmt::Display for InjectedFault {
    /// Formats the fault like `2.003 s to 7.008 s: kill n1; took effect: n1 (process 81) ended by signal 9`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(description) = &self.description {
            return f.write_str(description);
        }
        let [from, to] =
            [self.began, self.heal_effective].map(|time| time.since(Time::default()).as_secs_f64());
        write!(f, "{from:.3} s to {to:.3} s: {}", self.fault)?;
        match &self.effect {
            Some(Effect::Observed(reason)) => write!(f, "; took effect: {reason}"),
            Some(Effect::NotObserved(reason)) => write!(f, "; no effect: {reason}"),
            None => Ok(()),
        }
    }
}

impl From<&Fault> for Targets {
    fn from(fault: &Fault) -> Targets {
        match fault {
            Fault::Partition { grudge, .. } => Targets { links: grudge.links(), ..Targets::default() },
            Fault::Packets { links, .. } => Targets { links: links.clone(), ..Targets::default() },
            _ => Targets { nodes: fault.nodes(), ..Targets::default() },
        }
    }
}
