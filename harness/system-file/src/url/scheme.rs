//! The supported URL schemes.

use itertools::Itertools as _;

use crate::url::clients::{Client, ETCD, MYSQL, POSTGRES, REDIS, SERVICE};
use crate::url::error::Problem;

pub(crate) struct Scheme {
    pub(crate) name: &'static str,
    /// The name of the protocol, as in system files.
    pub(crate) protocol: &'static str,
    pub(crate) client: &'static Client,
    pub(crate) port: Option<u16>,
    /// Whether the scheme implies TLS, or `None` if that depends on `sslmode`.
    pub(crate) has_tls: Option<bool>,
}

const fn scheme(
    name: &'static str,
    protocol: &'static str,
    client: &'static Client,
    port: u16,
    has_tls: Option<bool>,
) -> Scheme {
    Scheme { name, protocol, client, port: Some(port), has_tls }
}

static SCHEMES: [Scheme; 13] = [
    scheme("postgres", "postgres", &POSTGRES, 5432, None),
    scheme("postgresql", "postgres", &POSTGRES, 5432, None),
    scheme("mysql", "mysql", &MYSQL, 3306, None),
    scheme("mariadb", "mysql", &MYSQL, 3306, None),
    scheme("redis", "redis", &REDIS, 6379, Some(false)),
    scheme("rediss", "redis", &REDIS, 6379, Some(true)),
    scheme("valkey", "redis", &REDIS, 6379, Some(false)),
    scheme("valkeys", "redis", &REDIS, 6379, Some(true)),
    scheme("etcd", "etcd", &ETCD, 2379, Some(false)),
    scheme("etcds", "etcd", &ETCD, 2379, Some(true)),
    scheme("http", "http", &SERVICE, 80, Some(false)),
    scheme("https", "http", &SERVICE, 443, Some(true)),
    Scheme { name: "tcp", protocol: "command", client: &SERVICE, port: None, has_tls: Some(false) },
];

/// The schemes whose URL path is a Redis Unix socket.
const REDIS_SOCKETS: [&str; 4] = ["unix", "redis+unix", "redis+socket", "valkey+unix"];

impl Scheme {
    pub(crate) fn named(name: &str) -> Result<&'static Scheme, Problem> {
        let name = if Scheme::has_socket_as_path(name) { "redis" } else { name };
        let found = SCHEMES.iter().find(|scheme| {
            // Strip a SQLAlchemy driver suffix, as in `postgresql+psycopg`.
            let name = name.split_once('+').filter(|_| scheme.is_sql()).map_or(name, |(name, _)| name);
            scheme.name.eq_ignore_ascii_case(name)
        });
        let known = || SCHEMES.iter().map(|scheme| scheme.name).join(", ");
        found.ok_or_else(|| Problem::UnknownScheme { known: known() })
    }

    pub(crate) fn of_protocol(protocol: &str) -> Option<&'static Scheme> {
        SCHEMES.iter().find(|scheme| scheme.protocol == protocol)
    }

    pub(crate) fn has_socket_as_path(name: &str) -> bool {
        REDIS_SOCKETS.iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    pub(crate) fn is_sql(&self) -> bool {
        ["postgres", "mysql"].contains(&self.protocol)
    }

    /// True for HTTP and command protocols, which have no built-in login.
    pub(crate) fn is_service(&self) -> bool {
        ["http", "command"].contains(&self.protocol)
    }

    /// Returns the separator to print after a user name. Redis needs the colon, because `redis-cli` reads a
    /// login without one as a password.
    pub(crate) fn after_user(&self) -> &'static str {
        if self.protocol == "redis" { ":@" } else { "@" }
    }
}

impl PartialEq for Scheme {
    fn eq(&self, other: &Scheme) -> bool {
        self.name == other.name
    }
}

impl Eq for Scheme {}

impl std::fmt::Debug for Scheme {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}
