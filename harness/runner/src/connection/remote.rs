//! An external cluster, which the harness connects to but doesn't start.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use system_file::url::{Host, Resolved, Url};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::connection::error::{OpenError, Problem};
use crate::connection::login::Login;
use crate::connection::transport::Transport;

/// The timeout for resolving a host name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// An external cluster, given by a URL. Clones share one [`Transport`], including its routes.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    /// The cluster's URL, with the same user and database as `login`.
    pub(crate) url: Url,
    /// The credentials and transport that clients use for this cluster.
    pub(crate) login: Login,
}

impl Remote {
    /// Creates the cluster for this URL. No I/O happens until [`Remote::open`].
    pub(crate) fn new(Resolved { url, password, .. }: Resolved) -> Remote {
        let login = Login {
            user: url.user.clone(),
            password,
            database: url.database.clone(),
            transport: Transport::remote(url.tls.clone()),
            startup: url.startup.clone(),
        };
        Remote { url, login }
    }

    /// True if the URL requires TLS but this build lacks the `tls` feature.
    pub(crate) fn lacks_tls(&self) -> bool {
        self.url.tls.is_some() && !cfg!(feature = "tls")
    }

    /// Loads the certificates and resolves the hosts. Returns the address that clients use for each host.
    pub(crate) async fn open(&self) -> Result<Vec<SocketAddr>, OpenError> {
        self.login.transport.load_certificates()?;
        let mut addresses = Vec::new();
        for host in &self.url.hosts {
            let address = if host.socket.is_some() {
                self.address_of_socket(host)
            } else {
                look_up(host).await.map_err(|why| Problem::Lookup { name: host.name.clone(), why })?
            };
            if addresses.contains(&address) {
                return Err(Problem::SameNode { host: host.clone(), address }.into());
            }
            self.login.transport.add_route(address, host, address);
            addresses.push(address);
        }
        Ok(addresses)
    }

    /// Returns a placeholder address for a Unix socket: the IP is its position in the URL, and the port is 0.
    fn address_of_socket(&self, host: &Host) -> SocketAddr {
        let position = self.url.hosts.iter().take_while(|other| other.socket != host.socket).count();
        let position = u32::try_from(position).expect("a URL has few hosts");
        SocketAddr::from((Ipv4Addr::from_bits(position), 0))
    }

    /// Explains why a node is unavailable, and suggests a fix for common causes.
    pub(crate) fn explain(&self, why: &str) -> String {
        let has = |words: &[&str]| words.iter().any(|word| why.to_lowercase().contains(word));
        let is_about_login = has(&["password", "noauth", "access denied", "user name is empty"]);
        let hint = if has(&["unknownissuer", "badsignature", "causedasendentity"]) {
            return "its certificate is not signed by a trusted CA; name that CA, or a self-signed \
                 certificate, with ?ca=FILE"
                .to_owned();
        } else if has(&["unsupportedcertversion"]) {
            return "its certificate has version 1, which cannot name a host; issue one with a subjectAltName".to_owned();
        } else if has(&["no database selected"]) {
            "; end the URL with /DATABASE".to_owned()
        } else if is_about_login && self.login.password.is_empty() {
            format!("; no password was found in the URL or in {}", self.url.password_sources())
        } else if has(&["does not offer tls", "does not have this capability"]) {
            "; ?sslmode=disable connects without encryption".to_owned()
        } else if self.url.tls.is_none() && has(&["no encryption", "insecure transport"]) {
            "; ?sslmode=verify-full or ?ca=FILE enables TLS".to_owned()
        } else {
            String::new()
        };
        format!("{}{hint}", why.trim_end_matches('.'))
    }
}

async fn look_up(host: &Host) -> io::Result<SocketAddr> {
    let Ok(found) = timeout(LOOKUP_TIMEOUT, lookup_host((host.name.as_str(), host.port))).await else {
        return Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("no response within {LOOKUP_TIMEOUT:?}"),
        ));
    };
    // Prefer an IPv4 address, which sorts first, because dual-stack servers refer to each other by IPv4.
    found?.min().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it has no address"))
}
