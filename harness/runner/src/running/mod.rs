//! Systems that already run. The harness is only their client, so it must leave them as it found them.
//!
//! Such a system has a [`Url`]. Built-in clients use only tables or keys with a prefix that is new in each run, and
//! [`cleanup`](crate::cleanup) removes these. The password is kept apart from the URL, which is printed and recorded.

mod survey;
#[cfg_attr(not(feature = "tls"), path = "without_tls.rs")]
mod tls;
mod transport;
mod url;

use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::net::lookup_host;
use tokio::time::timeout;

pub(crate) use self::survey::{MIN_FREE_BYTES, Survey, Surveyed};
pub(crate) use self::transport::{Secured, Stream, Transport};
use self::url::{Environment, Url};
pub(crate) use self::url::{Host, WrittenUrl, is_url};
pub use self::url::{split_password, take_password};
use crate::login::{GivenLogin, Login, Password};
use crate::protocol::Protocol;
use crate::registry::{self, ClientEntry};

/// How long the lookup of a name may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The nodes of one role, which the harness has not started.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    /// It names the user and the database of `login`.
    pub(crate) url: Url,
    pub(crate) login: Login,
    /// What the names of all tables or keys of the run begin with.
    pub(crate) prefix: String,
}

/// A new prefix for tables or keys. It does not depend on the seed, since a run that is repeated must not find old data.
pub(crate) fn new_prefix() -> String {
    format!("harness_{:08x}_", RandomState::new().hash_one(()) >> 32)
}

/// Where the unique arguments of a user's ops begin. Rows of an earlier run must not pass for writes of this one.
///
/// It grows by 1,000 a second, which is more than a modest run uses. It wraps after 23 days, to fit a 32-bit column.
pub(crate) fn unique_offset(now: SystemTime) -> u64 {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    (since_epoch.as_millis() % 2_000_000_000) as u64
}

/// Whether [`new_prefix`] can have returned this text.
pub(crate) fn is_prefix(text: &str) -> bool {
    let random = text.strip_prefix("harness_").and_then(|rest| rest.strip_suffix('_'));
    random.is_some_and(|random| random.len() == 8 && random.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

impl Running {
    /// `given` has the parts of the login that the URL may lack.
    pub(crate) fn of_url(url: &WrittenUrl, given: &GivenLogin) -> Result<Running, String> {
        let (url, password) = url.resolve(given, &Environment::of_process())?;
        Ok(Running::new(url, password, new_prefix()))
    }

    /// For a list of addresses. Its default login is that of nodes which the harness starts.
    pub(crate) fn of_list(list: &WrittenUrl, given: &GivenLogin) -> Result<Running, String> {
        let usual =
            registry::client(list.protocol()).and_then(ClientEntry::default_login).unwrap_or_default();
        let mut environment = Environment::of_process();
        environment.user = Some(usual.user);
        let (mut url, password) = list.resolve(given, &environment)?;
        if url.database.is_empty() {
            url.database = usual.database;
        }
        Ok(Running::new(url, password, new_prefix()))
    }

    /// The system of an earlier run. Today's environment may give its password, but must not lead to another place.
    pub(crate) fn of_record(url: &str, prefix: &str, password: Option<Password>) -> Result<Running, String> {
        let written = WrittenUrl::parse(url)?;
        let (url, _) = written.resolve(&GivenLogin::default(), &Environment::default())?;
        let password = match password {
            Some(password) => password,
            None => Running::of_url(&written, &GivenLogin::default())?.login.password,
        };
        Ok(Running::new(url, password, prefix.to_owned()))
    }

    fn new(url: Url, password: Password, prefix: String) -> Running {
        let login = Login {
            user: url.user.clone(),
            password,
            database: url.database.clone(),
            transport: Transport::remote(url.tls.clone()),
            startup: url.startup.clone(),
        };
        Running { url, login, prefix }
    }

    /// Its built-in client, if its protocol has one.
    pub(crate) fn protocol(&self) -> Option<Box<dyn Protocol>> {
        let create = registry::client(self.url.protocol())?.for_running?.create;
        Some(create(self.login.clone(), &self.prefix))
    }

    /// What its built-in client creates, such as `the tables harness_0c1f44a2_* in postgres://tester@db:5432/scratch`.
    pub(crate) fn data(&self) -> String {
        let is_sql = self.url.is_sql();
        format!(
            "the {} {}* in {}",
            if is_sql { "tables" } else { "keys" },
            self.prefix,
            self.url.without_parameters()
        )
    }

    /// The feature of this crate that it needs and that this build lacks.
    pub(crate) fn missing_feature(&self) -> Option<&'static str> {
        let of_protocol = self.protocol().and_then(|protocol| protocol.missing_feature());
        of_protocol.or((self.url.tls.is_some() && !cfg!(feature = "tls")).then_some("tls"))
    }

    /// Reads the certificates and looks up the hosts. From then on, clients can use the addresses that it returns.
    pub(crate) async fn open(&self) -> Result<Vec<SocketAddr>, String> {
        self.login.transport.load_certificates()?;
        let mut addresses = Vec::new();
        for host in &self.url.hosts {
            let address = if host.socket.is_some() {
                let position = self.url.hosts.iter().take_while(|other| other.socket != host.socket).count();
                SocketAddr::from((
                    Ipv4Addr::from_bits(u32::try_from(position).expect("a URL has few hosts")),
                    0,
                ))
            } else {
                look_up(host).await.map_err(|why| format!("cannot find the host {}: {why}", host.name))?
            };
            if addresses.contains(&address) {
                return Err(format!("{host} is the same node as an earlier address, {address}"));
            }
            self.login.transport.add_route(address, host, address);
            addresses.push(address);
        }
        Ok(addresses)
    }

    /// The reason why a node does not serve, with the remedy if it is one of the usual ones.
    pub(crate) fn explain(&self, why: &str) -> String {
        let has = |words: &[&str]| words.iter().any(|word| why.to_lowercase().contains(word));
        let is_about_login = has(&["password", "noauth", "access denied", "user name is empty"]);
        let remedy = if has(&["unknownissuer", "badsignature", "causedasendentity"]) {
            return "its certificate is not from a trusted authority; name that authority, or a self-signed certificate, with ?ca=FILE".to_owned();
        } else if has(&["unsupportedcertversion"]) {
            return "its certificate has version 1, which cannot name a host; issue one with a subjectAltName".to_owned();
        } else if has(&["no database selected"]) {
            "; end the URL with /DATABASE".to_owned()
        } else if is_about_login && self.login.password.is_empty() {
            format!("; no password was found in the URL or in {}", self.url.password_sources())
        } else if has(&["does not offer tls", "does not have this capability"]) {
            "; ?sslmode=disable connects without encryption".to_owned()
        } else if self.url.tls.is_none() && has(&["no encryption", "insecure transport"]) {
            "; ?sslmode=verify-full or ?ca=FILE switches TLS on".to_owned()
        } else {
            String::new()
        };
        format!("{}{remedy}", why.trim_end_matches('.'))
    }
}

async fn look_up(host: &Host) -> Result<SocketAddr, String> {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host((host.name.as_str(), host.port))).await;
    let found = found.map_err(|_| format!("no answer within {LOOKUP_TIMEOUT:?}"))?;
    // Servers announce each other by their IPv4 addresses, if they have both kinds.
    found.map_err(|error| error.to_string())?.min().ok_or_else(|| "it has no address".to_owned())
}
