//! The address of a node that already runs.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use super::scheme::Scheme;
use super::settings::{Key, Settings};
use crate::plan::MOST_NODES;

pub(super) const NOT_AN_ADDRESS: &str = "one of the hosts is not an address such as db.example:5432";

/// The name or the IP address of a node, and its port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Host {
    /// For a Unix socket, the path that the system's own client would be given.
    pub(crate) name: String,
    pub(crate) port: u16,
    pub(crate) socket: Option<PathBuf>,
}

impl Host {
    /// As in libpq, one port counts for all hosts, and an empty one is the default.
    pub(super) fn list(settings: &Settings, scheme: &Scheme) -> Result<Vec<Host>, String> {
        let (names, ports) = (settings.list(Key::Host), settings.list(Key::Port));
        if names.len() > MOST_NODES.into() {
            return Err(format!("at most {MOST_NODES} addresses are possible"));
        }
        if ports.len() != 1 && ports.len() != names.len() {
            return Err(format!("there are {} ports for {} hosts", ports.len(), names.len()));
        }
        names.iter().zip(ports.iter().cycle()).map(|(name, port)| Host::new(name, port, scheme)).collect()
    }

    fn new(name: &str, port: &str, scheme: &Scheme) -> Result<Host, String> {
        let is_socket = name.starts_with('/');
        if !is_name(name) || (is_socket && scheme.is_service()) {
            return Err(NOT_AN_ADDRESS.to_owned());
        }
        let port = match port {
            "" => scheme.port.ok_or(NOT_AN_ADDRESS)?,
            _ => parse_port(port).ok_or("a port in the URL or the environment is not between 1 and 65535")?,
        };
        // PostgreSQL's clients are given the folder of the socket.
        let socket = match scheme.protocol {
            "postgres" => Path::new(name).join(format!(".s.PGSQL.{port}")),
            _ => PathBuf::from(name),
        };
        Ok(Host { name: name.to_owned(), port, socket: is_socket.then_some(socket) })
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.name == "localhost" || self.name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

/// Whether this is a host name, an IP address or the path of a socket.
pub(super) fn is_name(text: &str) -> bool {
    // A name may become an argument of a user's command, where it must not pass for a flag.
    let is_host_name = text.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    is_host_name || text.parse::<IpAddr>().is_ok() || text.starts_with('/')
}

pub(super) fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port != 0)
}

impl From<SocketAddr> for Host {
    fn from(address: SocketAddr) -> Host {
        Host { name: address.ip().to_string(), port: address.port(), socket: None }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { name, port, socket } = self;
        match socket {
            Some(socket) => write!(f, "{}", socket.display()),
            None if name.contains(':') => write!(f, "[{name}]:{port}"),
            None => write!(f, "{name}:{port}"),
        }
    }
}
