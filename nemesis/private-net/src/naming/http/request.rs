//! Chooses the name of an HTTP request, and the moment at which to report it.
//!
//! A name is the method and the path, followed by the [operation](super::operation) if many operations share
//! the URL, as in `POST /rpc (transfer)`.
//!
//! A server can execute a request without reading its body, so a request is normally reported at the end of
//! its headers. A `POST` waits for its body, which may name the operation: a server that dispatches on the
//! body has to wait too. Once an endpoint's bodies have turned out to name no operation, its requests no
//! longer wait.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nemesis::{Access, ResponseKind};

use super::json;
use super::operation::{self, Operation};
use crate::naming::stream::{MAX_PREFIX, ParseError, Reader, require};
use crate::naming::{Event, values};

/// The maximum number of endpoints to remember per link. Requests to further endpoints wait for their bodies.
const MAX_ENDPOINTS: usize = 1024;

/// Records for each endpoint, such as `POST /rpc`, whether any of its bodies has named an operation. Clones
/// share the same table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoints(Arc<Mutex<BTreeMap<String, bool>>>);

impl Endpoints {
    fn table(&self) -> MutexGuard<'_, BTreeMap<String, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn may_have_operations(&self, endpoint: &str) -> bool {
        self.table().get(endpoint) != Some(&false)
    }

    fn record(&self, endpoint: &str, has_operation: bool) {
        let mut table = self.table();
        if table.len() < MAX_ENDPOINTS || table.contains_key(endpoint) {
            *table.entry(endpoint.to_owned()).or_default() |= has_operation;
        }
    }
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) method: String,
    /// The method and the path.
    endpoint: String,
    endpoints: Endpoints,
    operation: Option<Operation>,
    /// The start of the body, for as long as it is needed to look for an operation.
    body: Option<Vec<u8>>,
    is_reported: bool,
}

impl Request {
    pub(super) fn new(method: &str, target: &str, endpoints: &Endpoints) -> Result<Request, ParseError> {
        require((1..=20).contains(&method.len()) && method.bytes().all(|byte| byte.is_ascii_uppercase()))?;
        let target = target.split('#').next().unwrap_or_default();
        let (url, query) = target.split_once('?').unwrap_or((target, ""));
        let path = values::remove_from_key(operation::path_of(url).unwrap_or("/"));
        // Only `GET` can carry a GraphQL query in its URL.
        let operation = operation::from_form(query, false)
            .filter(|operation| method == "GET" || operation.access != Access::Read);
        Ok(Request {
            method: method.to_owned(),
            endpoint: values::limit_length(format!("{method} {path}")),
            endpoints: endpoints.clone(),
            operation,
            body: None,
            is_reported: false,
        })
    }

    /// Handles a header, whose name is in lowercase.
    pub(super) fn on_header(&mut self, name: &str, value: &str) {
        if self.operation.is_none() && !self.is_reported {
            self.operation = operation::from_header(name, value);
        }
    }

    pub(super) fn on_end_of_headers(&mut self, events: &mut Vec<Event>) {
        if self.method == "POST" && self.operation.is_none() {
            self.body = Some(Vec::new());
        }
        if self.body.is_none() || !self.endpoints.may_have_operations(&self.endpoint) {
            self.report(events);
        }
    }

    pub(super) fn on_data(&mut self, data: &[u8], events: &mut Vec<Event>) {
        let Some(body) = &mut self.body else { return };
        body.extend(data.iter().take(MAX_PREFIX - body.len()));
        if body.len() == MAX_PREFIX {
            self.on_end(events);
        }
    }

    /// Handles the end of a chunk or frame. A server can act on complete JSON before the body has ended.
    pub(super) fn on_end_of_chunk(&mut self, events: &mut Vec<Event>) {
        if self.body.as_deref().is_some_and(json::is_complete) {
            self.on_end(events);
        }
    }

    pub(super) fn on_end(&mut self, events: &mut Vec<Event>) {
        let Some(body) = self.body.take() else { return };
        let operation = operation::from_body(&body, body.len() == MAX_PREFIX);
        // An empty body says nothing about the endpoint's other bodies.
        if !body.is_empty() {
            self.endpoints.record(&self.endpoint, operation.is_some());
        }
        if !self.is_reported {
            self.operation = operation;
        }
        self.report(events);
    }

    fn report(&mut self, events: &mut Vec<Event>) {
        if !mem::replace(&mut self.is_reported, true) {
            events.push(Event::request(self.name(), self.access()));
        }
    }

    fn name(&self) -> String {
        match &self.operation {
            Some(operation) => values::limit_length(format!("{} ({})", self.endpoint, operation.name)),
            None => self.endpoint.clone(),
        }
    }

    fn access(&self) -> Access {
        match (&self.operation, self.method.as_str()) {
            (Some(operation), _) => operation.access,
            (None, "GET" | "HEAD" | "OPTIONS") => Access::Read,
            (None, _) => Access::Write,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) status: u16,
    event_stream: Option<EventStream>,
}

/// Finds the server-sent events in a body.
#[derive(Debug, Default)]
struct EventStream {
    request_name: String,
    reader: Reader,
    has_data: bool,
}

impl Response {
    /// Handles a header, whose name is in lowercase.
    pub(super) fn on_header(&mut self, name: &str, value: &str) {
        match name {
            ":status" => self.status = value.parse().unwrap_or_default(),
            "content-type" if value.starts_with("text/event-stream") => {
                self.event_stream = Some(EventStream::default());
            }
            _ => {}
        }
    }

    pub(super) fn on_end_of_headers(&mut self, request: &mut Request) -> Event {
        // If the request is still waiting for its body, the server evidently doesn't need it.
        if request.body.take().is_some() {
            request.endpoints.record(&request.endpoint, false);
        }
        request.is_reported = true;
        if let Some(stream) = &mut self.event_stream {
            stream.request_name = request.name();
        }
        let kind = match self.status {
            204 | 304 => ResponseKind::Empty,
            400.. => ResponseKind::error(request.access()),
            _ => ResponseKind::Content,
        };
        Event::response(request.name(), kind)
    }

    pub(super) fn on_data(&mut self, mut data: &[u8], events: &mut Vec<Event>) {
        let Some(stream) = &mut self.event_stream else { return };
        // A blank line ends an event. An event without data only keeps the connection alive.
        while let Some(line) = stream.reader.line(&mut data) {
            stream.has_data |= line.starts_with(b"data");
            if line.is_empty() && mem::take(&mut stream.has_data) {
                events.push(streamed_message(&stream.request_name));
            }
        }
    }
}

/// Returns the event for a message that the server sends later in its response to a request.
pub(super) fn streamed_message(request_name: &str) -> Event {
    Event::message(format!("message in {request_name}"))
}
