//! Keeps the first bytes of a connection's latest exchange, so that a report can identify the data, such as
//! an order ID, in a request that a fault affected.
//!
//! An exchange ends when the client sends again after a response, so pipelined requests form one exchange.
//! A message that may get no response always starts a new exchange. The server's pushes are kept separately.

use std::mem;

use crate::naming::{Event, EventKind};

/// The maximum number of bytes to keep of a request, and of its response.
const MAX_BYTES: usize = 2048;

/// The first bytes of a request that a fault affected, and of its response.
///
/// They may contain secrets and must stay in memory, so this type implements neither `Debug` nor `Serialize`.
pub struct Excerpt(Vec<u8>);

impl Excerpt {
    /// Returns the bytes for searching. Never print or save them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Clone, Default)]
struct Exchange {
    name: Option<String>,
    request: Vec<u8>,
    response: Vec<u8>,
}

/// A connection's current exchange (a request and its response), and the latest earlier exchange whose
/// request has a name.
#[derive(Clone, Default)]
pub(super) struct Exchanges {
    current: Exchange,
    previous: Exchange,
    /// The server's bytes since the start of its latest push.
    push: Vec<u8>,
}

impl Exchanges {
    /// Adds the next bytes of one direction, and the events that were parsed from them.
    pub(super) fn record(&mut self, is_from_client: bool, data: &[u8], events: &[Event]) {
        let is_message = |event: &Event| event.kind == EventKind::Message;
        let has_message = events.iter().any(is_message);
        if !is_from_client {
            if has_message {
                self.push.clear();
            }
            append(&mut self.push, data);
            if has_message && events.iter().all(is_message) {
                return;
            }
        } else if has_message || (!data.is_empty() && !self.current.response.is_empty()) {
            let finished = mem::take(&mut self.current);
            if finished.name.is_some() {
                self.previous = finished;
            }
        }
        if let Some(event) = events.last() {
            self.current.name = Some(event.name.clone());
        }
        append(if is_from_client { &mut self.current.request } else { &mut self.current.response }, data);
    }

    pub(super) fn into_excerpt(self, is_push: bool) -> Excerpt {
        let Exchanges { current, previous, push } = self;
        if is_push {
            return Excerpt(push);
        }
        let mut parts = vec![current.request, current.response];
        // A `COMMIT` contains no data, so include the previous exchange if the commit is named after it.
        // Compare by prefix, because the name may have been truncated.
        let statement =
            current.name.as_deref().and_then(|name| name.strip_prefix("COMMIT after ")?.split('…').next());
        if statement.zip(previous.name).is_some_and(|(start, name)| name.starts_with(start)) {
            parts.extend([previous.request, previous.response]);
        }
        Excerpt(parts.join(&b'\n'))
    }
}

fn append(bytes: &mut Vec<u8>, data: &[u8]) {
    bytes.extend(data.iter().take(MAX_BYTES - bytes.len()));
}

#[cfg(test)]
mod tests {
    use nemesis::Access;

    use super::*;

    fn excerpt(requests: &[(&str, &str)]) -> Vec<u8> {
        let mut exchanges = Exchanges::default();
        for &(name, data) in requests {
            let request = Event { name: name.to_owned(), kind: EventKind::Request(Access::Write) };
            exchanges.record(true, data.as_bytes(), &[request]);
            exchanges.record(false, b"ok", &[]);
            exchanges.record(true, b"", &[]);
        }
        exchanges.into_excerpt(false).0
    }

    #[test]
    fn only_a_commit_includes_its_preceding_statement() {
        let commit = ("COMMIT after INSERT", "c");
        assert_eq!(excerpt(&[("INSERT", "a"), ("INSERT", "b")]), b"b\nok");
        assert_eq!(excerpt(&[("INSERT", "a"), ("INSERT", "b"), commit]), b"c\nok\nb\nok");
        assert_eq!(excerpt(&[("SELECT", "a"), commit]), b"c\nok");
    }

    #[test]
    fn message_without_a_response_excludes_earlier_messages() {
        let mut exchanges = Exchanges::default();
        for data in [b"a", b"b"] {
            exchanges.record(true, data, &[Event { name: "publish".to_owned(), kind: EventKind::Message }]);
        }
        assert_eq!(exchanges.into_excerpt(false).0, b"b\n");
    }

    #[test]
    fn long_request_leaves_room_for_its_response() {
        assert_eq!(&excerpt(&[("INSERT", &"x".repeat(9000))])[MAX_BYTES..], b"\nok");
    }
}
