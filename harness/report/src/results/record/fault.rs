//! The record of an injected fault: its kind, targets, timing and effect. All test engines use this format.

use std::collections::BTreeSet;

use nemesis::{Fault, Link, Nodes, Time};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// A fault that was injected and healed. Its times are on the same clock as the findings' times.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct RecordedFault {
    /// The kind of fault as `--nemesis` names it, or the name of a custom fault.
    #[serde(rename = "fault")]
    pub kind: String,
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
    /// True if there is evidence that this fault had an effect. `None` if the engine doesn't track that for
    /// individual faults.
    pub took_effect: Option<bool>,
    /// A one-line description for people.
    pub text: String,
    /// Additional JSON keys that are specific to the kind of fault or the engine, such as a clock's `skew`.
    #[serde(flatten)]
    pub details: Map<String, Value>,
}

/// The targets of a fault. Both sets are empty if it affects random messages in the whole network.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Targets {
    /// The nodes whose process, clock or disk was hit.
    pub nodes: Nodes,
    /// The directed links that were cut or degraded.
    pub links: BTreeSet<Link>,
}

impl RecordedFault {
    /// Creates a fault without targets, whose injection and healing took no time.
    pub fn new(kind: &str, from: Time, until: Time, text: String) -> RecordedFault {
        RecordedFault {
            kind: kind.to_owned(),
            began: from,
            effective: from,
            heal_requested: until,
            heal_effective: until,
            text,
            ..RecordedFault::default()
        }
    }

    /// Parses `kind` and `details` as a generic fault. Returns `None` if they describe another fault, such
    /// as a custom one.
    pub fn built_in(&self) -> Option<Fault> {
        let mut fault = json!(self.details);
        fault["fault"] = json!(self.kind);
        Fault::deserialize(fault).ok()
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
