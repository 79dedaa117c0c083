//! The address of a node in an external cluster.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::url::error::Problem;
use crate::url::scheme::Scheme;
use crate::url::settings::{ConnectionSettings, Key};

/// The maximum cluster size. Each host is one node.
const MAX_HOSTS: usize = 15;

/// The name or the IP address of a node, and its port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Host {
    /// The host name or IP address. For a Unix socket, this is the socket's path, or its directory for
    /// PostgreSQL.
    pub name: String,
    /// The TCP port.
    pub port: u16,
    /// The path of the socket, if the node is not reached by TCP.
    pub socket: Option<PathBuf>,
}

impl Host {
    /// Pairs host names with ports. As in libpq, a single port applies to all hosts, and an empty port means
    /// the default.
    pub(crate) fn list(settings: &ConnectionSettings, scheme: &Scheme) -> Result<Vec<Host>, Problem> {
        let names = settings.list(Key::Host);
        let ports = settings.list(Key::Port);
        if names.len() > MAX_HOSTS {
            return Err(Problem::TooManyHosts { max: MAX_HOSTS });
        }
        if ports.len() != 1 && ports.len() != names.len() {
            return Err(Problem::PortCount { ports: ports.len(), hosts: names.len() });
        }
        names.iter().zip(ports.iter().cycle()).map(|(name, port)| Host::new(name, port, scheme)).collect()
    }

    fn new(name: &str, port: &str, scheme: &Scheme) -> Result<Host, Problem> {
        let is_socket = name.starts_with('/');
        if !is_name(name) || (is_socket && scheme.is_service()) {
            return Err(Problem::NotAnAddress);
        }
        // Ignore the port for a Unix socket, except with PostgreSQL, where it is part of the socket's file
        // name.
        let port = if is_socket && scheme.protocol != "postgres" { "" } else { port };
        let port = match port {
            "" => scheme.port.ok_or(Problem::NotAnAddress)?,
            _ => parse_port(port).ok_or(Problem::BadPort)?,
        };
        // For PostgreSQL, `name` is the socket's directory, so append the file name.
        let socket = match scheme.protocol {
            "postgres" => Path::new(name).join(format!(".s.PGSQL.{port}")),
            _ => PathBuf::from(name),
        };
        Ok(Host { name: name.to_owned(), port, socket: is_socket.then_some(socket) })
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.name == "localhost" || self.name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

/// Whether this is a host name, an IP address or the path of a socket.
pub(crate) fn is_name(text: &str) -> bool {
    // A name may be passed to a user's command, so it must not look like a flag.
    let is_host_name = text.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    is_host_name || text.parse::<IpAddr>().is_ok() || text.starts_with('/')
}

pub(crate) fn parse_port(text: &str) -> Option<u16> {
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
