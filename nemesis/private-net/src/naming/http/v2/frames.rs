//! Reads the HTTP/2 frames in one direction, and decodes their headers.
//!
//! HPACK compresses headers with a table that spans the whole connection. Every header block must therefore
//! be decoded, even for streams that aren't followed. Data is passed on as it arrives.

use std::mem;

use shiguredo_http2::HpackDecoder;

use crate::naming::stream::{ParseError, Reader, require, take_up_to};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PUSH_PROMISE: u8 = 5;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The maximum size of the HPACK table, and of a header block before and after decoding.
const MAX_HEADER_BYTES: usize = 64 * 1024;

/// A header's name and value.
pub(super) type Header = (String, String);

pub(super) enum Piece<'a> {
    Headers(Vec<Header>),
    Data(&'a [u8]),
    EndOfFrame,
    EndOfStream,
    Reset,
}

#[derive(Debug, Default)]
pub(super) struct Frames {
    header: Reader,
    frame: Option<Frame>,
    has_settings: bool,
    /// The frame that began the current header block, if a `CONTINUATION` must follow.
    unfinished: Option<Frame>,
    block: Vec<u8>,
    hpack: Hpack,
    /// A stream whose end has been read but not returned yet.
    ended: Option<u32>,
}

/// A frame's header, and the lengths of the parts of its payload that have yet to arrive.
#[derive(Clone, Copy, Debug)]
struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    /// The fields that precede a header block, such as a priority.
    fields: usize,
    content: usize,
    /// The padding, or `None` before the byte that gives its length.
    padding: Option<usize>,
}

impl Frames {
    /// True once the `SETTINGS` frame that begins every connection has arrived.
    pub(super) fn has_settings(&self) -> bool {
        self.has_settings
    }

    /// Returns the next piece and the ID of its stream, or `None` if it needs more input.
    pub(super) fn read<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<(u32, Piece<'a>)>, ParseError> {
        if let Some(stream) = self.ended.take() {
            return Ok(Some((stream, Piece::EndOfStream)));
        }
        loop {
            if self.frame.is_none() {
                self.frame = self.read_header(input)?;
            }
            let Some(frame) = &mut self.frame else { return Ok(None) };
            if frame.padding.is_none() {
                let Some(&length) = input.split_off_first() else { return Ok(None) };
                frame.content = frame.content.checked_sub(usize::from(length) + 1).ok_or(ParseError)?;
                frame.padding = Some(length.into());
            }

            take_up_to(input, &mut frame.fields);
            let content = take_up_to(input, &mut frame.content);
            match frame.kind {
                DATA if !content.is_empty() => return Ok(Some((frame.stream, Piece::Data(content)))),
                HEADERS | PUSH_PROMISE | CONTINUATION => self.block.extend_from_slice(content),
                _ => {}
            }
            let padding = frame.padding.get_or_insert_default();
            take_up_to(input, padding);
            if frame.fields + frame.content + *padding > 0 {
                return Ok(None);
            }

            let frame = *frame;
            self.frame = None;
            if let Some(piece) = self.finish(frame)? {
                return Ok(Some((frame.stream, piece)));
            }
        }
    }

    fn read_header(&mut self, input: &mut &[u8]) -> Result<Option<Frame>, ParseError> {
        let Some([high, middle, low, kind, flags, stream @ ..]) = self.header.header::<9>(input) else {
            return Ok(None);
        };
        self.header = Reader::default();
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;

        // Check the first frame closely, because other protocols also begin with a length.
        require(self.has_settings || (kind == SETTINGS && stream == 0 && length.is_multiple_of(6)))?;
        self.has_settings = true;
        require(self.unfinished.map(|first| first.stream) == (kind == CONTINUATION).then_some(stream))?;
        if matches!(kind, HEADERS | PUSH_PROMISE | CONTINUATION) {
            require(self.block.len() + length <= MAX_HEADER_BYTES)?;
        }

        let fields = match kind {
            HEADERS if flags & PRIORITY != 0 => 5,
            PUSH_PROMISE => 4,
            _ => 0,
        };
        let content = length.checked_sub(fields).ok_or(ParseError)?;
        let is_padded = matches!(kind, DATA | HEADERS | PUSH_PROMISE) && flags & PADDED != 0;
        Ok(Some(Frame { kind, flags, stream, fields, content, padding: (!is_padded).then_some(0) }))
    }

    fn finish(&mut self, frame: Frame) -> Result<Option<Piece<'static>>, ParseError> {
        let first = self.unfinished.take().unwrap_or(frame);
        let piece = match first.kind {
            DATA => Piece::EndOfFrame,
            HEADERS | PUSH_PROMISE if frame.flags & END_HEADERS == 0 => {
                self.unfinished = Some(first);
                return Ok(None);
            }
            HEADERS => Piece::Headers(self.hpack.decode(&mem::take(&mut self.block))?),
            PUSH_PROMISE => return self.hpack.decode(&mem::take(&mut self.block)).map(|_| None),
            RST_STREAM => return Ok(Some(Piece::Reset)),
            _ => return Ok(None),
        };
        if first.flags & END_STREAM != 0 {
            self.ended = Some(first.stream);
        }
        Ok(Some(piece))
    }
}

#[derive(Debug)]
struct Hpack(HpackDecoder);

impl Default for Hpack {
    fn default() -> Hpack {
        // Indexes count from the newest entry, so the table can be larger than the sender's.
        let mut decoder = HpackDecoder::new(MAX_HEADER_BYTES);
        decoder.set_max_header_list_size(Some(MAX_HEADER_BYTES));
        Hpack(decoder)
    }
}

impl Hpack {
    fn decode(&mut self, block: &[u8]) -> Result<Vec<Header>, ParseError> {
        let fields = self.0.decode(block).map_err(|_| ParseError)?;
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(fields.iter().map(|field| (text(field.name()), text(field.value()))).collect())
    }
}
