//! Tells a peer that refuses this node's TLS from one that is down.
//!
//! The difference matters to a node with an empty folder: a running peer may know that this member has voted
//! before. The error of a call does not show it. In TLS 1.3, a server refuses a certificate after the client's
//! handshake has ended, and the gRPC library then reports only a closed connection.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::dial::{dial, handshake};
use super::{Route, Tls};

/// What a client of HTTP/2 sends first.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first byte of a TLS alert.
const ALERT: u8 = 21;

impl Route {
    /// Connects once more, and says why if the peer runs but does not agree with this node on TLS.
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
            // Any other error can come from a proxy whose node is down.
            Err(error) => return (error.kind() == ErrorKind::InvalidData).then(|| error.to_string()),
        };
        // The port for peers greets each caller that it admits.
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
