//! Keeps the first bytes of a connection's latest exchange, so that a report can identify the data, such as
//! an order ID, in a request that a fault affected.
//!
//! An exchange ends when the client sends again after a response, so pipelined requests form one exchange.

use std::mem;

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
}

impl Exchanges {
    /// Adds the next bytes of one direction, and the name that was parsed from them.
    pub(super) fn record(&mut self, is_from_client: bool, data: &[u8], name: Option<&String>) {
        if is_from_client && !data.is_empty() && !self.current.response.is_empty() {
            let finished = mem::take(&mut self.current);
            if finished.name.is_some() {
                self.previous = finished;
            }
        }
        if name.is_some() {
            self.current.name = name.cloned();
        }
        let bytes = if is_from_client { &mut self.current.request } else { &mut self.current.response };
        bytes.extend(data.iter().take(MAX_BYTES - bytes.len()));
    }

    pub(super) fn into_excerpt(self) -> Excerpt {
        let Exchanges { current, previous } = self;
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

#[cfg(test)]
mod tests {
    use super::*;

    fn excerpt(requests: &[(&str, &str)]) -> Vec<u8> {
        let mut exchanges = Exchanges::default();
        for &(name, data) in requests {
            exchanges.record(true, data.as_bytes(), Some(&name.to_owned()));
            exchanges.record(false, b"ok", None);
            exchanges.record(true, b"", None);
        }
        exchanges.into_excerpt().0
    }

    #[test]
    fn only_a_commit_includes_its_preceding_statement() {
        let commit = ("COMMIT after INSERT", "c");
        assert_eq!(excerpt(&[("INSERT", "a"), ("INSERT", "b")]), b"b\nok");
        assert_eq!(excerpt(&[("INSERT", "a"), ("INSERT", "b"), commit]), b"c\nok\nb\nok");
        assert_eq!(excerpt(&[("SELECT", "a"), commit]), b"c\nok");
    }

    #[test]
    fn long_request_leaves_room_for_its_response() {
        assert_eq!(&excerpt(&[("INSERT", &"x".repeat(9000))])[MAX_BYTES..], b"\nok");
    }
}
