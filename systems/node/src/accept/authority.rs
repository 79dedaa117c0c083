//! Replaces host names that the HTTP library would reject.
//!
//! Each HTTP/2 request names its host in `:authority`. etcd's clients send whatever they were given there:
//! etcdctl 3.4 a whole URL, and the Go client 3.5.0 `#initially=[…]`. etcd ignores it. Our HTTP library
//! resets the stream before our code sees the request, and that cannot be switched off.
//!
//! The server never uses the host name, so this module overwrites an invalid name in the incoming bytes with
//! the same number of letters. HPACK table sizes count decoded lengths (RFC 7541, section 4.1), so both
//! sides' tables stay in sync. Other headers pass through unchanged.
//!
//! If the first request of a connection has a valid authority, the rest of the connection is not examined.
//! Only the first frame of a header block is examined, because clients put the authority there.
//!
//! An empty authority is not rewritten, because no valid name has that length.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use http::uri::Authority;

use super::huffman;

/// The preface that starts every HTTP/2 connection.
const PREFACE_TEXT: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const PREFACE: usize = PREFACE_TEXT.len();
/// The size of a frame header: length, type, flags and stream ID.
const FRAME_HEAD: usize = 9;
/// The type of the frame that begins a request.
const HEADERS: u8 = 1;
/// The size of the largest frame to rewrite. By default, the HTTP/2 library rejects larger frames anyway.
const MAX_FRAME: usize = 16 << 10;
/// The flag of a frame with padding; its first byte is the length of the padding.
const PADDED: u8 = 0x08;
/// The flag of a frame with a priority, which takes five bytes.
const PRIORITY: u8 = 0x20;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;

/// Sits between a socket and the HTTP/2 library, and replaces invalid `:authority` headers in the incoming
/// bytes.
#[derive(Debug)]
pub(crate) struct Rewriter {
    bytes: BytesMut,
    /// How many of `bytes` have been processed and may be passed on.
    seen: usize,
    /// The number of upcoming bytes to pass through unexamined: the rest of the preface, or of a frame that
    /// needs no rewriting.
    pass: usize,
    /// True once an invalid authority was found, in which case later requests must be examined too.
    found_invalid: bool,
    has_preface: bool,
    done: bool,
}

impl Rewriter {
    /// Creates a rewriter for a connection that has not been read from yet.
    pub(crate) fn new() -> Rewriter {
        Rewriter {
            bytes: BytesMut::new(),
            seen: 0,
            pass: PREFACE,
            found_invalid: false,
            has_preface: false,
            done: false,
        }
    }

    /// Whether the rest of the connection needs no rewriting, and all processed bytes have been passed on.
    pub(crate) fn is_done(&self) -> bool {
        self.done && self.bytes.is_empty()
    }

    /// Adds bytes from the socket. An empty slice means end of stream.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        if !self.has_preface
            && let Some(read) = PREFACE.checked_sub(self.pass)
        {
            // A connection without the preface is HTTP/1, and needs no rewriting.
            self.done |= !PREFACE_TEXT[read..].starts_with(&bytes[..bytes.len().min(self.pass)]);
            self.has_preface = bytes.len() >= self.pass;
        }
        while !self.done && self.process_frame() {}
        if bytes.is_empty() {
            self.done = true;
        }
        if self.done {
            self.seen = self.bytes.len();
        }
    }

    /// Removes and returns up to `max` processed bytes.
    pub(crate) fn pull(&mut self, max: usize) -> Bytes {
        let given = self.bytes.split_to(self.seen.min(max)).freeze();
        self.seen -= given.len();
        given
    }

    /// Processes the next frame in the buffer. Returns false if more input is needed first.
    fn process_frame(&mut self) -> bool {
        let next = &mut self.bytes[self.seen..];
        if self.pass > 0 {
            let passed = self.pass.min(next.len());
            self.seen += passed;
            self.pass -= passed;
            return self.pass == 0;
        }
        let Some((head, rest)) = next.split_at_mut_checked(FRAME_HEAD) else { return false };
        let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        if head[3] != HEADERS || length > MAX_FRAME {
            self.pass = FRAME_HEAD + length;
            return true;
        }
        let Some(payload) = rest.get(..length) else { return false };
        let Some(rewritten) = rewrite(head[4], payload) else {
            self.done = !self.found_invalid;
            self.seen += FRAME_HEAD + length;
            return true;
        };
        self.found_invalid = true;
        head[..3].copy_from_slice(&(rewritten.len() as u64).to_be_bytes()[5..]);
        let later = self.bytes.split_off(self.seen + FRAME_HEAD + length);
        self.bytes.truncate(self.seen + FRAME_HEAD);
        self.bytes.extend_from_slice(&rewritten);
        self.seen = self.bytes.len();
        self.bytes.extend_from_slice(&later);
        true
    }
}

/// Returns the payload of a HEADERS frame with its invalid authority replaced, or `None` if there is nothing
/// to replace.
fn rewrite(flags: u8, payload: &[u8]) -> Option<Vec<u8>> {
    let at = usize::from(flags & PADDED != 0) + if flags & PRIORITY == 0 { 0 } else { 5 };
    let (place, value) = authority(Scan { block: payload, at })?;
    if value.is_empty() || Authority::try_from(&value[..]).is_ok() {
        return None;
    }
    let mut rewritten = payload[..place.start].to_vec();
    put_length(value.len(), &mut rewritten);
    rewritten.resize(rewritten.len() + value.len(), b'x');
    rewritten.extend_from_slice(&payload[place.end..]);
    Some(rewritten)
}

/// Writes the length prefix of a string that is not Huffman-encoded (RFC 7541, section 5.1).
fn put_length(length: usize, out: &mut Vec<u8>) {
    let low_bits = |number: usize| number.to_le_bytes()[0] & 0x7f;
    let Some(mut rest) = length.checked_sub(0x7f) else { return out.push(low_bits(length)) };
    out.push(0x7f);
    while rest > 0x7f {
        out.push(0x80 | low_bits(rest));
        rest >>= 7;
    }
    out.push(low_bits(rest));
}

/// Finds a literal authority in a header block. Returns its byte range, including the length prefix, and its
/// decoded value.
fn authority(mut scan: Scan<'_>) -> Option<(Range<usize>, Vec<u8>)> {
    loop {
        // The first bits distinguish four kinds of entries (RFC 7541, section 6).
        let first = *scan.block.get(scan.at)?;
        let name = match first {
            0x80.. => {
                scan.number(7)?; // a header from the table
                continue;
            }
            0x20..0x40 => {
                scan.number(5)?; // a new size of the table
                continue;
            }
            0x40..0x80 => scan.number(6)?,
            0x00..0x20 => scan.number(4)?,
        };
        // Name index 0 means that the header name follows as a literal string.
        let is_authority = if name == 0 { scan.text()? == b":authority" } else { name == AUTHORITY };
        let start = scan.at;
        let value = scan.text()?;
        if is_authority {
            return Some((start..scan.at, value));
        }
    }
}

/// A position in a header block. Its methods return `None` where the block is invalid.
struct Scan<'a> {
    block: &'a [u8],
    at: usize,
}

impl Scan<'_> {
    /// Reads an integer with a prefix of `bits` bits (section 5.1). Two continuation bytes are enough for the
    /// values that matter here.
    fn number(&mut self, bits: u32) -> Option<usize> {
        let max = (1_usize << bits) - 1;
        let mut number = usize::from(*self.block.get(self.at)?) & max;
        self.at += 1;
        if number < max {
            return Some(number);
        }
        for shift in [0, 7] {
            let byte = usize::from(*self.block.get(self.at)?);
            self.at += 1;
            number += (byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    /// Reads a string, which may be Huffman-encoded (section 5.2).
    fn text(&mut self) -> Option<Vec<u8>> {
        let is_coded = self.block.get(self.at)? & 0x80 != 0;
        let length = self.number(7)?;
        let bytes = self.block.get(self.at..self.at + length)?;
        self.at += length;
        Some(if is_coded { huffman::decode(bytes) } else { bytes.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HTTP_127_0_0_1_23791: [u8; 16] =
        [0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e, 0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x09, 0x97, 0x5f, 0x0f];

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Builds a header block with POST, http, a literal path, the encoded `authority` header, and one more
    /// header.
    fn block(authority: &[u8]) -> Vec<u8> {
        [&[0x83, 0x86, 0x45, 2, b'/', b'a'], authority, &[0x40, 2, b't', b'e', 1, b'x']].concat()
    }

    fn huffman(value: &[u8]) -> Vec<u8> {
        [&[0x41, 0x80 | u8::try_from(value.len()).unwrap()], value].concat()
    }

    fn plain(first: u8, value: &[u8]) -> Vec<u8> {
        [&[first, u8::try_from(value.len()).unwrap()], value].concat()
    }

    fn begun(frames: &[Vec<u8>]) -> Vec<u8> {
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frames.concat()[..]].concat()
    }

    fn all(rewrite: &mut Rewriter) -> Vec<u8> {
        rewrite.pull(usize::MAX).to_vec()
    }

    fn rewritten(bytes: &[u8]) -> Vec<u8> {
        let mut rewrite = Rewriter::new();
        rewrite.push(bytes);
        all(&mut rewrite)
    }

    #[test]
    fn invalid_authority_is_replaced_by_as_many_letters() {
        let request = |authority: &[u8]| begun(&[frame(4, 0, &[]), frame(1, 4, &block(authority))]);
        assert_eq!(rewritten(&request(&huffman(&HTTP_127_0_0_1_23791))), request(&plain(0x41, &[b'x'; 22])));
        for (first, value) in [(0x41, "#initially=[http://a:1]"), (0x01, "a:1/"), (0x11, "/run/é.sock")] {
            let letters = vec![b'x'; value.len()];
            assert_eq!(
                rewritten(&request(&plain(first, value.as_bytes()))),
                request(&plain(first, &letters))
            );
        }
        let named = |value| [&plain(0x40, b":authority")[..], &[0x7f, 3], &[value; 130]].concat();
        assert_eq!(rewritten(&request(&named(b'/'))), request(&named(b'x')));
    }

    #[test]
    fn authority_is_found_after_padding_and_priority() {
        let headers = |text| [&[3, 0, 0, 0, 0, 9], &block(&plain(0x41, text))[..], &[0; 3]].concat();
        let wrong = begun(&[frame(1, 4 | PADDED | PRIORITY, &headers(b"http://a:1"))]);
        assert_eq!(rewritten(&wrong), begun(&[frame(1, 4 | PADDED | PRIORITY, &headers(b"xxxxxxxxxx"))]));
    }

    #[test]
    fn other_headers_and_frames_are_unchanged() {
        let named = [&[0x40, 1, b'a', 10], &b"http://a:1"[..]].concat();
        let bytes = begun(&[
            frame(0, 0, &plain(0x41, b"http://a:1")),
            frame(1, 4, &block(&plain(0x41, b"127.0.0.1:2379"))),
            frame(1, 4, &named),
        ]);
        assert_eq!(rewritten(&bytes), bytes);
    }

    #[test]
    fn result_does_not_depend_on_chunk_sizes() {
        let wrong = begun(&[
            frame(4, 0, &[0; 6]),
            frame(1, 4, &block(&huffman(&HTTP_127_0_0_1_23791))),
            frame(0, 1, &[7; 100]),
            frame(1, 4, &block(&plain(0x01, b"http://a:1"))),
        ]);
        let whole = rewritten(&wrong);
        assert_ne!(whole, wrong);
        for size in 1..wrong.len() {
            let mut rewrite = Rewriter::new();
            let mut got = Vec::new();
            for piece in wrong.chunks(size) {
                rewrite.push(piece);
                got.extend(all(&mut rewrite));
            }
            assert_eq!(got, whole, "in pieces of {size}");
        }
    }

    #[test]
    fn connection_that_ends_early_loses_no_bytes() {
        let bytes = begun(&[frame(1, 4, &block(&huffman(&HTTP_127_0_0_1_23791)))]);
        for end in 0..bytes.len() {
            let mut rewrite = Rewriter::new();
            rewrite.push(&bytes[..end]);
            let early = all(&mut rewrite);
            rewrite.push(&[]);
            assert_eq!([early, all(&mut rewrite)].concat(), bytes[..end], "after {end}");
            assert!(rewrite.is_done());
        }
    }

    #[test]
    fn connection_with_valid_first_request_is_not_examined() {
        let mut rewrite = Rewriter::new();
        rewrite.push(&begun(&[frame(1, 4, &block(&plain(0x41, b"a:1")))]));
        all(&mut rewrite);
        assert!(rewrite.is_done());
        let mut rewrite = Rewriter::new();
        rewrite.push(&begun(&[frame(1, 4, &block(&plain(0x41, b"http://a:1")))]));
        all(&mut rewrite);
        assert!(!rewrite.is_done());
    }

    #[test]
    fn random_bytes_do_not_panic() {
        for _ in 0..2_000 {
            let bytes: [u8; 24] = rand::random();
            let mut rewriter = Rewriter::new();
            rewriter
                .push(&begun(&[frame(1, bytes[0], &block(&huffman(&bytes))), frame(1, bytes[1], &bytes)]));
            rewriter.push(&[]);
            all(&mut rewriter);
            assert!(rewriter.is_done());
        }
    }
}
