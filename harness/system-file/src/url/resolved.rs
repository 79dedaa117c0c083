//! Resolved URLs, with all defaults and environment settings filled in.

use std::fmt;
use std::path::PathBuf;

use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::url::environment::Environment;
use crate::url::error::{Problem, UrlError};
use crate::url::host::Host;
use crate::url::login::{Account, GivenLogin, Password, Startup};
use crate::url::scheme::Scheme;
use crate::url::settings::{ConnectionSettings, Key};
use crate::url::written::WrittenUrl;

/// The characters to percent-encode in a URL component.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_VALUES: &AsciiSet = &RESERVED.remove(b'/');

/// The settings for connecting to a system. The password is separate, because the URL is printed and
/// recorded.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// The hosts, the user and all settings.
    pub url: Url,
    /// The password, or an empty one if none was found.
    pub password: Password,
}

/// The settings for connecting to a system, except the password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Url {
    scheme: &'static Scheme,
    /// The user name, which may be empty.
    pub user: String,
    /// One host per node.
    pub hosts: Vec<Host>,
    /// The database name, which may be empty.
    pub database: String,
    /// The TLS settings, or `None` if connections are not encrypted.
    pub tls: Option<TlsSettings>,
    /// Extra parameters to send when logging in.
    pub startup: Startup,
}

/// The settings for server verification and client certificates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsSettings {
    /// The CA certificates to trust instead of the system's.
    pub ca: Option<PathBuf>,
    /// The client certificate.
    pub certificate: Option<PathBuf>,
    /// The private key of the client certificate.
    pub key: Option<PathBuf>,
    /// Whether to skip host name verification.
    pub ignores_name: bool,
}

impl WrittenUrl {
    /// Fills in the settings that the URL omits. `given` takes precedence over the environment variables and
    /// files that the system's standard client, such as `psql`, would read.
    pub fn resolve(&self, given: &GivenLogin, environment: &Environment) -> Result<Resolved, UrlError> {
        let scheme = self.scheme;
        let mut settings = self.settings.clone();
        settings.add_missing(ConnectionSettings::of_login(given));
        (scheme.client.complete)(&mut settings, environment)?;

        // Resolve the hosts first, because they determine whether TLS is on by default. The client's TLS
        // defaults are only looked up if TLS is on.
        let hosts = Host::list(&settings, scheme)?;
        let has_tls = has_tls(scheme, &settings, &hosts)?;
        let is_socket = hosts.iter().any(|host| host.socket.is_some());
        if self.settings.has_certificates() && !has_tls && !is_socket {
            return Err(Problem::CertificatesWithoutTls.into());
        }
        if has_tls {
            (scheme.client.complete_tls)(&mut settings, environment)?;
        }
        let tls = if has_tls { Some(TlsSettings::from_settings(&settings, scheme)?) } else { None };

        let text = |key| settings.get(key).unwrap_or_default().to_owned();
        let startup = Startup {
            options: text(Key::Options),
            application_name: text(Key::ApplicationName),
            binds_channel: settings.get(Key::ChannelBinding) == Some("require"),
        };
        if startup.binds_channel && !has_tls {
            return Err(Problem::BindingWithoutTls.into());
        }
        let url = Url { scheme, user: text(Key::User), hosts, database: text(Key::Database), tls, startup };
        Ok(Resolved { url, password: settings.password.unwrap_or_default() })
    }

    /// Like `resolve`, for a [list of addresses](WrittenUrl::of_addresses). The user and database fall back
    /// to `default`, except that a PostgreSQL database is named after the user.
    pub(crate) fn resolve_list(
        &self,
        given: &GivenLogin,
        environment: &Environment,
        default: Account,
    ) -> Result<Resolved, UrlError> {
        let environment = Environment { user: Some(default.user), ..environment.clone() };
        let mut resolved = self.resolve(given, &environment)?;
        if resolved.url.database.is_empty() {
            resolved.url.database = default.database;
        }
        Ok(resolved)
    }

    /// Like `resolve`, for a [`Url`] that an earlier run recorded. The environment may supply the password,
    /// but can't change any other setting, such as the host.
    pub fn resolve_recorded(
        &self,
        password: Option<Password>,
        environment: &Environment,
    ) -> Result<Resolved, UrlError> {
        let url = self.resolve(&GivenLogin::default(), &Environment::default())?.url;
        let password = match password {
            Some(password) => password,
            None => self.resolve(&GivenLogin::default(), environment)?.password,
        };
        Ok(Resolved { url, password })
    }
}

fn has_tls(scheme: &Scheme, settings: &ConnectionSettings, hosts: &[Host]) -> Result<bool, Problem> {
    let requested = settings.requests_tls();
    if scheme.has_tls.zip(requested).is_some_and(|(of_scheme, requested)| of_scheme != requested) {
        return Err(Problem::ModeContradictsScheme);
    }
    // As in libpq, a Unix socket is not encrypted, whatever the mode is.
    if hosts.iter().any(|host| host.socket.is_some()) {
        let is_consistent = hosts.iter().all(|host| host.socket.is_some()) && scheme.has_tls != Some(true);
        return if is_consistent { Ok(false) } else { Err(Problem::MixedSockets) };
    }
    // The SQL schemes don't determine TLS. They default to it for remote hosts, so that a password isn't sent
    // in plain text by accident.
    let by_default = settings.has_certificates() || !hosts.iter().all(Host::is_loopback);
    Ok(scheme.has_tls.or(requested).unwrap_or(by_default))
}

impl TlsSettings {
    fn from_settings(settings: &ConnectionSettings, scheme: &Scheme) -> Result<TlsSettings, Problem> {
        // Make the paths absolute, because they are recorded for `harness heal`, which may run in another
        // directory.
        let path = |key| settings.file(key).and_then(|path| std::path::absolute(path).ok());
        let tls = TlsSettings {
            ca: path(Key::Ca),
            certificate: path(Key::Certificate),
            key: path(Key::CertificateSecret),
            ignores_name: settings.get(Key::Mode) == Some("verify-ca"),
        };
        if tls.certificate.is_some() != tls.key.is_some() {
            return Err(Problem::IncompleteCertificate);
        }
        // Reject `verify-ca` for MySQL, because `mysql_async` 0.37 can't skip the host name check. It
        // recognizes a name mismatch by an error message that `rustls` no longer produces.
        if tls.ignores_name && scheme.protocol == "mysql" {
            return Err(Problem::VerifyCaForMySql);
        }
        // Anyone can get a certificate from a public CA, so skipping the name check requires an explicit CA.
        if tls.ignores_name && tls.ca.is_none() {
            return Err(Problem::VerifyCaWithoutCa);
        }
        Ok(tls)
    }
}

impl Url {
    /// The name of the protocol, as in system files.
    pub fn protocol(&self) -> &'static str {
        self.scheme.protocol
    }

    /// True if the URL points to a SQL database.
    pub fn is_sql(&self) -> bool {
        self.scheme.is_sql()
    }

    /// Lists the places where the system's standard client looks for a password, for use in error messages.
    pub fn password_sources(&self) -> &'static str {
        self.scheme.client.password_sources
    }

    /// Formats the URL without its query string, for messages.
    pub fn without_parameters(&self) -> String {
        let encode = |part| utf8_percent_encode(part, RESERVED);
        let mut text = format!("{}://", self.scheme.name);
        if !self.user.is_empty() {
            text.extend(encode(&self.user));
            text.push_str(self.scheme.after_user());
        }
        let hosts = self.hosts.iter().map(|host| match host.socket {
            Some(_) if self.protocol() == "postgres" => format!("{}:{}", encode(&host.name), host.port),
            Some(_) => encode(&host.name).to_string(),
            None => host.to_string(),
        });
        text.push_str(&itertools::join(hosts, ","));
        if !self.database.is_empty() {
            text.push('/');
            text.extend(encode(&self.database));
        }
        text
    }
}

impl fmt::Display for Url {
    /// Writes a string that resolves to the same URL in an empty environment.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = match &self.tls {
            None => "disable",
            Some(tls) if tls.ignores_name => "verify-ca",
            Some(_) => "verify-full",
        };
        let TlsSettings { ca, certificate, key, .. } = self.tls.clone().unwrap_or_default();
        let path = |path: Option<PathBuf>| path.unwrap_or_default().to_string_lossy().into_owned();
        let parameters = [
            ("sslmode", mode.to_owned()),
            ("ca", path(ca)),
            ("cert", path(certificate)),
            ("key", path(key)),
            ("options", self.startup.options.clone()),
            ("application_name", self.startup.application_name.clone()),
            ("channel_binding", if self.startup.binds_channel { "require" } else { "" }.to_owned()),
        ];
        let given = parameters.iter().filter(|(_, value)| !value.is_empty());
        let query =
            given.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED_IN_VALUES)));
        write!(f, "{}?{}", self.without_parameters(), query.format("&"))
    }
}
