//! Guesses where messages begin on a connection that can't be parsed, such as TLS or a WebSocket.
//!
//! The only clues are the direction and the timing of the data. The server's first data after a message from
//! the client is the response. Any other data starts a new message, unless it closely follows the last one.

use std::time::Duration;

use nemesis::ResponseKind;

use super::{Event, UNNAMED};

/// Data that follows the start of a message within this time is part of that message.
const MESSAGE_TIME: Duration = Duration::from_millis(10);
/// A response ends with a silence of this length. Nagle's algorithm can hold back its second half until the
/// client's delayed ACK, which takes 40 ms.
const RESPONSE_SILENCE: Duration = Duration::from_millis(100);
/// A response also ends after this time, because a steady stream of pushes may follow it without a silence.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// The latest message on an opaque connection, with the time of its first data.
#[derive(Debug, Default)]
pub(super) enum Opaque {
    #[default]
    New,
    Request(Duration),
    Response {
        start: Duration,
        last_data: Duration,
    },
    Push(Duration),
}

impl Opaque {
    pub(super) fn after_response(now: Duration) -> Opaque {
        Opaque::Response { start: now, last_data: now }
    }

    pub(super) fn client_sent(&mut self, now: Duration) -> Option<Event> {
        if matches!(*self, Opaque::Request(start) if now < start + MESSAGE_TIME) {
            return None;
        }
        *self = Opaque::Request(now);
        Some(Event::message(UNNAMED.to_owned()))
    }

    pub(super) fn server_sent(&mut self, now: Duration) -> Option<Event> {
        match self {
            Opaque::Request(_) => {
                *self = Opaque::after_response(now);
                Some(Event::response(UNNAMED.to_owned(), ResponseKind::Content))
            }
            Opaque::Response { start, last_data }
                if now < *last_data + RESPONSE_SILENCE && now < *start + MAX_RESPONSE_TIME =>
            {
                *last_data = now;
                None
            }
            Opaque::Push(start) if now < *start + MESSAGE_TIME => None,
            _ => {
                *self = Opaque::Push(now);
                Some(Event::message(UNNAMED.to_owned()))
            }
        }
    }
}
