//! The messages of a run and the nodes' own output, in one order.
//!
//! Every message is counted. The texts have a budget, so that a storm cannot exhaust the memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::NodeId;
use serde::Serialize;

use crate::json;

/// How much of a body or of a line of output is kept, in bytes.
const MAX_TEXT: usize = 4096;
/// The memory for all messages, in bytes. Later ones are left out.
const MESSAGE_BUDGET: usize = 256 << 20;
/// The same for lines of logs. It is separate, so that a flood of lines cannot displace the messages.
const LOG_BUDGET: usize = 64 << 20;

/// What went through the network, and what the nodes logged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Journal {
    /// In the order in which they were written.
    pub entries: Vec<Entry>,
    /// How many entries did not fit any more.
    pub left_out: u64,
    /// The messages with a client at either end.
    pub clients: Traffic,
    /// All others, also those of services.
    pub servers: Traffic,
    /// How many messages a fault has dropped, delayed or duplicated.
    pub disturbed: u64,
    /// How many messages the servers sent in the second half of their time to settle.
    pub(crate) unsettled: u64,
    /// The first message to a client that had been closed: its sender, the client's number, and the time.
    pub(crate) to_closed_client: Option<(Arc<str>, usize, u64)>,
    /// How many messages there were of each type.
    types: BTreeMap<Arc<str>, u64>,
    message_bytes: usize,
    log_bytes: usize,
}

/// Counts of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Traffic {
    /// How many were sent.
    pub sent: u64,
    /// How many were delivered.
    pub received: u64,
}

/// An entry of the journal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Entry {
    /// A message.
    Message(Sent),
    /// A line on the standard error of a node.
    Log(LogLine),
}

/// A message, and what became of it. A duplicate is a message of its own, with the same `id`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Sent {
    /// When it was sent.
    pub time: u64,
    /// Its number.
    pub id: u64,
    /// Its real sender. That differs from `src` if a node forwards a request under the name of the client.
    pub from: Arc<str>,
    /// The sender that it names.
    pub src: Arc<str>,
    /// Its receiver.
    pub dest: Arc<str>,
    /// The `type` in its body.
    #[serde(rename = "type")]
    pub kind: Arc<str>,
    /// Its body as JSON, or the start of a long one.
    pub body: String,
    /// What became of it.
    pub fate: Fate,
    /// When it reached its receiver, or would have.
    pub arrived: Option<u64>,
    /// For a client's request and its reply: the index of the line of the history that invokes the op.
    pub op: Option<u64>,
}

/// What became of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Fate {
    /// The run ended before it arrived.
    InFlight,
    /// It was delivered.
    Delivered,
    /// It was delivered, as the second copy.
    Duplicate,
    /// A partition dropped it.
    Cut,
    /// The fault `loss` dropped it.
    Lost,
    /// Its receiver was down.
    Down,
}

/// A line that a node wrote to its standard error.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct LogLine {
    /// When it was read.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// The line, or the start of a long one.
    pub text: String,
}

impl Entry {
    /// When it was written.
    pub fn time(&self) -> u64 {
        match self {
            Entry::Message(sent) => sent.time,
            Entry::Log(line) => line.time,
        }
    }
}

impl Journal {
    /// The entries that are messages.
    pub fn messages(&self) -> impl Iterator<Item = &Sent> {
        self.entries.iter().filter_map(|entry| match entry {
            Entry::Message(sent) => Some(sent),
            Entry::Log(_) => None,
        })
    }

    /// The most frequent type of message, and its count.
    pub(crate) fn most_frequent(&self) -> Option<(&str, u64)> {
        self.types.iter().map(|(kind, count)| (&**kind, *count)).max_by_key(|(_, count)| *count)
    }

    /// Counts a message by its type.
    pub(crate) fn count_type(&mut self, kind: &Arc<str>) {
        *self.types.entry(Arc::clone(kind)).or_default() += 1;
    }

    /// Adds an entry that is made from the start of this text. Returns its position, if it fits.
    pub(crate) fn add(&mut self, text: &str, entry: impl FnOnce(String) -> Entry) -> Option<usize> {
        let text = json::start_of(text, MAX_TEXT);
        let size = size_of::<Entry>() + text.len();
        let entry = entry(text);
        let (used, budget) = match entry {
            Entry::Message(_) => (&mut self.message_bytes, MESSAGE_BUDGET),
            Entry::Log(_) => (&mut self.log_bytes, LOG_BUDGET),
        };
        if *used >= budget {
            self.left_out += 1;
            return None;
        }
        *used += size;
        self.entries.push(entry);
        Some(self.entries.len() - 1)
    }

    pub(crate) fn message_mut(&mut self, position: Option<usize>) -> Option<&mut Sent> {
        match &mut self.entries[position?] {
            Entry::Message(sent) => Some(sent),
            Entry::Log(_) => None,
        }
    }
}
