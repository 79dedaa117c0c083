//! Names PostgreSQL requests by their SQL.
//!
//! A request is a `Query` message, or everything up to a `Sync`. Its response is reported at `ReadyForQuery`
//! or at an error. Rows and `CommandComplete` are too early, because an implicit transaction commits only
//! after them.
//!
//! A pipeline is one request, even if the client uses `Flush` to read some results before it sends `Sync`.
//! A notification is a message from the server, such as `NOTIFY jobs`.

use std::collections::VecDeque;
use std::mem;

use super::sql::Dialect;
use super::statement::{Prepared, Request, Session, Statement, Text};
use super::stream::{MAX_PREFIX, ParseError, Parser, Reader, bytes_at, enqueue, require};
use super::{Event, values};

const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
const MAX_STARTUP_LENGTH: usize = 10_000;
/// The length of a message's type and length fields.
const HEADER: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Postgres {
    client: Reader,
    server: Reader,
    phase: Phase,
    recognized: bool,
    dialect: Dialect,
    session: Session,
    statements: Prepared,
    portals: Prepared,
    /// One entry for each `ReadyForQuery` that the server has yet to send.
    pending: VecDeque<Option<Request>>,
    last_boundary: Boundary,
    /// True if the current response has returned or changed a row.
    has_rows: bool,
}

#[derive(Debug, Default, PartialEq)]
enum Phase {
    #[default]
    Startup,
    EncryptionRequested,
    Messages,
}

/// The message that ended a request.
#[derive(Debug, Default, PartialEq)]
enum Boundary {
    #[default]
    Query,
    Sync,
    /// The server ignores a `Sync` during `COPY FROM STDIN`, so the client sends another after the data.
    IgnoredSync,
}

impl Parser for Postgres {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        while !input.is_empty() {
            if self.phase != Phase::Messages {
                self.read_startup(&mut input)?;
            } else if let Some(message) = read_message(&mut self.client, &mut input)? {
                self.on_client_message(message[0], &message[HEADER..], events)?;
            }
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        if self.phase == Phase::EncryptionRequested {
            self.phase = Phase::Startup;
            return require(input == b"N");
        }
        require(self.phase == Phase::Messages)?;
        while let Some(message) = read_message(&mut self.server, &mut input)? {
            let body = &message[HEADER..];
            match message[0] {
                // A `DataRow` message: the result isn't empty.
                b'D' => self.has_rows = true,
                // A `CommandComplete` message. A nonzero count in its tag, as in `UPDATE 3`, means that rows
                // were affected.
                b'C' => self.has_rows |= body.iter().any(|byte| matches!(byte, b'1'..=b'9')),
                // An `ErrorResponse` message. Report the response now, because some drivers don't wait for
                // `ReadyForQuery`.
                b'E' => {
                    if let Some(request) = self.pending.front_mut().and_then(Option::take) {
                        events.push(request.into_error());
                    }
                }
                // A `ReadyForQuery` message, which ends the response to the oldest pending request.
                b'Z' => {
                    let has_rows = mem::take(&mut self.has_rows);
                    if let Some(request) = self.pending.pop_front().ok_or(ParseError)? {
                        events.push(self.session.respond(request, has_rows));
                    }
                    if body == b"I" {
                        self.session.on_idle();
                    }
                }
                // A `NotificationResponse` message. The channel follows the sender's process ID.
                b'A' => {
                    let channel = body.get(4..).ok_or(ParseError)?.split(|&byte| byte == 0).next();
                    let channel = String::from_utf8_lossy(channel.unwrap_or_default());
                    events.push(Event::message(format!("NOTIFY {}", values::remove_from_key(&channel))));
                }
                // A `ParameterStatus` message. Track whether backslashes are escapes in string literals.
                b'S' => {
                    if let Some(value) = body.strip_prefix(b"standard_conforming_strings\0") {
                        self.dialect.backslash_escapes = value == b"off\0";
                    }
                }
                // A `CopyBothResponse` message starts a replication stream, which this parser doesn't
                // support.
                b'W' => return Err(ParseError),
                _ => {}
            }
        }
        Ok(())
    }

    fn is_recognized(&self) -> bool {
        self.recognized
    }
}

impl Postgres {
    fn read_startup(&mut self, input: &mut &[u8]) -> Result<(), ParseError> {
        require(self.phase == Phase::Startup)?;
        let Some(header) = self.client.header::<8>(input) else { return Ok(()) };
        let length = u32::from_be_bytes(bytes_at(&header, 0)?) as usize;
        let version = u32::from_be_bytes(bytes_at(&header, 4)?);
        let is_special = matches!(version, SSL_REQUEST | GSS_REQUEST | CANCEL_REQUEST);
        require((8..=MAX_STARTUP_LENGTH).contains(&length) && (is_special || version >> 16 == 3))?;

        let Some(message) = self.client.message(input, length) else { return Ok(()) };
        self.recognized = true;
        // A cancel request gets no name. It has a connection of its own, and no response.
        if is_special {
            self.phase = if version == CANCEL_REQUEST { Phase::Startup } else { Phase::EncryptionRequested };
            return Ok(());
        }
        // Require the `user` parameter, because other protocols can begin with the same eight bytes. A Kafka
        // metadata request is an example.
        require(message.windows(5).any(|window| window == b"user\0"))?;
        self.phase = Phase::Messages;
        enqueue(&mut self.pending, None)
    }

    fn on_client_message(
        &mut self,
        kind: u8,
        body: &[u8],
        events: &mut Vec<Event>,
    ) -> Result<(), ParseError> {
        let mut strings = body.split(|&byte| byte == 0);
        let first = strings.next().unwrap_or_default();
        let second = strings.next().unwrap_or_default();
        let is_truncated = HEADER + body.len() == MAX_PREFIX;
        let dialect = self.dialect;
        match kind {
            // A simple `Query` message, which is a complete request.
            b'Q' => {
                self.session.execute_text(Text { bytes: first, dialect, is_truncated });
                self.end_request(Boundary::Query, events)?;
            }
            // The `Parse`, `Bind`, `Execute` and `Close` messages of the extended query protocol.
            b'P' => {
                self.statements
                    .insert(first, Statement::parse(Text { bytes: second, dialect, is_truncated }));
            }
            b'B' => self.portals.insert(first, self.statements.get(second)),
            b'E' => self.session.execute(self.portals.get(first)),
            b'C' => match first {
                [b'S', name @ ..] => self.statements.remove(name),
                [b'P', name @ ..] => self.portals.remove(name),
                _ => return Err(ParseError),
            },
            // A `Sync` or `FunctionCall` message ends a request, except for the extra `Sync` after `COPY`
            // data.
            b'S' if self.last_boundary == Boundary::IgnoredSync => self.last_boundary = Boundary::Sync,
            b'S' | b'F' => self.end_request(Boundary::Sync, events)?,
            // After `CopyDone` or `CopyFail`, expect a second `Sync` for the same request.
            b'c' | b'f' if self.last_boundary == Boundary::Sync && !self.pending.is_empty() => {
                self.last_boundary = Boundary::IgnoredSync;
            }
            _ => require(b"cdfpDHX".contains(&kind))?,
        }
        Ok(())
    }

    fn end_request(&mut self, boundary: Boundary, events: &mut Vec<Event>) -> Result<(), ParseError> {
        self.last_boundary = boundary;
        let request = self.session.end_request();
        enqueue(&mut self.pending, request.clone())?;
        events.extend(request.as_ref().map(Request::event));
        Ok(())
    }
}

/// Reads a message, including its header.
fn read_message(reader: &mut Reader, input: &mut &[u8]) -> Result<Option<Vec<u8>>, ParseError> {
    let Some([kind, length @ ..]) = reader.header::<HEADER>(input) else { return Ok(None) };
    let length = u32::from_be_bytes(length) as usize;
    require(kind.is_ascii_alphanumeric() && length >= 4)?;
    Ok(reader.message(input, length.saturating_add(1)))
}
