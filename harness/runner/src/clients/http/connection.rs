//! A client's HTTP/1.1 connection to its node, which is reused across requests.

use std::net::SocketAddr;

use bytes::Bytes;
use connection::Transport;
use http::Response;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;

use super::AnyError;
use super::request::Request;

/// The maximum size of a response body, in bytes.
const MAX_BODY: usize = 64 << 20;

pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

impl Connection {
    /// Reuses `old` if it can take another request, and otherwise opens a new connection.
    pub(super) async fn ready(
        old: Option<Connection>,
        transport: &Transport,
        address: SocketAddr,
    ) -> Result<Connection, AnyError> {
        if let Some(mut connection) = old
            && connection.sender.ready().await.is_ok()
        {
            return Ok(connection);
        }
        let stream = transport.connect(address).await?;
        let (sender, task) = handshake(TokioIo::new(stream)).await?;
        Ok(Connection { sender, _task: AbortOnDropHandle::new(tokio::spawn(task)) })
    }

    pub(super) async fn exchange(&mut self, request: Request) -> Result<Response<String>, AnyError> {
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_BODY).collect().await?.to_bytes();
        Ok(Response::from_parts(head, String::from_utf8_lossy(&body).into_owned()))
    }
}
