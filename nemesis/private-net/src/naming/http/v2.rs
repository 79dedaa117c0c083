//! Names the requests of cleartext HTTP/2 (RFC 9113), and gRPC calls.
//!
//! A gRPC call is named by its method, as in `POST /shop.Orders/Create`. The request is reported at its
//! headers, and the response at the server's first message. On a stream, each later message is reported too.
//! It is a response if the client spoke last.

mod frames;

use std::collections::BTreeMap;
use std::mem;

use nemesis::{Access, ResponseKind};

use self::frames::{Frames, Header, Piece};
use super::request::{Endpoints, Request, Response, streamed_message};
use crate::naming::stream::{ParseError, Parser, Reader, require, take_up_to};
use crate::naming::{Event, values};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The maximum number of open streams. A connection with more streams is no longer parsed.
const MAX_STREAMS: usize = 1024;
/// The length of the compression flag and the length that precede a gRPC message.
const GRPC_PREFIX: usize = 5;

#[derive(Debug)]
pub(in crate::naming) struct Http2 {
    /// The part of the client's preface that has yet to arrive.
    preface: &'static [u8],
    client: Frames,
    server: Frames,
    endpoints: Endpoints,
    streams: BTreeMap<u32, Stream>,
    last_stream_id: u32,
}

#[derive(Debug)]
enum Stream {
    /// A plain HTTP request, and its response once the final headers have arrived.
    Plain(Request, Option<Response>),
    Grpc(Call),
}

#[derive(Debug, Default)]
struct Call {
    name: String,
    access: Access,
    client: GrpcMessages,
    server: GrpcMessages,
    has_first_message: bool,
    awaits_response: bool,
    /// True if the server has reported success.
    is_ok: bool,
}

impl Parser for Http2 {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        let start = take_up_to(&mut input, &mut self.preface.len());
        self.preface = self.preface.strip_prefix(start).ok_or(ParseError)?;
        while let Some((id, piece)) = self.client.read(&mut input)? {
            match (piece, self.streams.get_mut(&id)) {
                // Headers on an older stream are trailers.
                (Piece::Headers(headers), _) if id > self.last_stream_id => {
                    self.open(id, &headers, events)?;
                }
                (Piece::Reset, _) => _ = self.streams.remove(&id),
                (Piece::Data(data), Some(Stream::Grpc(call))) => call.client_sent(data, events),
                (Piece::Data(data), Some(Stream::Plain(request, _))) => request.on_data(data, events),
                (Piece::EndOfFrame, Some(Stream::Plain(request, _))) => request.on_end_of_chunk(events),
                (Piece::EndOfStream, Some(Stream::Plain(request, _))) => request.on_end(events),
                _ => {}
            }
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        while let Some((id, piece)) = self.server.read(&mut input)? {
            match (piece, self.streams.get_mut(&id)) {
                (Piece::Headers(headers), Some(Stream::Plain(request, slot @ None))) => {
                    let mut response = Response::default();
                    for (name, value) in &headers {
                        response.on_header(name, value);
                    }
                    if response.status >= 200 {
                        events.push(response.on_end_of_headers(request));
                        *slot = Some(response);
                    }
                }
                (Piece::Data(data), Some(Stream::Plain(_, Some(response)))) => response.on_data(data, events),
                (Piece::Data(data), Some(Stream::Grpc(call))) => call.server_sent(data, events),
                (Piece::Headers(headers), Some(Stream::Grpc(call))) => {
                    call.is_ok = headers.iter().any(|(name, value)| name == "grpc-status" && value == "0");
                }
                // A failed call has only a status. So does a stream without messages.
                (Piece::EndOfStream, Some(Stream::Grpc(call))) if call.awaits_response => {
                    let kind =
                        if call.is_ok { ResponseKind::Empty } else { ResponseKind::error(call.access) };
                    events.push(Event::response(mem::take(&mut call.name), kind));
                    self.streams.remove(&id);
                }
                (Piece::EndOfStream | Piece::Reset, _) => _ = self.streams.remove(&id),
                _ => {}
            }
        }
        Ok(())
    }

    fn is_recognized(&self) -> bool {
        self.preface.is_empty() || self.server.has_settings()
    }
}

impl Http2 {
    pub(in crate::naming) fn new(endpoints: Endpoints) -> Http2 {
        Http2 {
            preface: PREFACE,
            client: Frames::default(),
            server: Frames::default(),
            endpoints,
            streams: BTreeMap::new(),
            last_stream_id: 0,
        }
    }

    /// Continues a connection after an HTTP/1 request has upgraded it. That request becomes stream 1.
    pub(super) fn upgraded(endpoints: Endpoints, request: Request) -> Http2 {
        let streams = BTreeMap::from([(1, Stream::Plain(request, None))]);
        Http2 { streams, last_stream_id: 1, ..Http2::new(endpoints) }
    }

    fn open(&mut self, id: u32, headers: &[Header], events: &mut Vec<Event>) -> Result<(), ParseError> {
        require(self.streams.len() < MAX_STREAMS)?;
        self.last_stream_id = id;
        let header = |wanted| headers.iter().find(|(name, _)| name == wanted).map_or("", |(_, value)| value);
        let path = header(":path");

        // A gRPC path has no values, so it is kept as it is.
        let is_grpc = header("content-type").split(['+', ';']).next() == Some("application/grpc")
            && path.matches('/').count() == 2
            && path.chars().all(|c| c.is_ascii_alphanumeric() || "/._".contains(c));
        let stream = if is_grpc {
            let name = values::limit_length(format!("POST {path}"));
            let is_read = path.starts_with("/grpc.health.") || path.starts_with("/grpc.reflection.");
            let access = if is_read { Access::Read } else { Access::Unknown };
            events.push(Event::request(name.clone(), access));
            Stream::Grpc(Call { name, access, awaits_response: true, ..Call::default() })
        } else {
            let mut request = Request::new(header(":method"), path, &self.endpoints)?;
            for (name, value) in headers {
                request.on_header(name, value);
            }
            request.on_end_of_headers(events);
            Stream::Plain(request, None)
        };
        self.streams.insert(id, stream);
        Ok(())
    }
}

impl Call {
    fn client_sent(&mut self, mut data: &[u8], events: &mut Vec<Event>) {
        while self.client.next_length(&mut data).is_some() {
            // The first message belongs to the request, unless the server has already responded.
            let is_first = !mem::replace(&mut self.has_first_message, true);
            if !(is_first && self.awaits_response) {
                events.push(Event::message(self.name.clone()));
            }
            self.awaits_response = true;
        }
    }

    fn server_sent(&mut self, mut data: &[u8], events: &mut Vec<Event>) {
        while let Some(length) = self.server.next_length(&mut data) {
            events.push(if mem::take(&mut self.awaits_response) {
                Event::response(self.name.clone(), ResponseKind::success(length == 0))
            } else {
                streamed_message(&self.name)
            });
        }
    }
}

/// Finds the gRPC messages in one direction of a stream. They are independent of the frames.
#[derive(Debug, Default)]
struct GrpcMessages {
    prefix: Reader,
    /// The number of bytes that remain of the current message.
    remaining: usize,
}

impl GrpcMessages {
    /// Reads up to the start of the next message, and returns its length.
    fn next_length(&mut self, data: &mut &[u8]) -> Option<usize> {
        take_up_to(data, &mut self.remaining);
        let [_is_compressed, length @ ..] = self.prefix.header::<GRPC_PREFIX>(data)?;
        self.prefix = Reader::default();
        self.remaining = u32::from_be_bytes(length) as usize;
        Some(self.remaining)
    }
}
