//! An inbound stream from a peer.

use std::io::{self, Read as _};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use cache::replication::{Frame, Hello};
use cache::request::MAX_CLUSTER_STRING_SIZE;
use mio::net::TcpStream;
use node::tls::Stream;
use node::{Generation, Password, Security};
use prost::Message as _;

use crate::outgoing::{GREETING, GREETING_WITH_PASSWORD};
use crate::relay;

/// The maximum number of bytes per read.
pub(crate) const PIECE: usize = 256 << 10;
/// The maximum size of a handshake, in bytes. Longer messages are only accepted after a valid handshake.
const MAX_HELLO: usize = 4 << 10;

/// A connection that another process has opened.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) stream: Stream<TcpStream>,
    _permit: node::Permit,
    bytes: BytesMut,
    /// The protocol, once the greeting has arrived.
    protocol: Option<Protocol>,
    /// The credentials in the greeting, once it has arrived.
    generation: Option<Generation>,
    /// When the connection was accepted.
    pub(crate) since: Duration,
    /// The handshake, which names the sender.
    pub(crate) hello: Option<Hello>,
    /// True if the handshake has just arrived, so that older streams from the same peer must still be closed.
    pub(crate) is_new: bool,
    /// A decoded message that is waiting for a newer cluster map, or for the next event loop pass.
    pub(crate) held: Option<Frame>,
    /// Whether there may be something to read.
    pub(crate) is_readable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Protocol {
    Replication,
    Relay,
}

impl Incoming {
    pub(crate) fn new(other: node::Other, since: Duration) -> io::Result<Incoming> {
        let (stream, permit) = other.into_parts();
        stream.socket().set_nonblocking(true)?;
        Ok(Incoming {
            stream: stream.map(TcpStream::from_std),
            _permit: permit,
            bytes: BytesMut::new(),
            protocol: None,
            generation: None,
            since,
            hello: None,
            is_new: false,
            held: None,
            is_readable: true,
        })
    }

    /// Reads from the socket into `self.bytes`, using `piece` as a scratch buffer.
    pub(crate) fn read(&mut self, piece: &mut [u8]) -> io::Result<()> {
        match self.stream.read(piece) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(length) => {
                self.bytes.extend_from_slice(&piece[..length]);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.is_readable = false;
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Decodes the next handshake or message, or returns `None` if it is incomplete. Fails with
    /// `PermissionDenied` if the peer's credentials are wrong or have expired.
    pub(crate) fn next(&mut self, security: &Security) -> io::Result<Option<Decoded>> {
        let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why);
        let denied = |why| io::Error::new(io::ErrorKind::PermissionDenied, why);
        if let Some(generation) = self.generation {
            security.check_generation(generation).map_err(denied)?;
        } else {
            let Some((greeting, rest)) = self.bytes.split_first_chunk() else { return Ok(None) };
            let (protocol, has_password) = match greeting {
                GREETING => (Protocol::Replication, false),
                GREETING_WITH_PASSWORD => (Protocol::Replication, true),
                relay::GREETING => (Protocol::Relay, false),
                relay::GREETING_WITH_PASSWORD => (Protocol::Relay, true),
                _ => return Err(invalid("it speaks a different protocol, such as TLS")),
            };
            if has_password && rest.len() < Password::DIGEST {
                return Ok(None);
            }
            let digest = has_password.then(|| &rest[..Password::DIGEST]);
            self.generation = Some(security.admit(digest, self.stream.is_tls()).map_err(denied)?);
            let length = GREETING.len() + digest.map_or(0, <[u8]>::len);
            self.bytes.advance(length);
            self.protocol = Some(protocol);
        }
        let Some(length) = self.bytes.first_chunk().map(|length| u32::from_le_bytes(*length) as usize) else {
            return Ok(None);
        };
        if self.hello.is_none() && length > MAX_HELLO {
            return Err(invalid("its greeting is too long"));
        }
        if self.bytes.len() < 4 + length {
            // Reserve space up front, so that a long message isn't copied repeatedly as it arrives.
            self.bytes.reserve((4 + length - self.bytes.len()).min(MAX_CLUSTER_STRING_SIZE));
            return Ok(None);
        }
        let frame: Bytes = self.bytes.split_to(4 + length).freeze().slice(4..);
        if let (Some(Protocol::Relay), Some(generation)) = (self.protocol, self.generation) {
            let header = relay::Header::decode(frame).map_err(|why| invalid(&why.to_string()))?;
            return Ok(Some(Decoded::Link(relay::Request { header, generation })));
        }
        let decoded = if self.hello.is_none() {
            Hello::decode(&frame).map(Decoded::Hello)
        } else {
            Frame::decode(&frame).map(Decoded::Message)
        };
        decoded.map(Some).map_err(|why| invalid(&why.to_string()))
    }
}

/// An item decoded from a peer stream.
#[derive(Debug)]
pub(crate) enum Decoded {
    Hello(Hello),
    Message(Frame),
    /// The peer wants to relay a client over this stream. It sends nothing more until this node accepts.
    Link(relay::Request),
}
