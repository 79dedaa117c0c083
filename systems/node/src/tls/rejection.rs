//! Distinguishes a peer that rejects this node's TLS setup from a peer that is down.
//!
//! A starting node must exit if it is rejected, and a node in a transition must try its previous credentials.
//! The gRPC error does not show the difference: in TLS 1.3, a server rejects a certificate after the client
//! has finished its handshake, and the library then reports only a closed connection.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::dial::{dial, handshake};
use super::{Route, Tls};

/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first byte of a TLS alert.
const ALERT: u8 = 21;
/// The type of the HTTP/2 frame that a server sends first, which is the frame's fourth byte.
const SETTINGS: u8 = 4;

impl Route {
    /// Probes the peer with a new connection. Returns an explanation if the peer is running but its TLS setup
    /// is incompatible with this node's.
    pub(crate) async fn rejection(&self, tls: Option<&Tls>) -> Option<String> {
        if let Some(tls) = tls {
            return self.rejection_of(tls).await;
        }
        let [first, ..] = self.greet_in_plaintext().await.ok()?;
        (first == ALERT).then(|| "it requires TLS, which this node doesn't use".to_owned())
    }

    async fn rejection_of(&self, tls: &Tls) -> Option<String> {
        let mut stream = match handshake(&self.uri, &self.host, tls).await {
            Ok(stream) => stream,
            Err(error) if error.kind() == ErrorKind::InvalidData => return Some(error.to_string()),
            // A cache node without TLS just hangs up, but so does a proxy in front of a node that is down.
            Err(_) => {
                let response = self.greet_in_plaintext().await.ok()?;
                return matches!(response, [0, 0, _, SETTINGS]).then(|| "it doesn't use TLS".to_owned());
            }
        };
        // Read one byte to see whether the peer accepted our certificate. If it did, it sends its HTTP/2
        // settings unprompted.
        match stream.read_u8().await {
            Ok(_) => None,
            Err(error) if error.kind() == ErrorKind::InvalidData => Some(error.to_string()),
            Err(_) => Some("it rejected this node's certificate; see its log for the reason".to_owned()),
        }
    }

    /// Starts HTTP/2 without TLS, and returns the first bytes of the response.
    async fn greet_in_plaintext(&self) -> io::Result<[u8; 4]> {
        let mut socket = dial(&self.uri).await?;
        socket.write_all(PREFACE).await?;
        Ok(socket.read_u32().await?.to_be_bytes())
    }
}
