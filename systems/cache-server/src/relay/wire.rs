//! The protocol between a relay and the primary.
//!
//! The relay sends a greeting, the digest of the peer password if there is one, and a length-prefixed
//! [`Header`]. The primary responds with `+OK`, or with an error for the client. After that, the link carries
//! RESP with one additional type: a [`NodeCommand`], which is framed like a bulk string but starts with `@`.

use std::io::{self, ErrorKind};

use cache::reply;
use prost::Message;

use crate::acl::{Login, Password, Users};
use crate::connection::Connection;

/// The first bytes of a link, which distinguish it from the other protocols on the peer port.
pub(crate) const GREETING: &[u8; 8] = b"relay/1\n";
pub(crate) const GREETING_WITH_PASSWORD: &[u8; 8] = b"relay/1+";
const NODE_COMMAND: u8 = b'@';

/// The description of a client that a relay sends to the primary.
#[derive(Message)]
pub(crate) struct Header {
    /// The random ID of the relaying process, which changes on each restart.
    #[prost(fixed64, tag = "1")]
    pub(super) relay: u64,
    /// The client's address.
    #[prost(string, tag = "2")]
    pub(super) address: String,
    /// A random number that the client doesn't know, so that no response can imitate a [`NodeCommand`].
    #[prost(fixed64, tag = "3")]
    pub(super) nonce: u64,
    /// True if the client is on another host, and needed no certificate to connect to the relay.
    #[prost(bool, tag = "4")]
    pub(super) is_exposed: bool,
    /// True if the relaying node's ACL requires clients to log in.
    #[prost(bool, tag = "5")]
    pub(super) requires_login: bool,
    #[prost(message, required, tag = "6")]
    pub(super) session: Session,
}

impl Header {
    /// Encodes the first bytes that a relay sends: the greeting, the peer password's digest if any, and this
    /// header.
    pub(super) fn with_greeting(&self, password: &node::Password) -> Vec<u8> {
        let mut bytes = match password.digest() {
            Some(digest) => [GREETING_WITH_PASSWORD, digest].concat(),
            None => GREETING.to_vec(),
        };
        let length = u32::try_from(self.encoded_len()).expect("names are shorter than a request");
        bytes.extend(length.to_le_bytes());
        bytes.extend(self.encode_to_vec());
        bytes
    }
}

/// The client state that a relay and the primary exchange. It includes the credentials, because each node
/// checks them against its own users.
#[derive(Message)]
pub(super) struct Session {
    #[prost(string, tag = "1")]
    user: String,
    /// The SHA-256 of the client's password, or empty if it gave none.
    #[prost(bytes = "vec", tag = "2")]
    password_hash: Vec<u8>,
    #[prost(bool, tag = "3")]
    speaks_resp3: bool,
    #[prost(bytes = "vec", tag = "4")]
    name: Vec<u8>,
}

impl Session {
    pub(super) fn from_connection(connection: &Connection) -> Session {
        Session {
            user: connection.login.name().to_owned(),
            password_hash: connection.login.password.map_or_default(|hash| hash.0.to_vec()),
            speaks_resp3: connection.speaks_resp3,
            name: connection.name.to_vec(),
        }
    }

    /// Continues the session on this node. If `users` reject the credentials, the connection is logged out.
    pub(super) fn apply(self, connection: &mut Connection, users: &Users) {
        let password = self.password_hash.try_into().ok().map(Password);
        connection.login = Login::authenticate(users, self.user.as_bytes(), password).unwrap_or_default();
        connection.speaks_resp3 = self.speaks_resp3;
        connection.name = self.name.into();
    }
}

/// A per-node command such as `INFO`. The primary checks the client's permissions, and sends the command back
/// for the relaying node to execute.
#[derive(Message)]
pub(super) struct NodeCommand {
    #[prost(fixed64, tag = "1")]
    pub(super) nonce: u64,
    #[prost(message, required, tag = "2")]
    pub(super) session: Session,
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub(super) words: Vec<Vec<u8>>,
    /// If `words` is empty, the message that the relay should send to the client while the primary is silent.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) invalidation: Vec<u8>,
}

impl NodeCommand {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        reply::text(out, &self.encode_to_vec());
        out[start] = NODE_COMMAND;
    }
}

/// Finds the node commands among the primary's responses, without buffering a whole response.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    position: Position,
    /// The number of elements of the current response that haven't started yet.
    elements_left: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Position {
    /// The next byte is the type of a value.
    #[default]
    Start,
    /// The current value ends with the next newline.
    Line,
    /// The current string has this many bytes left.
    Bulk(usize),
}

impl Scanner {
    /// True if only whole responses have been copied.
    pub(super) fn is_between_responses(&self) -> bool {
        self.position == Position::Start && self.elements_left == 0
    }

    /// Copies responses from `input` to `out` up to the next node command, and advances `input`. Returns
    /// `None` if it needs more input.
    pub(super) fn copy(&mut self, input: &mut &[u8], out: &mut Vec<u8>) -> io::Result<Option<NodeCommand>> {
        let line_length = |bytes: &[u8]| bytes.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
        while let Some(&kind) = input.first() {
            let mut elements = 0;
            let (length, next) = match self.position {
                Position::Bulk(left) if left > input.len() => {
                    (input.len(), Position::Bulk(left - input.len()))
                }
                Position::Bulk(left) => (left, Position::Line),
                Position::Start if matches!(kind, b'$' | b'=' | b'*' | b'~' | b'>' | b'%' | NODE_COMMAND) => {
                    let Some(start) = line_length(input) else { break };
                    // A null string or array has the length -1, and no content.
                    let digits = str::from_utf8(input[1..start].trim_ascii_end()).ok();
                    let size = digits.and_then(|digits| digits.parse::<u32>().ok()).map(|size| size as usize);
                    if kind == NODE_COMMAND {
                        let end = start + size.ok_or(ErrorKind::InvalidData)?;
                        let Some((frame, rest)) = input.split_at_checked(end + 2) else { break };
                        *input = rest;
                        return NodeCommand::decode(&frame[start..end]).map(Some).map_err(io::Error::other);
                    }
                    match (kind, size) {
                        (b'$' | b'=', Some(size)) => (start, Position::Bulk(size)),
                        (_, size) => {
                            elements = size.unwrap_or(0) * if kind == b'%' { 2 } else { 1 };
                            (start, Position::Start)
                        }
                    }
                }
                Position::Start | Position::Line => match line_length(input) {
                    Some(length) => (length, Position::Start),
                    None => (input.len(), Position::Line),
                },
            };
            out.extend_from_slice(&input[..length]);
            *input = &input[length..];
            if self.position == Position::Start {
                self.elements_left = self.elements_left.saturating_sub(1) + elements;
            }
            self.position = next;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_each_response_is_recognized() {
        let mut scanner = Scanner::default();
        let mut buffer = Vec::new();
        for response in
            ["+OK", "*-1", "*0", "$2\r\n*1", "*2\r\n*1\r\n:1\r\n$-1", "%1\r\n+a\r\n~1\r\n_", ">1\r\n#t"]
        {
            let mut copied = Vec::new();
            for byte in format!("{response}\r\n").bytes() {
                assert_eq!(scanner.is_between_responses(), copied.is_empty(), "{response}");
                buffer.push(byte);
                let mut rest = &buffer[..];
                scanner.copy(&mut rest, &mut copied).unwrap();
                buffer = rest.to_vec();
            }
            assert!(scanner.is_between_responses(), "{response}");
        }
    }

    #[test]
    fn node_command_is_found_however_the_stream_is_split() {
        let responses: &[u8] = b"*3\r\n$-1\r\n$0\r\n\r\n$8\r\n\r\n@0\r\n\r\n\r\n-ERR @1 $5\r\n";
        let mut stream = responses.to_vec();
        NodeCommand { words: vec![b"ROLE".to_vec()], ..NodeCommand::default() }.write(&mut stream);
        stream.extend_from_slice(responses);

        for size in 1..=stream.len() {
            let mut scanner = Scanner::default();
            let mut buffer = Vec::new();
            let mut out = Vec::new();
            for chunk in stream.chunks(size) {
                buffer.extend_from_slice(chunk);
                let mut rest = &buffer[..];
                while let Some(command) = scanner.copy(&mut rest, &mut out).unwrap() {
                    out.extend(command.words.concat());
                }
                buffer = rest.to_vec();
            }
            assert_eq!(out, [responses, b"ROLE", responses].concat(), "chunks of {size} bytes");
        }
    }
}
