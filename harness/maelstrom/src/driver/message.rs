//! Messages and addresses. Parses a node's output, and explains why a line is not a valid message.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::NodeId;
use serde::de::IgnoredAny;

use crate::driver::json::{self, quoted};
use crate::driver::record::Finding;
use crate::driver::services::Service;

/// The maximum number of bytes of a message's `type` to keep for statistics and reports.
const MAX_TYPE: usize = 40;

/// A sender or a receiver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Address {
    /// A node, identified by its index in the settings.
    Node(usize),
    /// A client, identified by the number in its name.
    Client(usize),
    Service(Service),
}

#[derive(Debug)]
pub(crate) struct Message {
    /// The actual sender, which may differ from `src`.
    pub(crate) from: Address,
    pub(crate) src: Address,
    pub(crate) dest: Address,
    /// Valid, compact JSON.
    pub(crate) body: String,
}

impl Message {
    /// Creates a message whose `src` is its actual sender.
    pub(crate) fn new(from: Address, dest: Address, body: String) -> Message {
        Message { from, src: from, dest, body }
    }

    pub(crate) fn involves_client(&self) -> bool {
        matches!(self.src, Address::Client(_)) || matches!(self.dest, Address::Client(_))
    }

    /// Returns the body's `type`, or `(no type)`. The field is optional between nodes.
    pub(crate) fn kind(&self) -> Arc<str> {
        let kind = json::member(&self.body, "type").and_then(json::string);
        json::start_of(kind.as_deref().unwrap_or("(no type)"), MAX_TYPE).into()
    }
}

/// A two-way map between addresses and their names in messages, such as `n1`, `c3` and `lin-kv`.
pub(crate) struct Directory {
    names: BTreeMap<Address, Arc<str>>,
    addresses: BTreeMap<Arc<str>, Address>,
    nodes: usize,
    clients: usize,
}

impl Directory {
    pub(crate) fn new(nodes: &[NodeId]) -> Directory {
        let mut directory =
            Directory { names: BTreeMap::new(), addresses: BTreeMap::new(), nodes: nodes.len(), clients: 0 };
        for (position, node) in nodes.iter().enumerate() {
            directory.add(Address::Node(position), node.name());
        }
        for service in Service::ALL {
            directory.add(Address::Service(service), service.to_string().into());
        }
        directory
    }

    /// Registers a new client, and returns its number. Names are never removed, so a late reply still has a
    /// valid address.
    pub(crate) fn add_client(&mut self) -> usize {
        let number = self.clients;
        self.clients += 1;
        self.add(Address::Client(number), format!("c{number}").into());
        number
    }

    fn add(&mut self, address: Address, name: Arc<str>) {
        self.names.insert(address, Arc::clone(&name));
        self.addresses.insert(name, address);
    }

    pub(crate) fn name(&self, address: Address) -> &Arc<str> {
        &self.names[&address]
    }

    /// Serializes a message for delivery, without a trailing newline.
    pub(crate) fn line(&self, id: u64, message: &Message) -> String {
        let src = self.name(message.src);
        let dest = self.name(message.dest);
        let body = &message.body;
        format!(r#"{{"id":{id},"src":"{src}","dest":"{dest}","body":{body}}}"#)
    }

    /// Parses a line of a node's standard output into a message. `node` is the sender's index.
    pub(crate) fn parse(&self, node: usize, line: &[u8]) -> Result<Message, Finding> {
        let from = Address::Node(node);
        let line = String::from_utf8_lossy(line);
        let wrong =
            |rule, why: &str| Finding::new(rule, format!("{} wrote {}{why}", self.name(from), quoted(&line)));
        if let Err(error) = serde_json::from_str::<IgnoredAny>(&line) {
            return Err(wrong("not-json", &format!(" to standard output, {}", why_not_json(&line, &error))));
        }

        let compact = json::compact(&line);
        let mut src = None;
        let mut dest = None;
        let mut body = None;
        let malformed = |why: &str| {
            wrong(
                "malformed-message",
                &format!(r#", {why}: a message is {{"src": …, "dest": …, "body": {{…}}}}"#),
            )
        };
        for (name, value) in json::members(&compact) {
            match name {
                "src" => src = Some(value),
                "dest" => dest = Some(value),
                "body" => body = Some(value),
                "id" if value == "null" || value.parse::<i64>().is_ok() => {}
                "id" => return Err(malformed("whose `id` is not an integer")),
                _ => {
                    return Err(malformed(&format!(
                        "which has the field {} outside of its body",
                        quoted(name)
                    )));
                }
            }
        }

        let address = |field: &str, value: Option<&str>| {
            let value = value.ok_or_else(|| malformed(&format!("which has no `{field}`")))?;
            let known = json::string(value).and_then(|name| self.addresses.get(&*name).copied());
            known.ok_or_else(|| {
                let why =
                    format!(", but its `{field}` {} is not an address: {}", quoted(value), self.known());
                wrong("unknown-address", &why)
            })
        };
        let src = address("src", src)?;
        let dest = address("dest", dest)?;
        match body {
            Some(body) if body.starts_with('{') => Ok(Message { from, src, dest, body: body.to_owned() }),
            Some(_) => Err(malformed("whose `body` is not an object")),
            None => Err(malformed("which has no `body`")),
        }
    }

    fn known(&self) -> String {
        let first = self.name(Address::Node(0));
        let last = self.name(Address::Node(self.nodes - 1));
        let nodes = if self.nodes == 1 { first.to_string() } else { format!("{first} to {last}") };
        let services = Service::ALL.map(|service| service.to_string()).join(", ");
        format!("expected a node from `init` ({nodes}), the `src` of a request, or a service ({services})")
    }
}

/// Diagnoses common causes of invalid JSON. The result is the last part of an error message.
fn why_not_json(line: &str, error: &serde_json::Error) -> &'static str {
    let line = line.trim();
    if line.is_empty() {
        "an empty line: expected one JSON message per line, and one line end after each"
    } else if !line.starts_with('{') {
        "which is not JSON: standard output is only for messages, so write logs to standard error"
    } else if error.is_eof() {
        "which is only the start of a JSON object: expected each message on one line, without indentation"
    } else if line.contains("}{") {
        "which is more than one message: end each with a newline, and let only one thread write at a time"
    } else if line.starts_with("{'") {
        "which is not JSON: strings need double quotes, so encode the message with a JSON library"
    } else {
        "which is not JSON: expected one JSON object per line"
    }
}
