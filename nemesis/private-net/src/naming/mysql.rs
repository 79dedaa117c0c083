//! Names MySQL and MariaDB requests by their SQL.
//!
//! Sequence numbers show where commands and responses begin, so result sets need not be parsed. A command
//! starts at 0, and its response continues the count. Login packets from the client never have the number 0.
//!
//! TLS, compression, replication and `LOAD DATA LOCAL` aren't supported, so requests on such connections get
//! no names.

use std::collections::VecDeque;

use nemesis::ResponseKind;

use super::sql::Dialect;
use super::statement::{Prepared, Request, Session, Statement, Text};
use super::stream::{MAX_PREFIX, ParseError, Parser, Reader, bytes_at, enqueue, require, take};
use super::{Event, EventKind};

const CLIENT_COMPRESS: u32 = 1 << 5;
const CLIENT_PROTOCOL_41: u32 = 1 << 9;
const CLIENT_SSL: u32 = 1 << 11;
const CLIENT_DEPRECATE_EOF: u32 = 1 << 24;
const CLIENT_ZSTD: u32 = 1 << 26;
const CLIENT_QUERY_ATTRIBUTES: u32 = 1 << 27;
const STATUS_IN_TRANSACTION: u16 = 1;
const STATUS_NO_BACKSLASH_ESCAPES: u16 = 1 << 9;

const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;
const COM_BINLOG_DUMP: u8 = 0x12;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_SEND_LONG_DATA: u8 = 0x18;
const COM_STMT_CLOSE: u8 = 0x19;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
const COM_STMT_BULK_EXECUTE: u8 = 0xfa;

const OK: u8 = 0x00;
const LOCAL_INFILE: u8 = 0xfb;
const EOF: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// The length of a packet's length and sequence number.
const HEADER: usize = 4;
/// A payload of this length continues in the next packet.
const MAX_PAYLOAD: usize = 0xff_ffff;
/// MariaDB's ID for the statement that was prepared last. It lets a client prepare and execute in one round
/// trip.
const LAST_PREPARED: [u8; 4] = [0xff; 4];

#[derive(Debug, Default)]
pub(super) struct Mysql {
    client: Packets,
    server: Packets,
    phase: Phase,
    capabilities: u32,
    dialect: Dialect,
    session: Session,
    statements: Prepared,
    pending: VecDeque<Command>,
    /// True if the packet sequence number has just wrapped around within a long response. The next packet
    /// then has the number 1, but doesn't begin a new response.
    wrapped: bool,
}

#[derive(Debug, Default, PartialEq)]
enum Phase {
    #[default]
    Greeting,
    Login,
    Commands,
}

#[derive(Debug)]
struct Command {
    response_sequence: u8,
    request: Option<Request>,
    /// For `COM_STMT_PREPARE`, the statement to store under the ID that the response assigns.
    prepares: Option<Statement>,
}

impl Parser for Mysql {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        require(self.phase != Phase::Greeting)?;
        while let Some(packet) = self.client.read(&mut input) {
            if self.phase == Phase::Login {
                self.capabilities &= u32::from_le_bytes(bytes_at(&packet.payload, 0)?);
                require(
                    self.has(CLIENT_PROTOCOL_41) && !self.has(CLIENT_SSL | CLIENT_COMPRESS | CLIENT_ZSTD),
                )?;
                self.phase = Phase::Commands;
            } else if packet.sequence == 0 {
                self.on_command(&packet, events)?;
            }
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        // Count down the metadata packets of a result set, to detect whether it has no rows. The count isn't
        // kept between calls, so an empty result is only detected within one TCP segment.
        let mut packets_before_rows: Option<usize> = None;
        while let Some(packet) = self.server.read(&mut input) {
            let ends_rows = packet.payload.first() == Some(&EOF);
            let begins_response = !self.wrapped
                && self.pending.front().is_some_and(|command| command.response_sequence == packet.sequence);
            self.wrapped = packet.next_sequence == 1 && !ends_rows;

            if self.phase == Phase::Greeting {
                self.on_greeting(&packet)?;
            } else if begins_response {
                packets_before_rows = self.on_response(&packet.payload, events)?;
            } else if let Some(count) = packets_before_rows {
                if count == 0
                    && ends_rows
                    && let Some(response) = events.last_mut()
                {
                    response.kind = EventKind::Response(ResponseKind::Empty);
                }
                packets_before_rows = count.checked_sub(1);
            }
        }
        Ok(())
    }

    fn is_recognized(&self) -> bool {
        self.phase != Phase::Greeting
    }
}

impl Mysql {
    fn has(&self, capabilities: u32) -> bool {
        self.capabilities & capabilities != 0
    }

    fn on_greeting(&mut self, packet: &Packet) -> Result<(), ParseError> {
        let payload = &packet.payload;
        require(packet.sequence == 0 && payload.first() == Some(&10))?;
        // After the version string, the status lies between the two halves of the capabilities.
        let version_end = payload.iter().position(|&byte| byte == 0).ok_or(ParseError)?;
        let low = u16::from_le_bytes(bytes_at(payload, version_end + 14)?);
        self.on_status(bytes_at(payload, version_end + 17)?);
        let high = u16::from_le_bytes(bytes_at(payload, version_end + 19)?);
        self.capabilities = (u32::from(high) << 16) | u32::from(low);
        self.phase = Phase::Login;
        Ok(())
    }

    fn on_status(&mut self, status: [u8; 2]) {
        let status = u16::from_le_bytes(status);
        if status & STATUS_IN_TRANSACTION == 0 {
            self.session.on_idle();
        }
        let backslash_escapes = status & STATUS_NO_BACKSLASH_ESCAPES == 0;
        self.dialect = Dialect { is_mysql: true, backslash_escapes };
    }

    fn on_command(&mut self, packet: &Packet, events: &mut Vec<Event>) -> Result<(), ParseError> {
        let (&kind, body) = packet.payload.split_first().ok_or(ParseError)?;
        let is_truncated = HEADER + packet.payload.len() == MAX_PREFIX;
        let text = Text { bytes: body, dialect: self.dialect, is_truncated };
        let mut prepares = None;
        match kind {
            COM_QUERY => {
                let bytes = if self.has(CLIENT_QUERY_ATTRIBUTES) { skip_attributes(body)? } else { body };
                self.session.execute_text(Text { bytes, ..text });
            }
            COM_STMT_PREPARE => {
                let statement = Statement::parse(text);
                self.statements.insert(&LAST_PREPARED, statement.clone());
                prepares = Some(statement);
            }
            COM_STMT_EXECUTE | COM_STMT_BULK_EXECUTE => {
                self.session.execute(self.statements.get(&bytes_at::<4>(body, 0)?));
            }
            // These three commands have no response.
            COM_STMT_CLOSE => {
                self.statements.remove(body);
                return Ok(());
            }
            COM_QUIT | COM_STMT_SEND_LONG_DATA => return Ok(()),
            COM_BINLOG_DUMP | COM_BINLOG_DUMP_GTID => return Err(ParseError),
            _ => {}
        }
        // If no command is pending, a new command means that the previous response is complete, so clear its
        // wraparound flag.
        if self.pending.is_empty() {
            self.wrapped = false;
        }
        let request = self.session.end_request();
        let command = Command { response_sequence: packet.next_sequence, request: request.clone(), prepares };
        enqueue(&mut self.pending, command)?;
        events.extend(request.as_ref().map(Request::event));
        Ok(())
    }

    /// Handles the first packet of a response. For a result set, returns the number of packets before its
    /// rows.
    fn on_response(
        &mut self,
        mut payload: &[u8],
        events: &mut Vec<Event>,
    ) -> Result<Option<usize>, ParseError> {
        let command = self.pending.pop_front().ok_or(ParseError)?;
        let (&kind, mut body) = payload.split_first().ok_or(ParseError)?;
        require(kind != LOCAL_INFILE)?;

        if kind == ERROR {
            events.extend(command.request.map(Request::into_error));
            return Ok(None);
        }

        let mut changed_nothing = false;
        let mut status = None;
        if kind == OK {
            if let Some(statement) = command.prepares {
                self.statements.insert(&bytes_at::<4>(body, 0)?, statement);
            } else {
                changed_nothing = take_integer(&mut body)? == 0;
                let _last_insert_id = take_integer(&mut body)?;
                status = Some(bytes_at(body, 0)?);
            }
        }
        let counts_rows = command.request.as_ref().is_some_and(|request| request.counts_rows);
        events.extend(command.request.map(|request| self.session.respond(request, !changed_nothing)));
        if let Some(status) = status {
            self.on_status(status);
        }
        if matches!(kind, OK | EOF) || !counts_rows {
            return Ok(None);
        }

        // A zero after the column count means that MariaDB omits the definitions, which the client has
        // cached.
        let columns = take_integer(&mut payload)?;
        let definitions = if matches!(payload, [0]) { 0 } else { columns };
        Ok(Some(definitions + usize::from(!self.has(CLIENT_DEPRECATE_EOF))))
    }
}

/// Returns the SQL that follows the query attributes, which clients use for trace IDs.
fn skip_attributes(mut body: &[u8]) -> Result<&[u8], ParseError> {
    let count = take_integer(&mut body)?;
    let _set_count = take_integer(&mut body)?;
    if count == 0 {
        return Ok(body);
    }
    // A null bitmap and a flag come first, then all types and names, and then the values that aren't null.
    let nulls = take(&mut body, count.div_ceil(8) + 1)?;
    let mut value_types = Vec::new();
    for index in 0..count {
        let value_type = take(&mut body, 2)?[0];
        let name_length = take_integer(&mut body)?;
        take(&mut body, name_length)?;
        if nulls[index / 8] & (1 << (index % 8)) == 0 {
            value_types.push(value_type);
        }
    }
    for value_type in value_types {
        // Numeric types have fixed widths. All other values begin with their length.
        let length = match value_type {
            1 => 1,
            2 | 13 => 2,
            3 | 4 | 9 => 4,
            5 | 8 => 8,
            _ => take_integer(&mut body)?,
        };
        take(&mut body, length)?;
    }
    Ok(body)
}

/// Takes a length-encoded integer.
fn take_integer(bytes: &mut &[u8]) -> Result<usize, ParseError> {
    let width = match take(bytes, 1)?[0] {
        0xfc => 2,
        0xfd => 3,
        0xfe => 8,
        value => return Ok(usize::from(value)),
    };
    take(bytes, width).map(little_endian)
}

fn little_endian(bytes: &[u8]) -> usize {
    bytes.iter().rev().fold(0, |value, &byte| (value << 8) | usize::from(byte))
}

/// Reads the packets in one direction, and joins the parts of a payload of 16 MB or more.
#[derive(Debug, Default)]
struct Packets {
    reader: Reader,
    unfinished: Option<Packet>,
}

#[derive(Debug)]
struct Packet {
    sequence: u8,
    next_sequence: u8,
    payload: Vec<u8>,
}

impl Packets {
    fn read(&mut self, input: &mut &[u8]) -> Option<Packet> {
        loop {
            let [length @ .., sequence] = self.reader.header::<HEADER>(input)?;
            let length = little_endian(&length);
            let payload = self.reader.message(input, HEADER + length)?.split_off(HEADER);
            let next_sequence = sequence.wrapping_add(1);
            let packet = match self.unfinished.take() {
                Some(first) => Packet { next_sequence, ..first },
                None => Packet { sequence, next_sequence, payload },
            };
            if length < MAX_PAYLOAD {
                return Some(packet);
            }
            self.unfinished = Some(packet);
        }
    }
}
