//! Names the requests on a TCP connection, so that a schedule can inject a fault at one of them.
//!
//! A name is a request with its values removed, such as `POST /orders/?/pay`, so it is the same in every run.
//! Each distinct name is another fault target to test. Logins, `BEGIN`, `PING` and the like get no name,
//! because a fault there has the same effect as a fault at the next request.
//!
//! The first byte selects a parser for HTTP/1, PostgreSQL, MySQL or Redis. The parsers use bounded memory,
//! and their names don't depend on how the stream is split into segments. After anything unexpected,
//! including TLS, the connection is *opaque*: the first data after each response counts as one unnamed
//! request.

mod http;
mod mysql;
mod postgres;
mod redis;
mod sql;
mod statement;
mod stream;
#[cfg(test)]
mod tests;
mod values;

use stream::{Parser, Responses};

/// The name of every request that can't be parsed.
const UNNAMED: &str = nemesis::RequestCounts::UNNAMED;

/// The requests and responses of one TCP connection, followed from its first byte.
#[derive(Debug, Default)]
pub(crate) struct Conversation {
    state: State,
    response_was_empty: bool,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    Parsing(Box<dyn Parser>),
    OpaqueIdle,
    OpaqueAwaitingResponse,
}

impl Conversation {
    /// Parses the next bytes from the client, and returns the names of the requests in them.
    ///
    /// A request that spans several TCP segments is reported once. It is reported early enough that dropping
    /// these bytes keeps the server from executing it.
    pub(crate) fn client_sent(&mut self, bytes: &[u8]) -> Vec<String> {
        let mut names = Vec::new();
        let Some(first) = bytes.first() else { return names };
        if matches!(self.state, State::New) {
            self.state = match first {
                0 => State::Parsing(Box::<postgres::Postgres>::default()),
                b'*' => State::Parsing(Box::<redis::Redis>::default()),
                b'A'..=b'Z' => State::Parsing(Box::<http::Http>::default()),
                _ => State::OpaqueIdle,
            };
        }
        if let State::Parsing(parser) = &mut self.state
            && parser.client_sent(bytes, &mut names).is_err()
        {
            self.state = State::OpaqueIdle;
        }
        if matches!(self.state, State::OpaqueIdle) {
            self.state = State::OpaqueAwaitingResponse;
            names.push(UNNAMED.to_owned());
        }
        names
    }

    /// Parses the next bytes from the server, and returns the names of the requests that they respond to.
    ///
    /// A response that spans several TCP segments is reported once, at the segment that shows that the
    /// request was executed.
    pub(crate) fn server_sent(&mut self, bytes: &[u8]) -> Vec<String> {
        self.response_was_empty = false;
        if bytes.is_empty() {
            return Vec::new();
        }
        // MySQL is the only supported protocol in which the server speaks first.
        if matches!(self.state, State::New) {
            self.state = State::Parsing(Box::<mysql::Mysql>::default());
        }
        let mut responses = Responses::default();
        if let State::Parsing(parser) = &mut self.state
            && parser.server_sent(bytes, &mut responses).is_err()
        {
            self.state = State::OpaqueIdle;
        }
        if matches!(self.state, State::OpaqueAwaitingResponse) {
            self.state = State::OpaqueIdle;
            responses.push(UNNAMED.to_owned(), false);
        }
        self.response_was_empty = responses.empty > 0 && responses.empty == responses.names.len();
        responses.names
    }

    /// True if the last [`Self::server_sent`] reported at least one response, and all of them were empty,
    /// such as nil or zero rows.
    pub(crate) fn response_was_empty(&self) -> bool {
        self.response_was_empty
    }
}
