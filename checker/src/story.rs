//! The timeline of one entity, such as an order, that violates a user-defined invariant: the operations and
//! log lines that mention its ID, and the faults around them.

use history::text::table;
use serde::{Deserialize, Serialize};

/// The timeline of one entity, such as an order, that violates an invariant. All strings are plain text, and
/// may come from the system under test.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Story {
    /// The argument or result field that holds the ID, such as `order_id`.
    pub name: String,
    /// The entity's ID, such as the value of `order_id`.
    pub value: String,
    /// The number of violating IDs whose events were traced, including this ID.
    pub id_count: usize,
    /// The faults whose timing best matches the events of the violating IDs, best first. Each is an index
    /// into the run's faults.
    pub fault_ids: Vec<usize>,
    /// The events in chronological order.
    pub events: Vec<StoryEvent>,
    /// Notes for the user about events that the timeline doesn't include.
    pub notes: Vec<String>,
}

/// A request, a response, a log line, or the beginning or end of a fault.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoryEvent {
    /// The time on the history's clock, in milliseconds.
    pub at_ms: u64,
    /// The origin of the event: a client's name, a node's name with its role, or `fault`.
    pub source: String,
    /// A one-line description of the event.
    pub text: String,
    /// For a request or a response, the history index of the invocation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub op: Option<u64>,
    /// For a fault, its index into the faults of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault_id: Option<usize>,
}

impl Story {
    /// Returns a heading, a line for each event, and the notes.
    pub fn lines(&self) -> Vec<String> {
        let row =
            |event: &StoryEvent| [format!("{:>9}", event.time()), event.source.clone(), event.text.clone()];
        let mut lines = vec![format!("{}:", self.heading())];
        lines.extend(table(self.events.iter().map(row), &[0]));
        lines.extend(self.notes.iter().cloned());
        lines
    }

    pub(crate) fn heading(&self) -> String {
        let Story { name, value, id_count, .. } = self;
        let among =
            if *id_count > 1 { format!(", one of {id_count} IDs that were followed") } else { String::new() };
        format!("What happened to {name} {value}{among}")
    }
}

impl StoryEvent {
    pub(crate) fn time(&self) -> String {
        format!("{}.{:03} s", self.at_ms / 1000, self.at_ms % 1000)
    }
}
