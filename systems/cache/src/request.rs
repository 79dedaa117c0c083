//! Client requests, parsed from the bytes that have arrived so far.
//!
//! A request is either an array of length-prefixed strings or an *inline* request, which is a line of words
//! as typed in a terminal. Lengths are checked before memory is reserved, so a client can't claim more memory
//! than it sends.

use std::ops::Range;

use bytes::Bytes;

/// The maximum string length on a standalone server, in bytes.
pub const MAX_STRING_SIZE: usize = 512 << 20;
/// The maximum string length in a cluster, in bytes. It is lower because strings must be sent to replicas.
pub const MAX_CLUSTER_STRING_SIZE: usize = 32 << 20;
/// The maximum number of strings in a request, as in Redis. The request size limit also applies.
const MAX_WORDS: usize = i32::MAX as usize;
/// The maximum number of strings in a request to a cluster. The limit is lower than on a standalone server,
/// because a request that blocks a node for too long causes a failover.
const MAX_CLUSTER_WORDS: usize = 1 << 20;
/// The maximum length of an inline request, in bytes.
const MAX_INLINE_BYTES: usize = 64 << 10;
const UNBALANCED: Malformed = Malformed::new("unbalanced quotes in request");

/// A protocol error. The client's connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("ERR Protocol error: {what}{}", got.map_or_default(|byte| format!(", got '{}'", char::from(byte))))]
pub struct Malformed {
    what: &'static str,
    /// The unexpected byte, if any.
    got: Option<u8>,
}

impl Malformed {
    const fn new(what: &'static str) -> Malformed {
        Malformed { what, got: None }
    }
}

/// The result of looking for a request at the start of a buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Found {
    /// A complete request of this length.
    Whole(usize),
    /// An incomplete request. The complete request will have at least this many bytes.
    Part(usize),
}

/// Finds the request at the beginning of `bytes`, and the positions of its words. No word may be longer than
/// `longest`, and the whole request no longer than two such words. Nothing is copied.
///
/// `words` must be empty on the first call. When more bytes arrive, pass the same `words` to resume parsing.
///
/// Inline requests with escapes are rejected, because an unescaped word isn't a slice of the input. Use
/// [`typed`] for those.
///
/// # Errors
/// The bytes do not begin with a valid request.
pub fn find(bytes: &[u8], longest: usize, words: &mut Vec<Range<usize>>) -> Result<Found, Malformed> {
    match bytes.first() {
        None => Ok(Found::Part(1)),
        Some(b'*') => list(bytes, longest, words),
        Some(_) => line(bytes, words),
    }
}

fn list(bytes: &[u8], longest: usize, words: &mut Vec<Range<usize>>) -> Result<Found, Malformed> {
    let Some((count, first)) = number(bytes, 1, "invalid multibulk length")? else {
        return Ok(Found::Part(bytes.len() + 1));
    };
    let count = usize::try_from(count).unwrap_or(0); // Redis treats a negative count as 0.
    let max_words = if longest > MAX_CLUSTER_STRING_SIZE { MAX_WORDS } else { MAX_CLUSTER_WORDS };
    if count > max_words {
        return Err(Malformed::new("invalid multibulk length"));
    }
    let mut at = words.last().map_or(first, |word| word.end + 2);
    for _ in words.len()..count {
        match bytes.get(at) {
            None => return Ok(Found::Part(at + 1)),
            Some(b'$') => {}
            Some(other) => return Err(Malformed { what: "expected '$'", got: Some(*other) }),
        }
        let Some((length, from)) = number(bytes, at + 1, "invalid bulk length")? else {
            return Ok(Found::Part(bytes.len() + 1));
        };
        let length = usize::try_from(length).ok().filter(|length| *length <= longest);
        let to = from + length.ok_or(Malformed::new("invalid bulk length"))?;
        if to > longest * 2 {
            return Err(Malformed::new("too big request"));
        }
        if bytes.len() < to + 2 {
            return Ok(Found::Part(to + 2));
        }
        words.push(from..to);
        at = to + 2;
    }
    Ok(Found::Whole(at))
}

/// Parses the number in the line that begins at `from`. Returns the number and the offset of the next line,
/// or `None` if the line is incomplete. `what` is the error message for an invalid number.
fn number(bytes: &[u8], from: usize, what: &'static str) -> Result<Option<(i64, usize)>, Malformed> {
    let rest = &bytes[from.min(bytes.len())..];
    match rest {
        [a @ b'0'..=b'9', b'\r', b'\n', ..] => Ok(Some((i64::from(a - b'0'), from + 3))),
        [a @ b'0'..=b'9', b @ b'0'..=b'9', b'\r', b'\n', ..] => {
            Ok(Some((i64::from((a - b'0') * 10 + (b - b'0')), from + 4)))
        }
        _ => long_number(rest, from, what),
    }
}

#[inline(never)]
fn long_number(rest: &[u8], from: usize, what: &'static str) -> Result<Option<(i64, usize)>, Malformed> {
    // Search only 32 bytes for the end of the line, which is enough for any valid number.
    let line = &rest[..rest.len().min(32)];
    let Some(end) = line.iter().position(|byte| *byte == b'\r') else {
        return if line.len() < 32 { Ok(None) } else { Err(Malformed::new(what)) };
    };
    if rest.len() < end + 2 {
        return Ok(None);
    }
    let number = str::from_utf8(&line[..end]).ok().and_then(|text| text.parse().ok());
    number.map(|number| Some((number, from + end + 2))).ok_or(Malformed::new(what))
}

/// True if the bytes start an inline request.
pub fn is_typed(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| *first != b'*')
}

/// Parses the inline request at the start of `bytes`. Returns its words and length, or `None` if it is
/// incomplete.
///
/// # Errors
/// The line is too long, its quotes do not match, or it belongs to an HTTP request.
pub fn typed(bytes: &[u8]) -> Result<Option<(Vec<Bytes>, usize)>, Malformed> {
    let Some(end) = line_end(bytes)? else { return Ok(None) };
    let words = split(&bytes[..end])?.into_iter().map(|word| word.text.into()).collect();
    Ok(Some((words, end + 1)))
}

fn line(bytes: &[u8], words: &mut Vec<Range<usize>>) -> Result<Found, Malformed> {
    let Some(end) = line_end(bytes)? else { return Ok(Found::Part(bytes.len() + 1)) };
    for InlineWord { text, place: Range { start, end } } in split(&bytes[..end])? {
        let quoted = start + 1..end.max(start + 2) - 1;
        let place = [start..end, quoted].into_iter().find(|place| bytes[place.clone()] == text);
        words.push(place.ok_or(UNBALANCED)?);
    }
    Ok(Found::Whole(end + 1))
}

/// Returns the position of the first newline.
fn line_end(bytes: &[u8]) -> Result<Option<usize>, Malformed> {
    match bytes.iter().position(|byte| *byte == b'\n') {
        None if bytes.len() > MAX_INLINE_BYTES => Err(Malformed::new("too big inline request")),
        end => Ok(end),
    }
}

/// A word of an inline request.
struct InlineWord {
    /// The word without its quotes and escapes.
    text: Vec<u8>,
    /// The word's position in the line, including quotes and escapes.
    place: Range<usize>,
}

fn split(line: &[u8]) -> Result<Vec<InlineWord>, Malformed> {
    let (mut words, mut at) = (Vec::new(), 0);
    while let Some(from) = (at..line.len()).find(|at| !line[*at].is_ascii_whitespace()) {
        let (text, end) = word(line, from).ok_or(UNBALANCED)?;
        words.push(InlineWord { text, place: from..end });
        at = end;
    }
    // Reject HTTP. Any web page can make a browser send a request here, and its body would be executed as
    // commands.
    let is_http = |word: &[u8]| [&b"POST"[..], b"Host:"].iter().any(|http| word.eq_ignore_ascii_case(http));
    if words.first().is_some_and(|word| is_http(&word.text)) {
        return Err(Malformed::new("this is not an HTTP server"));
    }
    Ok(words)
}

/// Parses the word at `at`, and returns it with its end position, or `None` if its quotes are unbalanced. As
/// in Redis, double quotes support more escapes than single quotes, and a closing quote ends the word.
fn word(line: &[u8], mut at: usize) -> Option<(Vec<u8>, usize)> {
    let hex = |digit: u8| char::from(digit).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let (mut text, mut quote) = (Vec::new(), None);
    loop {
        let (byte, length) = match (quote, &line[at..]) {
            (None, []) => return Some((text, at)),
            (None, [space, ..]) if space.is_ascii_whitespace() => return Some((text, at)),
            (None, [mark @ (b'"' | b'\''), ..]) => {
                (quote, at) = (Some(*mark), at + 1);
                continue;
            }
            (Some(_), []) => return None,
            (Some(mark), [end, rest @ ..]) if *end == mark => {
                return rest.first().is_none_or(u8::is_ascii_whitespace).then_some((text, at + 1));
            }
            (Some(b'"'), [b'\\', b'x', high, low, ..])
                if let (Some(high), Some(low)) = (hex(*high), hex(*low)) =>
            {
                (high << 4 | low, 4)
            }
            (Some(b'"'), [b'\\', escaped, ..]) => match escaped {
                b'n' => (b'\n', 2),
                b'r' => (b'\r', 2),
                b't' => (b'\t', 2),
                b'b' => (8, 2),
                b'a' => (7, 2),
                other => (*other, 2),
            },
            (Some(_), [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [byte, ..]) => (*byte, 1),
        };
        text.push(byte);
        at += length;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use redis_protocol::resp2::{decode::decode, types::OwnedFrame};

    use super::*;

    /// Parses all complete requests in `bytes`.
    fn all(mut bytes: &[u8]) -> Result<Vec<Vec<Bytes>>, Malformed> {
        let mut requests = Vec::new();
        while let Some((words, length)) = first(bytes)? {
            requests.push(words);
            bytes = &bytes[length..];
        }
        Ok(requests)
    }

    /// Parses the first request. Returns its words and its length in bytes.
    fn first(bytes: &[u8]) -> Result<Option<(Vec<Bytes>, usize)>, Malformed> {
        if !bytes.is_empty() && is_typed(bytes) {
            return typed(bytes);
        }
        let mut words = Vec::new();
        let Found::Whole(length) = find(bytes, MAX_STRING_SIZE, &mut words)? else { return Ok(None) };
        Ok(Some((words.into_iter().map(|word| Bytes::copy_from_slice(&bytes[word])).collect(), length)))
    }

    /// Parses the first request with the `redis_protocol` crate. Returns its words and its length in bytes.
    fn theirs(bytes: &[u8]) -> Option<(Vec<Vec<u8>>, usize)> {
        let Ok(Some((OwnedFrame::Array(strings), length))) = decode(bytes) else { return None };
        let word = |text| if let OwnedFrame::BulkString(word) = text { Some(word) } else { None };
        let words: Vec<_> = strings.into_iter().map(word).collect::<Option<_>>()?;
        (!words.is_empty()).then_some((words, length))
    }

    #[test]
    fn requests_are_lists_or_lines() {
        let words =
            |words: &[&str]| words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        let pipeline = b"*2\r\n$3\r\nGET\r\n$3\r\na\r\n\r\nping  x \r\n\r\n*0\r\n*1\r\n$0\r\n\r\n";
        let expected: Vec<Vec<Bytes>> =
            vec![words(&["GET", "a\r\n"]), words(&["ping", "x"]), words(&[]), words(&[]), words(&[""])];
        assert_eq!(all(pipeline), Ok(expected));
    }

    #[test]
    fn invalid_requests_are_rejected() {
        for (bytes, said) in [
            ("*x\r\n", "invalid multibulk length"),
            ("*2147483648\r\n", "invalid multibulk length"),
            ("*1\r\n:3\r\n", "expected '$', got ':'"),
            ("*1\r\n$-1\r\n", "invalid bulk length"),
            ("*1\r\n$629145600\r\n", "invalid bulk length"),
            ("*00000000000000000000000000000000000000001", "invalid multibulk length"),
            ("SET a \"x\n", "unbalanced quotes in request"),
            ("SET a \"x\"y\n", "unbalanced quotes in request"),
            ("SET a \"x\\\"\n", "unbalanced quotes in request"),
            ("SET a it's\n", "unbalanced quotes in request"),
            (&"x".repeat(MAX_INLINE_BYTES + 1), "too big inline request"),
            ("POST / HTTP/1.1\r\nHost: a\r\n\r\nFLUSHALL\r\n", "this is not an HTTP server"),
            ("host: a\r\n\r\nFLUSHALL\r\n", "this is not an HTTP server"),
        ] {
            let why = all(bytes.as_bytes()).unwrap_err().to_string();
            assert_eq!(why, format!("ERR Protocol error: {said}"), "{bytes}");
        }
    }

    #[test]
    fn quotes_and_escapes_are_those_of_redis() {
        let line = br#"a "" '' "b c" "\"\n\r\t\b\a\q\x41\x4g" 'it\'s \n' d"e f""#;
        let expected: [&[u8]; 7] = [b"a", b"", b"", b"b c", b"\"\n\r\t\x08\x07qAx4g", b"it's \\n", b"de f"];
        assert_eq!(all(&[line, &b"\r\n"[..]].concat()).unwrap(), [expected.map(Bytes::from_static).to_vec()]);
    }

    #[test]
    fn request_may_have_millions_of_words_outside_of_clusters() {
        let words = 2_000_000;
        let request = [format!("*{words}\r\n").as_bytes(), &b"$1\r\na\r\n".repeat(words)].concat();
        assert_eq!(all(&request).unwrap()[0].len(), words);
        assert!(find(&request, MAX_CLUSTER_STRING_SIZE, &mut Vec::new()).is_err());
    }

    proptest! {
        /// Parsing must give the same requests no matter how the input is split into reads.
        #[test]
        fn requests_do_not_depend_on_packet_boundaries(
            sent in prop::collection::vec(prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5), 1..5),
            cuts in prop::collection::vec(1..9_usize, 1..200),
        ) {
            let mut bytes = Vec::new();
            for request in &sent {
                bytes.extend(format!("*{}\r\n", request.len()).bytes());
                for word in request {
                    bytes.extend(format!("${}\r\n", word.len()).bytes());
                    bytes.extend(word);
                    bytes.extend(b"\r\n");
                }
            }
            let mut read = Vec::new();
            let mut words = Vec::new();
            let mut cuts = cuts.into_iter().cycle();
            let mut rest = &bytes[..];
            let mut arrived = 0;
            while !rest.is_empty() {
                match find(&rest[..arrived], MAX_STRING_SIZE, &mut words).unwrap() {
                    Found::Whole(length) => {
                        read.push(words.drain(..).map(|word| rest[word].to_vec()).collect::<Vec<_>>());
                        rest = &rest[length..];
                        arrived -= length;
                    }
                    Found::Part(min_length) => {
                        prop_assert!(arrived < min_length && min_length <= rest.len());
                        arrived = rest.len().min(min_length + cuts.next().unwrap_or(1) - 1);
                    }
                }
            }
            prop_assert_eq!(read, sent);
        }

        /// Our parser must agree with the `redis_protocol` crate, even on corrupted input.
        #[test]
        fn requests_match_another_parser(
            sent in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..12), 1..4),
            wrong in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(&b"*$0123456789-\r\nx"[..])), 0..4),
            length in any::<prop::sample::Index>(),
        ) {
            let mut bytes = format!("*{}\r\n", sent.len()).into_bytes();
            for word in &sent {
                bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
            }
            for (place, byte) in &wrong {
                *place.get_mut(&mut bytes) = *byte;
            }
            if wrong.len() == 3 {
                bytes.truncate(length.index(bytes.len()));
            }
            let mut words = Vec::new();
            let ours = match find(&bytes, MAX_STRING_SIZE, &mut words) {
                Ok(Found::Whole(length)) if bytes[0] == b'*' && !words.is_empty() => {
                    Some((words.iter().map(|word| bytes[word.clone()].to_vec()).collect::<Vec<_>>(), length))
                }
                _ => None,
            };
            // Repair the CRLF terminators before the comparison. Like Redis, our parser skips them without
            // checking, but the reference parser may reject them.
            for word in words.iter().filter(|_| ours.is_some()) {
                bytes[word.start - 2..word.start].copy_from_slice(b"\r\n");
                bytes[word.end..word.end + 2].copy_from_slice(b"\r\n");
            }
            if let Some(end) = bytes.iter().position(|byte| *byte == b'\r').filter(|_| ours.is_some()) {
                bytes[end + 1] = b'\n';
            }
            prop_assert_eq!(ours, theirs(&bytes), "{}", bytes.escape_ascii());
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in prop::collection::vec(prop_oneof![Just(b'*'), Just(b'$'), Just(b'\r'), Just(b'\n'), b'0'..=b'9', any::<u8>()], 0..80)) {
            let _ = all(&bytes);
        }
    }
}
