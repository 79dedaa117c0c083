//! Names HTTP requests, and finds the messages of HTTP/1. [`v2`] parses HTTP/2, and [`request`] chooses the
//! names for both versions.
//!
//! A response is reported at the end of its headers. Interim responses, such as `100 Continue`, don't count.
//! Each server-sent event is a message of its own.

mod graphql;
mod json;
mod operation;
mod request;
mod v2;

use std::collections::VecDeque;
use std::mem;

pub(crate) use self::request::Endpoints;
use self::request::{Request, Response};
pub(super) use self::v2::Http2;
use super::Event;
use super::stream::{ParseError, Parser, Reader, decimal, enqueue, require, take_up_to};

#[derive(Debug)]
pub(super) struct Http {
    client: Messages,
    server: Messages,
    endpoints: Endpoints,
    /// True once a request line has shown that this is HTTP.
    recognized: bool,
    /// The requests that await a response, oldest first. The client may still be sending the newest request.
    pending: VecDeque<Request>,
    /// The response that the server is sending.
    response: Response,
    upgrades_to_http2: bool,
    upgraded: Option<Box<Http2>>,
}

impl Parser for Http {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        if let Some(http2) = &mut self.upgraded {
            return http2.client_sent(input, events);
        }
        while let Some(piece) = self.client.read(&mut input)? {
            // No request is pending if the server has responded without waiting for the whole request.
            match (piece, self.pending.back_mut()) {
                (Piece::StartLine(line), _) => {
                    enqueue(&mut self.pending, parse_request_line(&line, &self.endpoints)?)?;
                    self.recognized = true;
                }
                (_, None) => {}
                (Piece::Header(name, value), Some(request)) => request.on_header(&name, &value),
                (Piece::EndOfHeaders, Some(request)) => request.on_end_of_headers(events),
                (Piece::Data(data), Some(request)) => request.on_data(data, events),
                (Piece::EndOfChunk, Some(request)) => request.on_end_of_chunk(events),
                (Piece::End, Some(request)) => request.on_end(events),
            }
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        require(self.recognized)?;
        while self.upgraded.is_none()
            && let Some(piece) = self.server.read(&mut input)?
        {
            match piece {
                Piece::StartLine(line) => self.on_status_line(&line)?,
                Piece::Header(name, value) => {
                    self.upgrades_to_http2 |= name == "upgrade" && value == "h2c";
                    self.response.on_header(&name, &value);
                }
                Piece::EndOfHeaders => self.on_response(events)?,
                Piece::Data(data) => self.response.on_data(data, events),
                Piece::EndOfChunk | Piece::End => {}
            }
        }
        self.upgraded.as_mut().map_or(Ok(()), |http2| http2.server_sent(input, events))
    }

    fn is_recognized(&self) -> bool {
        self.recognized
    }
}

impl Http {
    pub(super) fn new(endpoints: Endpoints) -> Http {
        Http {
            client: Messages::default(),
            server: Messages::default(),
            endpoints,
            recognized: false,
            pending: VecDeque::new(),
            response: Response::default(),
            upgrades_to_http2: false,
            upgraded: None,
        }
    }

    fn on_status_line(&mut self, line: &str) -> Result<(), ParseError> {
        require(line.starts_with("HTTP/1."))?;
        self.response = Response::default();
        self.response.status = decimal(line.split(' ').nth(1).ok_or(ParseError)?.as_bytes())?;
        self.upgrades_to_http2 = false;
        let method = &self.pending.front().ok_or(ParseError)?.method;
        // Unless a header says otherwise, the body lasts until the connection closes.
        let has_no_body = matches!(self.response.status, ..200 | 204 | 304) || method == "HEAD";
        self.server.body = if has_no_body { Body::Forbidden } else { Body::Length(usize::MAX) };
        Ok(())
    }

    fn on_response(&mut self, events: &mut Vec<Event>) -> Result<(), ParseError> {
        let is_upgrade = self.response.status == 101;
        if self.response.status < 200 && !is_upgrade {
            return Ok(());
        }
        let mut request = self.pending.pop_front().ok_or(ParseError)?;
        if is_upgrade && self.upgrades_to_http2 {
            self.upgraded = Some(Box::new(Http2::upgraded(self.endpoints.clone(), request)));
            return Ok(());
        }
        events.push(self.response.on_end_of_headers(&mut request));
        // Stop parsing after another upgrade or a `CONNECT`, because the rest of the connection is not HTTP.
        require(!is_upgrade && request.method != "CONNECT")
    }
}

fn parse_request_line(line: &str, endpoints: &Endpoints) -> Result<Request, ParseError> {
    let (method, rest) = line.split_once(' ').ok_or(ParseError)?;
    let (target, version) = rest.split_once(' ').ok_or(ParseError)?;
    require(version.starts_with("HTTP/1."))?;
    Request::new(method, target, endpoints)
}

/// Splits the messages in one direction into pieces.
#[derive(Debug, Default)]
struct Messages {
    reader: Reader,
    part: Part,
    body: Body,
}

enum Piece<'a> {
    StartLine(String),
    /// A header's name in lowercase, and its value.
    Header(String, String),
    EndOfHeaders,
    Data(&'a [u8]),
    EndOfChunk,
    End,
}

/// The next part of a message. A body or chunk has the number of bytes that remain.
#[derive(Clone, Copy, Debug, Default)]
enum Part {
    #[default]
    StartLine,
    Headers,
    Body(usize),
    ChunkSize,
    Chunk(usize),
    Trailers,
}

#[derive(Debug, Default)]
enum Body {
    #[default]
    Absent,
    /// The message has no body, whatever its headers say.
    Forbidden,
    Length(usize),
    Chunked,
}

impl Messages {
    /// Returns the next piece, or `None` if it needs more input.
    fn read<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<Piece<'a>>, ParseError> {
        loop {
            match &mut self.part {
                Part::Body(0) => {
                    self.part = Part::StartLine;
                    return Ok(Some(Piece::End));
                }
                Part::Body(remaining) | Part::Chunk(remaining) if *remaining > 0 => {
                    let data = take_up_to(input, remaining);
                    return Ok((!data.is_empty()).then_some(Piece::Data(data)));
                }
                _ => {}
            }
            let Some(line) = self.reader.line(input) else { return Ok(None) };
            if let Some(piece) = self.on_line(&String::from_utf8_lossy(&line))? {
                return Ok(Some(piece));
            }
        }
    }

    fn on_line(&mut self, line: &str) -> Result<Option<Piece<'static>>, ParseError> {
        match self.part {
            // Some clients send an extra newline after a body.
            Part::StartLine if !line.is_empty() => {
                self.part = Part::Headers;
                return Ok(Some(Piece::StartLine(line.to_owned())));
            }
            Part::Headers if line.is_empty() => {
                self.part = match mem::take(&mut self.body) {
                    Body::Absent | Body::Forbidden => Part::Body(0),
                    Body::Length(length) => Part::Body(length),
                    Body::Chunked => Part::ChunkSize,
                };
                return Ok(Some(Piece::EndOfHeaders));
            }
            Part::Headers => {
                let (name, value) = line.split_once(':').unwrap_or_default();
                let name = name.to_ascii_lowercase();
                self.on_header(&name, value.trim())?;
                return Ok(Some(Piece::Header(name, value.trim().to_owned())));
            }
            Part::ChunkSize => {
                let digits = line.split(';').next().unwrap_or_default().trim();
                self.part = match usize::from_str_radix(digits, 16).map_err(|_| ParseError)? {
                    0 => Part::Trailers,
                    size => Part::Chunk(size),
                };
            }
            Part::Chunk(_) => {
                self.part = Part::ChunkSize;
                return Ok(Some(Piece::EndOfChunk));
            }
            Part::Trailers if line.is_empty() => self.part = Part::Body(0),
            Part::StartLine | Part::Trailers | Part::Body(_) => {}
        }
        Ok(None)
    }

    fn on_header(&mut self, name: &str, value: &str) -> Result<(), ParseError> {
        if matches!(self.body, Body::Forbidden | Body::Chunked) {
            return Ok(());
        }
        if name == "content-length" {
            self.body = Body::Length(decimal(value.as_bytes())?);
        } else if name == "transfer-encoding" && value.to_ascii_lowercase().ends_with("chunked") {
            self.body = Body::Chunked;
        }
        Ok(())
    }
}
