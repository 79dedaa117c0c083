//! A single ordered record of a run's messages and the nodes' log lines.
//!
//! Every message is counted, but the stored entries have a memory budget, so that a message storm can't
//! exhaust memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::NodeId;
use serde::Serialize;

use crate::driver::json;

/// The maximum number of bytes to store of a message body or log line.
const MAX_TEXT: usize = 4096;
/// The memory budget for messages, in bytes. Once it is used up, further messages aren't stored.
const MESSAGE_BUDGET: usize = 256 << 20;
/// The memory budget for log lines. It is separate, so that heavy logging can't crowd out the messages.
const LOG_BUDGET: usize = 64 << 20;

/// The messages and log lines of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Journal {
    /// The entries, in chronological order.
    pub(crate) entries: Vec<Entry>,
    /// The number of entries omitted because a memory budget was used up.
    pub(crate) left_out: u64,
    /// The messages with a client at either end.
    pub(crate) clients: Traffic,
    /// All other messages, including messages to and from services.
    pub(crate) servers: Traffic,
    /// How many messages a fault has dropped, delayed or duplicated.
    pub(crate) disturbed: u64,
    /// The number of messages sent in the second half of the wait before the final reads, when the nodes
    /// should be idle.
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
pub(crate) struct Traffic {
    /// The number of messages sent.
    pub(crate) sent: u64,
    /// The number of messages delivered.
    pub(crate) received: u64,
}

/// An entry of the journal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Entry {
    /// A message.
    Message(Sent),
    /// A line on the standard error of a node.
    Log(LogLine),
}

/// A message and its delivery status. A duplicate gets its own entry with the same `id`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Sent {
    /// When it was sent.
    pub(crate) time: u64,
    /// The message's sequence number in the run.
    pub(crate) id: u64,
    /// The actual sender. It differs from `src` if a node forwards a request under the client's name.
    pub(crate) from: Arc<str>,
    /// The sender according to the message's `src` field.
    pub(crate) src: Arc<str>,
    /// Its receiver.
    pub(crate) dest: Arc<str>,
    /// The `type` in its body.
    #[serde(rename = "type")]
    pub(crate) kind: Arc<str>,
    /// The JSON body, truncated if it is long.
    pub(crate) body: String,
    /// The delivery status.
    pub(crate) fate: Fate,
    /// When it reached its receiver, or would have.
    pub(crate) arrived: Option<u64>,
    /// For a client request or its reply, the history index of the op's invocation.
    pub(crate) op: Option<u64>,
}

/// The delivery status of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fate {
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
    /// The receiver was down, or the message came from a client and the receiver was still initializing.
    Down,
}

/// A line that a node wrote to its standard error.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct LogLine {
    /// The time at which the harness read the line.
    pub(crate) time: u64,
    /// The node that wrote the line.
    pub(crate) node: NodeId,
    /// The line, truncated if it is long.
    pub(crate) text: String,
}

impl Entry {
    /// Returns the time at which the message was sent, or the log line was read.
    pub(crate) fn time(&self) -> u64 {
        match self {
            Entry::Message(sent) => sent.time,
            Entry::Log(line) => line.time,
        }
    }
}

impl Journal {
    /// The entries that are messages.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &Sent> {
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

    /// Truncates `text`, builds an entry from it, and stores the entry. Returns its index, or `None` if the
    /// budget is used up.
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
