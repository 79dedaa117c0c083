//! Names the requests on a TCP connection, so that a schedule can inject a fault at one of them.
//!
//! A name is a request with its values removed, such as `POST /orders/?/pay`, so it is the same in every run.
//! Each distinct name is another fault target to test. Logins, `BEGIN`, `PING` and the like get no name,
//! because a fault there has the same effect as a fault at the next request.
//!
//! The first bytes select a parser for HTTP, PostgreSQL, MySQL, Redis or AMQP. The parsers use bounded
//! memory, and their names don't depend on how the stream is split into segments. After anything unexpected,
//! including TLS, the connection is [`opaque`].

mod amqp;
mod http;
mod mysql;
mod opaque;
mod postgres;
mod redis;
mod sql;
mod statement;
mod stream;
#[cfg(test)]
mod tests;
mod values;

use std::mem;
use std::time::Duration;

use nemesis::{Access, ResponseKind};

pub(crate) use self::http::Endpoints;
use self::opaque::Opaque;
use self::stream::Parser;

/// The name of every request that can't be parsed.
const UNNAMED: &str = nemesis::RequestCounts::UNNAMED;
/// The first bytes of the protocols that could be mistaken for HTTP/1.
const HTTP2_OPENING: &[u8] = b"PRI ";
const AMQP_OPENING: &[u8] = b"AMQP";
/// A sender that pauses for this long has finished its message, so a parser that still hasn't recognized the
/// protocol never will.
const RECOGNITION_TIMEOUT: Duration = Duration::from_millis(100);

/// A point in a conversation at which a fault can be injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    /// The name of the request or message. A response has the name of its request.
    pub(crate) name: String,
    pub(crate) kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventKind {
    Request(Access),
    Response(ResponseKind),
    /// A message from either side that may get no response, such as a publish or a notification.
    Message,
}

impl Event {
    fn request(name: String, access: Access) -> Event {
        Event { name, kind: EventKind::Request(access) }
    }

    fn response(name: String, kind: ResponseKind) -> Event {
        Event { name, kind: EventKind::Response(kind) }
    }

    fn message(name: String) -> Event {
        Event { name: values::limit_length(name), kind: EventKind::Message }
    }
}

/// The requests and responses of one TCP connection, followed from its first byte.
#[derive(Debug)]
pub(crate) struct Conversation {
    state: State,
    endpoints: Endpoints,
    first_data: Option<Duration>,
}

#[derive(Debug)]
enum State {
    /// The client's bytes so far, which are too few to select a parser.
    Opening(Vec<u8>),
    Parsing(Box<dyn Parser>),
    Opaque(Opaque),
}

impl Conversation {
    /// Starts a conversation. All connections on a link should share their `endpoints`.
    pub(crate) fn new(endpoints: Endpoints) -> Conversation {
        Conversation { state: State::Opening(Vec::new()), endpoints, first_data: None }
    }

    /// Parses the next bytes from the client.
    ///
    /// A request that spans several TCP segments is reported once. It is reported early enough that dropping
    /// these bytes keeps the server from executing it.
    pub(crate) fn client_sent(&mut self, now: Duration, bytes: &[u8]) -> Vec<Event> {
        self.check_recognition(now);
        let mut events = Vec::new();
        let result = match &mut self.state {
            State::Opening(opening) => {
                let opening = [opening, bytes].concat();
                let is_ambiguous = |other: &[u8]| other.len() > opening.len() && other.starts_with(&opening);
                if is_ambiguous(HTTP2_OPENING) || is_ambiguous(AMQP_OPENING) {
                    self.state = State::Opening(opening);
                    return events;
                }
                self.state = self.select_by_client(&opening);
                return self.client_sent(now, &opening);
            }
            State::Parsing(parser) => parser.client_sent(bytes, &mut events),
            State::Opaque(opaque) => return Vec::from_iter(opaque.client_sent(now)),
        };
        if result.is_err() {
            let mut opaque = Opaque::default();
            events.extend(opaque.client_sent(now));
            self.state = State::Opaque(opaque);
        }
        events
    }

    /// Parses the next bytes from the server.
    ///
    /// A response that spans several TCP segments is reported once, at the segment that shows that the
    /// request was executed.
    pub(crate) fn server_sent(&mut self, now: Duration, bytes: &[u8]) -> Vec<Event> {
        self.check_recognition(now);
        let mut events = Vec::new();
        let result = match &mut self.state {
            // Only MySQL and HTTP/2 let the server speak first. Both begin with a small length, which is
            // big-endian only in HTTP/2.
            State::Opening(opening) => {
                let opening = mem::take(opening);
                self.state = State::Parsing(if bytes.first() == Some(&0) {
                    Box::new(http::Http2::new(self.endpoints.clone()))
                } else {
                    Box::<mysql::Mysql>::default()
                });
                if !opening.is_empty() {
                    events = self.client_sent(now, &opening);
                }
                events.extend(self.server_sent(now, bytes));
                return events;
            }
            State::Parsing(parser) => parser.server_sent(bytes, &mut events),
            State::Opaque(opaque) => return Vec::from_iter(opaque.server_sent(now)),
        };
        if result.is_err() {
            self.state = State::Opaque(Opaque::after_response(now));
        }
        events
    }

    fn select_by_client(&self, opening: &[u8]) -> State {
        let endpoints = self.endpoints.clone();
        State::Parsing(match opening {
            _ if opening.starts_with(HTTP2_OPENING) => Box::new(http::Http2::new(endpoints)),
            _ if opening.starts_with(AMQP_OPENING) => Box::<amqp::Amqp>::default(),
            [0, ..] => Box::<postgres::Postgres>::default(),
            [b'*', ..] => Box::<redis::Redis>::default(),
            [b'A'..=b'Z', ..] => Box::new(http::Http::new(endpoints)),
            _ => return State::Opaque(Opaque::default()),
        })
    }

    /// Gives up on a parser that is still waiting for the end of its first message. Otherwise a one-way
    /// stream in an unknown protocol could stay invisible.
    fn check_recognition(&mut self, now: Duration) {
        let first_data = *self.first_data.get_or_insert(now);
        if let State::Parsing(parser) = &self.state
            && !parser.is_recognized()
            && now >= first_data + RECOGNITION_TIMEOUT
        {
            self.state = State::Opaque(Opaque::default());
        }
    }
}
