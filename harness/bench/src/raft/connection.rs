//! The benchmark's connection to a node: unary gRPC calls directly on HTTP/2.
//!
//! The clients run on the same machine as the servers. A general-purpose gRPC client, with its request queue
//! and per-call tasks, would take too much CPU time away from the nodes.

use std::error::Error;
use std::net::SocketAddr;

use bytes::{BufMut as _, Bytes};
use h2::client::{Builder, SendRequest};
use http::header::{CONTENT_TYPE, HeaderValue, TE};
use http::{HeaderMap, Method, Request, Uri};
use prost::Message;
use tokio::net::TcpStream;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status};

/// The size of a gRPC message header: a compression flag and a 4-byte length.
const PREFIX: usize = 5;
/// The HTTP/2 connection flow-control window, in bytes.
const WINDOW: u32 = 4 << 20;

/// An HTTP/2 connection that calls a single gRPC method. Clones share the connection.
#[derive(Clone)]
pub(super) struct Connection {
    sender: SendRequest<Bytes>,
    method: Uri,
}

impl Connection {
    /// Connects to a node. `path` names the method.
    pub(super) async fn open(address: SocketAddr, path: &str) -> Result<Connection, Status> {
        let method = format!("http://{address}{path}").parse().map_err(broken)?;
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let mut settings = Builder::new();
        settings.initial_connection_window_size(WINDOW);
        let (sender, connection) = settings.handshake(socket).await.map_err(broken)?;
        // The task's result can be ignored, because connection errors also fail the calls.
        tokio::spawn(connection);
        Ok(Connection { sender, method })
    }

    /// Sends a request without retrying, and drains the response.
    pub(super) async fn call(&mut self, request: &impl Message) -> Result<(), Status> {
        let mut head = Request::new(());
        *head.method_mut() = Method::POST;
        *head.uri_mut() = self.method.clone();
        head.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        head.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await.map_err(broken)?;
        let (response, mut body) = self.sender.send_request(head, false).map_err(broken)?;
        body.send_data(framed(request), true).map_err(broken)?;

        let (head, mut body) = response.await.map_err(broken)?.into_parts();
        let mut received = 0;
        while let Some(data) = body.data().await {
            let length = data.map_err(broken)?.len();
            body.flow_control().release_capacity(length).map_err(broken)?;
            received += length;
        }
        // Fall back to the headers if there are no trailers, because gRPC puts the status of an immediate
        // error there.
        let trailers = body.trailers().await.map_err(broken)?;
        check(&trailers.unwrap_or(head.headers), received)
    }
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("the requests of the benchmark are short"));
    message.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}

/// Checks that the response has an OK status and contains a message.
fn check(headers: &HeaderMap, received: usize) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        Some(_) if received >= PREFIX => Ok(()),
        _ => Err(Status::internal("the response lacks a message or a status")),
    }
}

fn broken(error: impl Error) -> Status {
    Status::unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_succeeds_only_with_a_message_and_status_zero() {
        let status = |code| HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static(code))]);
        assert!(check(&status("0"), 30).is_ok());
        assert_eq!(check(&status("14"), 30).unwrap_err().code(), Code::Unavailable);
        assert!(check(&status("0"), 0).is_err());
        assert!(check(&HeaderMap::new(), 30).is_err());
    }
}
