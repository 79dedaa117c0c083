//! The interface of a protocol parser, and the bounded buffers that all parsers use.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::mem;
use std::str::FromStr;

use super::Event;

/// The number of leading bytes to keep of each message. It is large because an ORM's column list can put
/// `FROM` several kilobytes into a statement.
pub(super) const MAX_PREFIX: usize = 16 * 1024;
/// The maximum number of requests that can await a response. A connection with a deeper pipeline is no longer
/// parsed.
const MAX_PENDING: usize = 4096;

/// The bytes are malformed, or use a feature that the parser doesn't support.
#[derive(Debug)]
pub(super) struct ParseError;

/// A streaming parser for both directions of a connection. It is not called again after an error.
pub(super) trait Parser: Debug + Send + Sync {
    fn client_sent(&mut self, input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError>;
    fn server_sent(&mut self, input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError>;
    /// True once the bytes have shown that the connection uses this parser's protocol.
    fn is_recognized(&self) -> bool;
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

pub(super) fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Result<&'a [u8], ParseError> {
    bytes.split_off(..count).ok_or(ParseError)
}

/// Takes as many of the `remaining` bytes as have arrived, and subtracts their number.
pub(super) fn take_up_to<'a>(input: &mut &'a [u8], remaining: &mut usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(input.len().min(*remaining));
    *remaining -= taken.len();
    *input = rest;
    taken
}

pub(super) fn decimal<T: FromStr>(digits: &[u8]) -> Result<T, ParseError> {
    String::from_utf8_lossy(digits).parse().map_err(|_| ParseError)
}

pub(super) fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], ParseError> {
    let rest = bytes.get(offset..).ok_or(ParseError)?;
    rest.first_chunk().copied().ok_or(ParseError)
}
