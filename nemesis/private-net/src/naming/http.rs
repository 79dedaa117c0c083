//! Names HTTP/1 requests by method and path. Headers and bodies are read only to find where a message ends.
//!
//! A message is reported at its first line. The end of a request would be too late for a fault, because a
//! server can execute it without reading its body. Interim responses, such as `100 Continue`, don't count.

use std::collections::VecDeque;
use std::mem;

use super::stream::{ParseError, Parser, Reader, Responses, decimal, enqueue, require};
use super::values;

#[derive(Debug, Default)]
pub(super) struct Http {
    client: Messages,
    server: Messages,
    /// True once a request line has shown that this is HTTP.
    recognized: bool,
    /// The requests that await a response, oldest first. The client may still be sending the newest request.
    pending: VecDeque<Request>,
}

#[derive(Debug)]
struct Request {
    method: String,
    name: String,
}

impl Parser for Http {
    fn client_sent(&mut self, mut input: &[u8], names: &mut Vec<String>) -> Result<(), ParseError> {
        while !input.is_empty() {
            let Some(line) = self.client.advance(&mut input)? else { continue };
            let request = parse_request_line(&line)?;
            self.recognized = true;
            names.push(request.name.clone());
            enqueue(&mut self.pending, request)?;
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], responses: &mut Responses) -> Result<(), ParseError> {
        require(self.recognized)?;
        while !input.is_empty() {
            let Some(line) = self.server.advance(&mut input)? else { continue };
            require(line.starts_with("HTTP/1."))?;
            let status: u16 = decimal(line.split(' ').nth(1).ok_or(ParseError)?.as_bytes())?;
            if status < 200 && status != 101 {
                self.server.body = Body::Forbidden;
                continue;
            }
            let request = self.pending.pop_front().ok_or(ParseError)?;
            let no_content = matches!(status, 204 | 304);
            responses.push(request.name, no_content && request.method == "GET");

            // Stop parsing after an upgrade or a `CONNECT`, because the rest of the connection is not HTTP/1.
            require(status != 101 && request.method != "CONNECT")?;
            // Unless a header says otherwise, the body lasts until the connection closes.
            self.server.body = if no_content || request.method == "HEAD" {
                Body::Forbidden
            } else {
                Body::Length(usize::MAX)
            };
        }
        Ok(())
    }
}

fn parse_request_line(line: &str) -> Result<Request, ParseError> {
    let (method, rest) = line.split_once(' ').ok_or(ParseError)?;
    let (target, version) = rest.split_once(' ').ok_or(ParseError)?;
    require(version.starts_with("HTTP/1."))?;
    require((1..=20).contains(&method.len()) && method.bytes().all(|byte| byte.is_ascii_uppercase()))?;

    let mut path = target.split(['?', '#']).next().unwrap_or_default();
    // Reduce an absolute URL, as sent to a proxy, to its path. The rest may contain a password.
    if !path.starts_with('/') {
        let address = path.split_once("://").map_or("", |(_, address)| address);
        path = address.find('/').map_or("/", |slash| &address[slash..]);
    }
    let name = values::limit_length(format!("{method} {}", values::remove_from_key(path)));
    Ok(Request { method: method.to_owned(), name })
}

/// Finds the message boundaries in one direction.
#[derive(Debug, Default)]
struct Messages {
    reader: Reader,
    part: Part,
    body: Body,
}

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
    /// Reads at most one line, body or chunk. Returns the line if it starts a message.
    fn advance(&mut self, input: &mut &[u8]) -> Result<Option<String>, ParseError> {
        let bytes = match self.part {
            Part::Body(length) | Part::Chunk(length) => self.reader.message(input, length),
            _ => self.reader.line(input),
        };
        let Some(bytes) = bytes else { return Ok(None) };
        self.part = match self.part {
            // Some clients send an extra newline after a body.
            Part::StartLine if bytes.is_empty() => return Ok(None),
            Part::StartLine => {
                self.part = Part::Headers;
                return Ok(Some(String::from_utf8_lossy(&bytes).into_owned()));
            }
            Part::Headers if bytes.is_empty() => match mem::take(&mut self.body) {
                Body::Absent | Body::Forbidden | Body::Length(0) => Part::StartLine,
                Body::Length(length) => Part::Body(length),
                Body::Chunked => Part::ChunkSize,
            },
            Part::Headers => {
                self.on_header(&bytes.to_ascii_lowercase())?;
                Part::Headers
            }
            Part::ChunkSize => {
                let line = String::from_utf8_lossy(&bytes);
                let digits = line.split(';').next().unwrap_or_default().trim();
                match usize::from_str_radix(digits, 16).map_err(|_| ParseError)? {
                    0 => Part::Trailers,
                    size => Part::Chunk(size.saturating_add("\r\n".len())),
                }
            }
            Part::Chunk(_) => Part::ChunkSize,
            Part::Trailers if !bytes.is_empty() => Part::Trailers,
            Part::Trailers | Part::Body(_) => Part::StartLine,
        };
        Ok(None)
    }

    fn on_header(&mut self, header: &[u8]) -> Result<(), ParseError> {
        if matches!(self.body, Body::Forbidden | Body::Chunked) {
            return Ok(());
        }
        if let Some(length) = header.strip_prefix(b"content-length:") {
            self.body = Body::Length(decimal(length.trim_ascii())?);
        } else if header.starts_with(b"transfer-encoding:") && header.ends_with(b"chunked") {
            self.body = Body::Chunked;
        }
        Ok(())
    }
}
