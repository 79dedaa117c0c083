//! Distinguishes a peer that rejects this node's TLS setup from a peer that is down.
//!
//! This matters to a node with an empty data directory, because a running peer may know that this member has
//! voted before. The gRPC error does not show the difference: in TLS 1.3, a server rejects a certificate
//! after the client has finished its handshake, and the library then reports only a closed connection.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::dial::{dial, handshake};
use super::{Route, Tls};

/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first byte of a TLS alert.
const ALERT: u8 = 21;

impl Route {
    /// Probes the peer with a new connection. Returns an explanation if the peer is running but its TLS setup
    /// is incompatible with this node's.
    pub(crate) async fn refusal(&self, tls: Option<&Tls>) -> Option<String> {
        match tls {
            Some(tls) => self.refusal_of(tls).await,
            None => self
                .answers_with_alert()
                .await
                .ok()?
                .then(|| "it requires TLS, which this node doesn't use".to_owned()),
        }
    }

    async fn refusal_of(&self, tls: &Tls) -> Option<String> {
        let mut stream = match handshake(&self.uri, &self.host, tls).await {
            Ok(stream) => stream,
            // Only `InvalidData` means a TLS rejection. Other errors may just come from a proxy in front of a
            // node that is down.
            Err(error) => return (error.kind() == ErrorKind::InvalidData).then(|| error.to_string()),
        };
        // Read one byte to see whether the peer accepted our certificate. If it did, it sends its HTTP/2
        // settings unprompted.
        match stream.read_u8().await {
            Ok(_) => None,
            Err(error) if error.kind() == ErrorKind::InvalidData => Some(error.to_string()),
            Err(_) => Some("it rejected this node's certificate; see its log for the reason".to_owned()),
        }
    }

    async fn answers_with_alert(&self) -> io::Result<bool> {
        let mut socket = dial(&self.uri).await?;
        socket.write_all(PREFACE).await?;
        Ok(socket.read_u8().await? == ALERT)
    }
}
