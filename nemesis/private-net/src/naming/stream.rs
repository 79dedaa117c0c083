//! The interface of a protocol parser, and the bounded buffers that all parsers use.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::mem;
use std::str::FromStr;

/// The number of leading bytes to keep of each message. It is large because an ORM's column list can put
/// `FROM` several kilobytes into a statement.
const MAX_PREFIX: usize = 16 * 1024;
/// The maximum number of requests that can await a response. A connection with a deeper pipeline is no longer
/// parsed.
const MAX_PENDING: usize = 4096;

/// The bytes are malformed, or use a feature that the parser doesn't support.
#[derive(Debug)]
pub(super) struct ParseError;

/// A streaming parser for both directions of a connection. It is not called again after an error.
pub(super) trait Parser: Debug + Send + Sync {
    fn client_sent(&mut self, input: &[u8], names: &mut Vec<String>) -> Result<(), ParseError>;
    fn server_sent(&mut self, input: &[u8], responses: &mut Responses) -> Result<(), ParseError>;
}

/// The responses found in one TCP segment, each identified by the name of its request.
#[derive(Default)]
pub(super) struct Responses {
    pub(super) names: Vec<String>,
    /// The number of responses that are known to be empty.
    pub(super) empty: usize,
}

impl Responses {
    pub(super) fn push(&mut self, name: String, is_empty: bool) {
        self.names.push(name);
        self.empty += usize::from(is_empty);
    }
}

/// Reassembles a message from TCP segments. Keeps only the first `MAX_PREFIX` bytes, and counts the rest.
#[derive(Debug, Default)]
pub(super) struct Reader {
    prefix: Vec<u8>,
    consumed: usize,
}

impl Reader {
    /// Returns the first `N` bytes of the message once they have arrived. [`Reader::message`] still includes
    /// these bytes in its length and result.
    pub(super) fn header<const N: usize>(&mut self, input: &mut &[u8]) -> Option<[u8; N]> {
        self.consume(input, N.saturating_sub(self.consumed));
        self.prefix.first_chunk().copied()
    }

    /// Reads a message of `length` bytes, and returns its prefix once the last byte has arrived.
    pub(super) fn message(&mut self, input: &mut &[u8], length: usize) -> Option<Vec<u8>> {
        self.consume(input, length.saturating_sub(self.consumed));
        (self.consumed >= length).then(|| mem::take(self).prefix)
    }

    /// Reads a line, and returns its prefix without trailing whitespace once the newline has arrived.
    pub(super) fn line(&mut self, input: &mut &[u8]) -> Option<Vec<u8>> {
        let newline = input.iter().position(|&byte| byte == b'\n');
        self.consume(input, newline.map_or(usize::MAX, |index| index + 1));
        newline.map(|_| mem::take(self).prefix.trim_ascii_end().to_vec())
    }

    fn consume(&mut self, input: &mut &[u8], limit: usize) {
        let (taken, rest) = input.split_at(limit.min(input.len()));
        let kept = taken.len().min(MAX_PREFIX - self.prefix.len());
        self.prefix.extend_from_slice(&taken[..kept]);
        self.consumed = self.consumed.saturating_add(taken.len());
        *input = rest;
    }
}

/// Adds a request to those that await a response, unless there are too many.
pub(super) fn enqueue<T>(pending: &mut VecDeque<T>, request: T) -> Result<(), ParseError> {
    require(pending.len() < MAX_PENDING)?;
    pending.push_back(request);
    Ok(())
}

pub(super) fn require(condition: bool) -> Result<(), ParseError> {
    if condition { Ok(()) } else { Err(ParseError) }
}

pub(super) fn decimal<T: FromStr>(digits: &[u8]) -> Result<T, ParseError> {
    String::from_utf8_lossy(digits).parse().map_err(|_| ParseError)
}

pub(super) fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], ParseError> {
    let rest = bytes.get(offset..).ok_or(ParseError)?;
    rest.first_chunk().copied().ok_or(ParseError)
}
