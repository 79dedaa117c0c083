//! The protocol `http`: each op is one request, as the system file describes it.
//!
//! A request is sent once, and no redirect is followed. It has failed only if it was not sent, or if the file says so of
//! its status. Any other status, a timeout or a broken connection leaves the outcome open.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use connection::Transport;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::{Answered, Asked};
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use nemesis::NodeId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use system_file::{HttpRequest, fill_arguments};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use workload::application::{self, text_of};
use workload::registry::Entry;

use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::{self, ClientError, PendingOp, Protocol};
use crate::cluster::probe::Listening;
use crate::settings::layout::Ports;
use crate::settings::plan::Reads;

/// The longest body of a response, in bytes.
const MAX_BODY: usize = 64 << 20;

/// What is encoded in a path or a query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The request for one op, from that of its kind.
fn request_for(
    kind: &HttpRequest,
    arguments: &Value,
    host: impl Display,
) -> Result<http::Request<Full<Bytes>>, AnyError> {
    let in_path = |value: &Value| utf8_percent_encode(&text_of(value), RESERVED).to_string();
    let path = fill_arguments(&kind.path, arguments, in_path);
    // No encoding keeps a server from resolving these.
    if path.split('?').take(1).flat_map(|path| path.split('/')).any(|segment| matches!(segment, "." | "..")) {
        return Err(format!("{path} would lead to another path").into());
    }
    let mut request = http::Request::builder().method(&kind.method).uri(path).header(HOST, host.to_string());
    let mut body = Bytes::new();
    if let Some(template) = &kind.body {
        request = request.header(CONTENT_TYPE, "application/json");
        body = fill_json(template, arguments).to_string().into();
    }
    let mut request = request.body(Full::new(body))?;
    for (name, text) in &kind.headers {
        request.headers_mut().insert(name, HeaderValue::try_from(fill_arguments(text, arguments, text_of))?);
    }
    Ok(request)
}

/// A string that is only a placeholder becomes the argument, with its type.
fn fill_json(template: &Value, arguments: &Value) -> Value {
    match template {
        Value::String(text) => {
            let name = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
            let whole = name.and_then(|name| arguments.get(name));
            whole.cloned().unwrap_or_else(|| fill_arguments(text, arguments, text_of).into())
        }
        Value::Array(elements) => elements.iter().map(|element| fill_json(element, arguments)).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), fill_json(field, arguments))).collect()
        }
        other => other.clone(),
    }
}

/// Whether a failure with this status comes from a service that works. Errors of the server, of the login and of rate limits
/// do not, and neither do redirects.
fn is_about_data(status: StatusCode) -> bool {
    let is_about_access = [401, 403, 405, 407, 408, 421, 429].contains(&status.as_u16());
    status.is_success() || (status.is_client_error() && !is_about_access)
}

/// The protocol, with the requests of one system file.
pub(crate) struct Http {
    pub(crate) requests: Arc<BTreeMap<String, HttpRequest>>,
    /// The node that is assumed to lead.
    pub(crate) primary: NodeId,
    pub(crate) transport: Transport,
}

impl Protocol for Http {
    fn client(&self, _: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        let transport = self.transport.clone();
        Box::new(Client {
            requests: Arc::clone(&self.requests),
            transport,
            address: endpoints.client,
            connection: None,
        })
    }

    fn serves(&self, workload: &Entry) -> bool {
        workload.name() == application::NAME
    }

    fn workloads(&self) -> &'static [workload::Name] {
        &[]
    }

    fn ports(&self) -> Ports {
        Ports::starting_at(8000)
    }

    fn reads_locally(&self) -> bool {
        false
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(Listening::new(node, Some(self.primary), endpoints.client).by(self.transport.clone()))
    }
}

struct Client {
    requests: Arc<BTreeMap<String, HttpRequest>>,
    transport: Transport,
    address: SocketAddr,
    connection: Option<Connection>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

type AnyError = Box<dyn std::error::Error + Send + Sync>;

impl protocol::Client for Client {
    fn ask<'a>(&'a mut self, pending: &'a mut dyn PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.carry_out(pending).boxed()
    }
}

impl Client {
    async fn carry_out(&mut self, pending: &mut dyn PendingOp) -> Result<(), ClientError> {
        let (_, Asked { f, value }) = pending.asked();
        let limit = pending.timeout();
        let deadline = Instant::now() + limit;
        let late = |_| Err(AnyError::from(format!("no answer within {limit:?}")));

        let prepared = timeout_at(deadline, self.prepare(&f, &value)).await.unwrap_or_else(late);
        let (mut connection, request) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => {
                pending.failed(format!("not sent: {error}"));
                return Ok(());
            }
        };
        let (status, body) = match timeout_at(deadline, connection.exchange(request)).await {
            Ok(Ok(response)) => response,
            lost => {
                let timed_out = || format!("no answer within {limit:?}");
                pending.unknown(
                    lost.ok().and_then(Result::err).map_or_else(timed_out, |error| error.to_string()),
                );
                return Ok(());
            }
        };
        self.connection = Some(connection);

        let HttpRequest { ok, fail, .. } = &self.requests[&f];
        let text = String::from_utf8_lossy(&body);
        let why = || format!("{status} {:.200}", text.trim()).trim_end().to_owned();
        if fail.contains(&status.as_u16()) && is_about_data(status) {
            pending.refused(why());
        } else if fail.contains(&status.as_u16()) {
            pending.failed(why());
        } else if ok.contains(&status.as_u16()) {
            let as_text = |_| if text.is_empty() { Value::Null } else { text.as_ref().into() };
            let result = Some(serde_json::from_str(&text).unwrap_or_else(as_text));
            return pending.answered(&Answered { value, result });
        } else {
            pending.unknown(why());
        }
        Ok(())
    }

    /// The request for an op, and a connection that can take it.
    async fn prepare(
        &mut self,
        f: &str,
        arguments: &Value,
    ) -> Result<(Connection, http::Request<Full<Bytes>>), AnyError> {
        let request = request_for(&self.requests[f], arguments, self.transport.host(self.address))?;
        if let Some(mut connection) = self.connection.take()
            && connection.sender.ready().await.is_ok()
        {
            return Ok((connection, request));
        }
        let stream = self.transport.connect(self.address).await?;
        let (sender, task) = handshake(TokioIo::new(stream)).await?;
        Ok((Connection { sender, _task: AbortOnDropHandle::new(tokio::spawn(task)) }, request))
    }
}

impl Connection {
    async fn exchange(
        &mut self,
        request: http::Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), AnyError> {
        let response = self.sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_BODY).collect().await?;
        Ok((status, body.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, Method};
    use serde_json::json;

    use super::*;

    fn request(headers: &[(&'static str, &str)]) -> HttpRequest {
        let mut request = HttpRequest::default();
        request.method = Method::PUT;
        request.path = "/seats/{name}?row={row}".to_owned();
        request.headers =
            headers.iter().map(|(name, text)| (HeaderName::from_static(name), (*text).to_owned())).collect();
        request.body = Some(json!({ "row": "{row}", "names": ["to {name}"], "fixed": 1 }));
        request
    }

    const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 80);

    #[tokio::test]
    async fn arguments_are_encoded_for_their_place() {
        let arguments = json!({ "name": "a/b?\"{row} é", "row": -7 });
        let sent = request_for(&request(&[("key", "k{row}")]), &arguments, ADDRESS).unwrap();
        assert_eq!(sent.uri(), "/seats/a%2Fb%3F%22%7Brow%7D%20%C3%A9?row=-7");
        assert_eq!(sent.headers()["key"], "k-7");
        let body: Value =
            serde_json::from_slice(&sent.into_body().collect().await.unwrap().to_bytes()).unwrap();
        assert_eq!(body, json!({ "row": -7, "names": ["to a/b?\"{row} é"], "fixed": 1 }));
    }

    #[test]
    fn only_a_working_service_refuses() {
        let is_refusal = |status| is_about_data(StatusCode::from_u16(status).unwrap());
        assert!([404, 409, 412, 422].into_iter().all(is_refusal));
        assert!(![302, 401, 429, 500, 503].into_iter().any(is_refusal));
    }

    #[test]
    fn argument_cannot_add_a_header_or_leave_its_path() {
        assert!(request_for(&request(&[]), &json!({ "name": "..", "row": 1 }), ADDRESS).is_err());
        let arguments = json!({ "name": "a\r\nAdmin: 1", "row": 1 });
        assert!(request_for(&request(&[("key", "{name}")]), &arguments, ADDRESS).is_err());
    }
}
