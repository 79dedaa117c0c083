//! An HTTP/1.1 client for a stream that the caller has opened.
//!
//! Nothing is retried, and no request is written before [`Connection::exchange`] is called. An earlier error
//! therefore proves that the server didn't receive the request. The caller sets the timeouts.

use std::error::Error;
use std::io;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, HOST};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::connection::transport::{PROBE_TIMEOUT, Stream};

/// A connection that can be reused across requests. Dropping it closes the stream.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

impl Connection {
    /// Starts to use `stream` for HTTP, without sending anything.
    pub(crate) async fn open(stream: Stream) -> io::Result<Connection> {
        let (sender, task) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Connection { sender, _task: AbortOnDropHandle::new(tokio::spawn(task)) })
    }

    /// Waits until the connection can take another request. Returns false if it has been closed.
    pub(crate) async fn is_reusable(&mut self) -> bool {
        self.sender.ready().await.is_ok()
    }

    /// Sends a request, and reads the whole response. Fails if the body is longer than `max_bytes`.
    pub(crate) async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        max_bytes: usize,
    ) -> Result<Response<String>, Box<dyn Error + Send + Sync>> {
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, max_bytes).collect().await?.to_bytes();
        Ok(Response::from_parts(head, String::from_utf8_lossy(&body).into_owned()))
    }
}

/// Sends a GET request, and returns the status and the first `max_bytes` of the body. If `max_bytes` is 0, it
/// doesn't wait for the body.
pub(crate) async fn get(
    stream: Stream,
    host: &str,
    path: &str,
    max_bytes: usize,
) -> io::Result<(StatusCode, String)> {
    let request = Request::get(path).header(HOST, host).header(CONNECTION, "close");
    let request = request.body(Full::default()).map_err(io::Error::other)?;
    let mut connection = Connection::open(stream).await?;
    let response = connection.sender.send_request(request).await.map_err(io::Error::other)?;
    let (head, mut body) = response.into_parts();

    let mut bytes = Vec::new();
    while bytes.len() < max_bytes
        && let Some(frame) = body.frame().await
    {
        if let Some(data) = frame.map_err(io::Error::other)?.data_ref() {
            bytes.extend_from_slice(data);
        }
    }
    bytes.truncate(max_bytes);

    // Drain the response, because servers log an error if the connection is reset while they are writing.
    tokio::spawn(timeout(PROBE_TIMEOUT, async move {
        while let Some(Ok(_)) = body.frame().await {}
        drop(connection);
    }));
    Ok((head.status, String::from_utf8_lossy(&bytes).into_owned()))
}
