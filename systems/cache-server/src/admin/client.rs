//! A minimal blocking RESP2 client, with the password and TLS settings of the command line.

use std::io::{self, BufRead, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use cache::reply;
use node::tls::Stream;

use super::Target;
use crate::args::Secret;
use crate::outgoing::Address;

/// The timeout for requests to `--node`. It exceeds the 3 s after which a node reports that there is no Raft
/// leader, so that the user sees that error.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The largest reply that is read, in bytes.
const MAX_REPLY: u64 = 16 << 20;
/// The deepest nesting of arrays in a reply.
const MAX_DEPTH: usize = 4;

/// The reason that a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    #[error("{0}")]
    Io(io::Error),
    #[error("the node did not respond in time")]
    Timeout,
    #[error(
        "the login failed: the user is unknown or disabled, or this node has a different password or none"
    )]
    WrongPassword,
    #[error(
        "this node requires a password: pass it with --password-file or --requirepass, and the user with --user"
    )]
    NeedsPassword,
    #[error("the response is not from a cache server; is this the client port, and does it need --cacert?")]
    Protocol,
    /// An error reply, without control characters.
    #[error("{}", .0.trim_start_matches("ERR "))]
    Server(String),
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> ClientError {
        match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => ClientError::Timeout,
            ErrorKind::UnexpectedEof => ClientError::Protocol,
            _ => ClientError::Io(error),
        }
    }
}

/// A successful reply.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Reply {
    Text(String),
    Integer(i64),
    Array(Vec<Reply>),
}

impl Reply {
    pub(super) fn into_text(self) -> Result<String, ClientError> {
        if let Reply::Text(text) = self { Ok(text) } else { Err(ClientError::Protocol) }
    }
}

/// An authenticated connection to a node.
pub(super) struct Client(BufReader<Stream<TcpStream>>);

impl Client {
    /// Connects to `--node`.
    pub(super) fn connect(target: &Target) -> Result<Client, ClientError> {
        Client::connect_to(&target.node, target, TIMEOUT)
    }

    /// Connects without TLS and without a password.
    pub(super) fn connect_plain(address: SocketAddr, timeout: Duration) -> Result<Client, ClientError> {
        Ok(Client(BufReader::new(Stream::plain(open_socket(address, timeout)?))))
    }

    /// Connects to any node of the cluster, with the credentials for `--node`.
    pub(super) fn connect_to(
        address: &Address,
        target: &Target,
        timeout: Duration,
    ) -> Result<Client, ClientError> {
        let socket = open_socket(address.socket, timeout)?;
        let stream = match target.tls.tls() {
            Some(tls) => tls.connect(socket, &address.host)?,
            None => Stream::plain(socket),
        };
        let mut client = Client(BufReader::new(stream));

        let password = target.password_file.as_ref().or(target.requirepass.as_ref()).and_then(Secret::text);
        if password.is_some() || target.user.is_some() {
            // With `--user` but no password, send an empty password, which a `nopass` user accepts.
            let mut request = vec!["AUTH"];
            request.extend(target.user.as_deref());
            request.push(password.unwrap_or_default());
            match client.call(&request) {
                Ok(_) => {}
                Err(ClientError::Server(_)) if password.is_none() => return Err(ClientError::NeedsPassword),
                // Hide the server's message. A server that doesn't know `AUTH` echoes its arguments,
                // including the password.
                Err(ClientError::Server(_)) => return Err(ClientError::WrongPassword),
                Err(error) => return Err(error),
            }
        }
        Ok(client)
    }

    /// Sends a command and returns its reply.
    pub(super) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, ClientError> {
        // Reuse the reply encoder, because a RESP request is just an array of bulk strings.
        let mut request = Vec::new();
        reply::strings(&mut request, words);
        self.0.get_mut().write_all(&request)?;
        read_reply(&mut self.0.by_ref().take(MAX_REPLY), MAX_DEPTH)
    }
}

fn open_socket(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    Ok(socket)
}

fn read_reply(input: &mut impl BufRead, depth: usize) -> Result<Reply, ClientError> {
    let mut kind = [0];
    input.read_exact(&mut kind)?;
    // Check the RESP type byte before reading a line. A server with a different protocol may never send a
    // line break.
    if !b"+-:$*".contains(&kind[0]) {
        return Err(ClientError::Protocol);
    }
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line)?;
    let line = String::from_utf8_lossy(line.strip_suffix(b"\r\n").ok_or(ClientError::Protocol)?);
    let length = || line.parse::<u64>().map_err(|_| ClientError::Protocol);

    match &kind {
        b"+" => Ok(Reply::Text(line.into_owned())),
        b"-" if line.starts_with("NOAUTH") => Err(ClientError::NeedsPassword),
        b"-" => Err(ClientError::Server(line.replace(char::is_control, " "))),
        b":" => line.parse().map(Reply::Integer).map_err(|_| ClientError::Protocol),
        b"$" => {
            let mut text = Vec::new();
            input.by_ref().take(length()?).read_to_end(&mut text)?;
            input.read_exact(&mut [0; 2])?;
            Ok(Reply::Text(String::from_utf8_lossy(&text).into_owned()))
        }
        b"*" if depth > 0 => {
            let elements = (0..length()?).map(|_| read_reply(input, depth - 1));
            elements.collect::<Result<_, _>>().map(Reply::Array)
        }
        _ => Err(ClientError::Protocol),
    }
}

/// Resolves `host:port`. IPv4 is preferred, because the server listens on it by default.
pub(super) fn resolve(text: &str) -> io::Result<Address> {
    let found: Vec<SocketAddr> = text.to_socket_addrs()?.collect();
    let first = found.iter().find(|address| address.is_ipv4()).or(found.first());
    first.map(|socket| Address::new(*socket, text)).ok_or_else(|| io::Error::other("no such address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &str) -> Result<Reply, ClientError> {
        read_reply(&mut bytes.as_bytes(), MAX_DEPTH)
    }

    #[test]
    fn invalid_replies_are_rejected() {
        let nested = "*1\r\n".repeat(100_000);
        for bytes in ["", "HTTP/1.1 400", "+OK", "$5\r\nab", "$-1\r\n", "*99999999999\r\n:1\r\n", &nested] {
            assert!(matches!(read(bytes), Err(ClientError::Protocol)), "{bytes:.20?}");
        }
    }

    #[test]
    fn error_reply_cannot_control_the_terminal() {
        assert_eq!(read("-ERR a\x1b[2J\r\n").unwrap_err().to_string(), "a [2J");
    }
}
