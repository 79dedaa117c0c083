//! The URL of a system that already runs: `SCHEME://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?NAME=VALUE`.
//!
//! Parsers for the web do not accept several hosts, which all of these databases do.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::login::Password;
use crate::plan::MOST_NODES;

/// What is encoded in a part of a URL.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');

/// The beginning of a URL.
#[derive(PartialEq, Eq, Debug)]
struct Scheme {
    name: &'static str,
    protocol: &'static str,
    port: Option<u16>,
    /// Whether it means TLS. None if the parameter `sslmode` decides.
    has_tls: Option<bool>,
}

const fn scheme(name: &'static str, protocol: &'static str, port: u16, has_tls: Option<bool>) -> Scheme {
    Scheme { name, protocol, port: Some(port), has_tls }
}

static SCHEMES: [Scheme; 13] = [
    scheme("postgres", "postgres", 5432, None),
    scheme("postgresql", "postgres", 5432, None),
    scheme("mysql", "mysql", 3306, None),
    scheme("mariadb", "mysql", 3306, None),
    scheme("redis", "redis", 6379, Some(false)),
    scheme("rediss", "redis", 6379, Some(true)),
    scheme("valkey", "redis", 6379, Some(false)),
    scheme("valkeys", "redis", 6379, Some(true)),
    scheme("etcd", "etcd", 2379, Some(false)),
    scheme("etcds", "etcd", 2379, Some(true)),
    scheme("http", "http", 80, Some(false)),
    scheme("https", "http", 443, Some(true)),
    Scheme { name: "tcp", protocol: "command", port: None, has_tls: Some(false) },
];

/// A URL without its password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Url {
    scheme: &'static Scheme,
    pub(crate) user: Option<String>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) database: Option<String>,
    pub(crate) tls: Option<TlsSettings>,
}

/// The name or the IP address of a node, and its port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) port: u16,
}

/// How the certificates of nodes are verified, and what clients show in turn.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TlsSettings {
    /// The authorities to trust, in place of those of the machine.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    /// Whether a certificate from that authority may be for any host.
    pub(crate) ignores_name: bool,
}

/// The parameters, under the names that the usual clients have for them.
const CA: [&str; 5] = ["ca", "sslrootcert", "ssl-ca", "ssl_ca_certs", "cacert"];
const CERTIFICATE: [&str; 4] = ["cert", "sslcert", "ssl-cert", "ssl_certfile"];
const KEY: [&str; 4] = ["key", "sslkey", "ssl-key", "ssl_keyfile"];
const MODE: [&str; 2] = ["sslmode", "ssl-mode"];
const PASSWORD: &str = "password";

/// Whether this is meant as a URL, even a wrong one, and not as a name or a path.
pub(crate) fn is_url(text: &str) -> bool {
    let scheme = text.trim_start().split_once(":/").map(|(scheme, _)| scheme);
    scheme.is_some_and(|scheme| {
        scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+:".contains(&byte))
    })
}

/// Takes the password out of the value of `--system`, so that the rest can be printed. It need not be a valid URL, and
/// the password need not be encoded.
pub fn split_password(system: &str) -> (String, Option<Password>) {
    let Some((scheme, rest)) = system.split_once(":/").filter(|_| is_url(system)) else {
        // The other form that PostgreSQL's clients take is no system, and the error would repeat it.
        let (before, password) =
            system.split_once(" password=").map_or((system, None), |(before, rest)| (before, Some(rest)));
        return (before.to_owned(), password.map(|password| password.to_owned().into()));
    };
    let rest = rest.trim_start_matches('/');
    let mut url = system[..system.len() - rest.len()].to_owned();
    let Parts { login, place, query } = Parts::of(rest);

    // As in `redis-cli`, a login without a colon is a password. So the colon after a user must stay.
    let is_redis = ["redis", "valkey"].iter().any(|name| scheme.to_lowercase().contains(name));
    let (user, in_login) = login.split_once(':').unwrap_or(if is_redis { ("", login) } else { (login, "") });
    if !user.is_empty() {
        url.extend([user, if is_redis { ":@" } else { "@" }]);
    }
    url.push_str(place);

    // PostgreSQL's clients also take it as a parameter.
    let (mut kept, mut in_query) = (Vec::new(), None::<String>);
    for parameter in query.split('&').filter(|_| !query.is_empty()) {
        match (parameter.split_once('='), &mut in_query) {
            (Some((name, value)), _) if name.eq_ignore_ascii_case(PASSWORD) => {
                in_query = Some(value.to_owned());
            }
            (_, Some(password)) if !is_parameter(parameter) => password.extend(["&", parameter]),
            _ => kept.push(parameter),
        }
    }
    if !kept.is_empty() {
        url.extend(["?", &kept.join("&")]);
    }
    let password = in_query.or(Some(in_login.to_owned())).filter(|password| !password.is_empty());
    (url, password.map(|password| decode(&password).into()))
}

/// `LOGIN@PLACE?QUERY`. A missing part is empty.
struct Parts<'a> {
    login: &'a str,
    /// The hosts and the database.
    place: &'a str,
    query: &'a str,
}

impl Parts<'_> {
    /// A password may contain `?`, and the value of a parameter `@`. A known name after the `?` tells them apart.
    fn of(text: &str) -> Parts<'_> {
        let known = text.match_indices('?').map(|(at, _)| at).find(|at| is_parameter(&text[at + 1..]));
        let at_sign = text[..known.unwrap_or(text.len())].rfind('@');
        let (login, rest) = at_sign.map_or(("", text), |at| (&text[..at], &text[at + 1..]));
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        Parts { login, place, query }
    }
}

/// Whether this text begins with a known parameter.
fn is_parameter(text: &str) -> bool {
    let names = [&CA[..], &CERTIFICATE, &KEY, &MODE, &[PASSWORD]].concat();
    text.split_once('=').is_some_and(|(name, _)| names.contains(&name.to_lowercase().as_str()))
}

impl Url {
    /// Parses a URL whose [password was taken out](split_password). In a wrong URL, a password can stand anywhere, so
    /// errors do not repeat its hosts or its path.
    pub(crate) fn parse(text: &str) -> Result<Url, String> {
        let (name, rest) =
            text.trim().split_once("://").ok_or("expected a URL such as postgres://USER@HOST/DATABASE")?;
        let scheme =
            SCHEMES.iter().find(|scheme| scheme.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
                format!(
                    "unknown scheme `{name}` (known: {})",
                    SCHEMES.iter().map(|scheme| scheme.name).join(", ")
                )
            })?;
        let Parts { login, place, query } = Parts::of(rest);
        let user = login.trim_end_matches(':');
        let (hosts, database) = place.split_once('/').unwrap_or((place, ""));

        let hosts: Vec<Host> =
            hosts.split(',').map(|host| Host::parse(host.trim(), scheme.port)).try_collect()?;
        if hosts.len() > MOST_NODES.into() {
            return Err(format!("at most {MOST_NODES} addresses are possible"));
        }
        match scheme.protocol {
            "redis" if !database.bytes().all(|byte| byte.is_ascii_digit()) => {
                return Err("the database of Redis is a number".to_owned());
            }
            "etcd" | "http" | "command" if !database.is_empty() => {
                return Err(format!("a URL with {name}:// has no path"));
            }
            "http" | "command" if !user.is_empty() => {
                return Err(format!("a URL with {name}:// has no user"));
            }
            _ => {}
        }
        let given = |part: &str| Some(decode(part)).filter(|part| !part.is_empty());
        let from_environment = (scheme.protocol == "postgres" && query.is_empty()).then(parameters_of_libpq);
        let tls = tls_of(from_environment.as_deref().unwrap_or(query), scheme, &hosts)?;
        Ok(Url { scheme, user: given(user), hosts, database: given(database), tls })
    }

    /// The URL for a list of addresses whose nodes speak this protocol.
    pub(crate) fn of_addresses(protocol: &str, addresses: &[String]) -> Result<Url, String> {
        let scheme = SCHEMES.iter().find(|scheme| scheme.protocol == protocol);
        let scheme =
            scheme.ok_or_else(|| format!("the client `{protocol}` cannot use a system that already runs"))?;
        if addresses.iter().any(|address| address.contains(['/', '@', '?'])) {
            return Err("a list has only HOST:PORT; for more, give one URL with all hosts".to_owned());
        }
        Url::parse(&format!("{}://{}", scheme.name, addresses.join(",")))
    }

    /// The name of the protocol, as in system files.
    pub(crate) fn protocol(&self) -> &'static str {
        self.scheme.protocol
    }

    pub(crate) fn is_sql(&self) -> bool {
        ["postgres", "mysql"].contains(&self.protocol())
    }

    pub(crate) fn without_parameters(&self) -> String {
        let after_user = if self.protocol() == "redis" { ":@" } else { "@" };
        let user = self
            .user
            .iter()
            .map(|user| format!("{}{after_user}", utf8_percent_encode(user, RESERVED)))
            .join("");
        let database =
            self.database.iter().map(|name| format!("/{}", utf8_percent_encode(name, RESERVED))).join("");
        format!("{}://{user}{}{database}", self.scheme.name, self.hosts.iter().join(","))
    }

    /// The same URL, with the paths of its certificates relative to this folder.
    pub(crate) fn relative_to(mut self, folder: &Path) -> Url {
        if let Some(TlsSettings { ca, certificate, key, .. }) = &mut self.tls {
            for path in [ca, certificate, key].into_iter().flatten() {
                *path = folder.join(&*path);
            }
        }
        self
    }
}

impl fmt::Display for Url {
    /// As [`Url::parse`] reads it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.without_parameters())?;
        let Some(TlsSettings { ca, certificate, key, ignores_name }) = &self.tls else {
            return f.write_str("?sslmode=disable");
        };
        write!(f, "?sslmode={}", if *ignores_name { "verify-ca" } else { "verify-full" })?;
        for (name, path) in [("ca", ca), ("cert", certificate), ("key", key)] {
            if let Some(path) = path {
                write!(f, "&{name}={}", utf8_percent_encode(&path.to_string_lossy(), RESERVED_IN_PATHS))?;
            }
        }
        Ok(())
    }
}

/// What the environment says about TLS for PostgreSQL, as a query. A mode that leaves the choice to the client is none.
fn parameters_of_libpq() -> String {
    let given = ["sslmode", "sslrootcert", "sslcert", "sslkey"].into_iter().filter_map(|name| {
        let value = std::env::var(format!("PG{}", name.to_uppercase())).ok()?;
        let is_choice = ["", "allow", "prefer"].contains(&value.as_str());
        (!is_choice).then(|| format!("{name}={}", utf8_percent_encode(&value, RESERVED)))
    });
    itertools::join(given, "&")
}

/// Reads the parameters. None if the URL is not one for TLS.
fn tls_of(query: &str, scheme: &Scheme, hosts: &[Host]) -> Result<Option<TlsSettings>, String> {
    let mut settings = TlsSettings::default();
    let mut is_requested = None;
    let mut has_files = false;
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let path = Some(PathBuf::from(decode(value)));
        has_files |= !MODE.contains(&name);
        match name {
            _ if CA.contains(&name) => settings.ca = path.filter(|_| value != "system"),
            _ if CERTIFICATE.contains(&name) => settings.certificate = path,
            _ if KEY.contains(&name) => settings.key = path,
            _ if MODE.contains(&name) => {
                let mode = value.to_lowercase().replace('_', "-");
                settings.ignores_name = mode == "verify-ca";
                is_requested = Some(match mode.as_str() {
                    "disable" | "disabled" => false,
                    "require" | "required" | "verify-ca" | "verify-full" | "verify-identity" => true,
                    _ => {
                        return Err(format!(
                            "`{name}` must be disable, verify-ca or verify-full: TLS is verified or off"
                        ));
                    }
                });
            }
            _ => return Err(format!("unknown parameter `{name}` (known: sslmode, ca, cert, key)")),
        }
    }
    if settings.certificate.is_some() != settings.key.is_some() {
        return Err("a client certificate needs both `cert` and `key`".to_owned());
    }
    // `mysql_async` 0.37 recognizes a wrong name by a text that `rustls` no longer writes.
    if settings.ignores_name && scheme.protocol == "mysql" {
        return Err("verify-ca is not available for MySQL: the certificate must name the host".to_owned());
    }
    // Public authorities sign certificates for any owner of any name.
    if settings.ignores_name && settings.ca.is_none() {
        return Err("verify-ca needs the authority's file: ca=FILE".to_owned());
    }

    // No password crosses a network unencrypted unless the URL says so.
    let is_local = hosts.iter().all(Host::is_loopback);
    let has_tls = scheme.has_tls.or(is_requested).unwrap_or(has_files || !is_local);
    if is_requested.is_some_and(|requested| requested != has_tls) || (has_files && !has_tls) {
        return Err(
            "the parameters contradict the scheme or each other; rediss, etcds and https mean TLS".to_owned()
        );
    }
    Ok(has_tls.then_some(settings))
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl Host {
    /// `db`, `db:5432` or `[::1]:5432`.
    fn parse(text: &str, usual_port: Option<u16>) -> Result<Host, String> {
        let wrong = || "one of the hosts is not an address such as db.example:5432".to_owned();
        let (name, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((name, port)) => (name, port.parse().ok().filter(|port| *port != 0)),
            None => (text, usual_port),
        };
        let in_brackets = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        // A name may become an argument of a user's command, where it must not pass for a flag.
        let is_name = name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let name = in_brackets.filter(|ip| ip.parse::<IpAddr>().is_ok()).or(is_name.then_some(name));
        Ok(Host { name: name.ok_or_else(wrong)?.to_owned(), port: port.ok_or_else(wrong)? })
    }

    fn is_loopback(&self) -> bool {
        self.name == "localhost" || self.name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

impl From<SocketAddr> for Host {
    fn from(address: SocketAddr) -> Host {
        Host { name: address.ip().to_string(), port: address.port() }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Host { name, port } = self;
        if name.contains(':') { write!(f, "[{name}]:{port}") } else { write!(f, "{name}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_taken_out_wherever_it_stands() {
        for (given, rest, password) in [
            ("postgres://u:p%40ss@db/x", "postgres://u@db/x", Some("p@ss")),
            ("postgres://u:a@b/c?d#e:f@db:1/x?ca=c", "postgres://u@db:1/x?ca=c", Some("a@b/c?d#e:f")),
            ("postgres://u@db:1/x?password=p@q&ca=c", "postgres://u@db:1/x?ca=c", Some("p@q")),
            ("postgres://u@db?Password=a&b&ca=c", "postgres://u@db?ca=c", Some("a&b")),
            ("postgres://u:p@db/x?ca=/me@corp/ca", "postgres://u@db/x?ca=/me@corp/ca", Some("p")),
            ("redis://:secret@db", "redis://db", Some("secret")),
            ("redis://secret@db", "redis://db", Some("secret")),
            ("redis://u:secret@db", "redis://u:@db", Some("secret")),
            ("redis://u:@db", "redis://u:@db", None),
            (" jdbc:mysql:/u:secret@db", " jdbc:mysql:/u@db", Some("secret")),
            ("mongodb+srv://u:secret@db", "mongodb+srv://u@db", Some("secret")),
            ("postgres://u@db:5432/x", "postgres://u@db:5432/x", None),
            ("./a:b@c/system.toml", "./a:b@c/system.toml", None),
        ] {
            let (url, found) = split_password(given);
            assert_eq!((url.as_str(), found.as_ref().map(Password::expose)), (rest, password));
        }
    }

    #[test]
    fn url_is_written_as_it_is_read() {
        for (given, written) in [
            ("postgresql://localhost", "postgresql://localhost:5432?sslmode=disable"),
            ("postgres://u%40x@db/my%20db", "postgres://u%40x@db:5432/my%20db?sslmode=verify-full"),
            (
                "mysql://[::1]?ssl-mode=VERIFY_IDENTITY&ssl-ca=/a%20b",
                "mysql://[::1]:3306?sslmode=verify-full&ca=/a%20b",
            ),
            ("etcds://a,b:1?cert=c&key=k", "etcds://a:2379,b:1?sslmode=verify-full&cert=c&key=k"),
            ("redis://u:@10.0.0.1/3", "redis://u:@10.0.0.1:6379/3?sslmode=disable"),
            ("postgres://localhost?ca=system", "postgres://localhost:5432?sslmode=verify-full"),
            ("etcds://a?ca=/me@b/ca", "etcds://a:2379?sslmode=verify-full&ca=/me%40b/ca"),
        ] {
            let url = Url::parse(given).unwrap();
            assert_eq!(url.to_string(), written);
            assert_eq!(Url::parse(written), Ok(url));
        }
    }

    #[test]
    fn url_that_could_mislead_is_refused() {
        for (given, why) in [
            ("oracle://db", "unknown scheme `oracle`"),
            ("postgres://db?sslmode=prefer", "TLS is verified or off"),
            ("postgres://db?sslmode=verify-ca", "needs the authority's file"),
            ("postgres://db?options=x", "unknown parameter `options`"),
            ("redis://db?ca=system", "contradict the scheme"),
            ("rediss://db?cert=c", "both `cert` and `key`"),
            ("redis://db/main", "is a number"),
            ("etcd://-oProxyCommand", "is not an address"),
            ("postgres:///db", "is not an address"),
            ("tcp://db", "is not an address"),
        ] {
            let error = Url::parse(given).unwrap_err();
            assert!(error.contains(why), "{given}: {error}");
        }
    }
}
