//! The URL of a system that already runs: `SCHEME://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?NAME=VALUE`.
//!
//! A URL must lead to the same server, database and user as in the system's own client, or be refused. So it is read in
//! two steps. [`WrittenUrl`] is its text. [`WrittenUrl::resolve`] adds the variables, files and defaults of
//! [that client](clients), and returns a [`Url`], which leaves nothing open.
//!
//! In a URL that cannot be read, the password can be anywhere. So no error repeats a part of the text.

mod clients;
mod environment;
mod host;
mod scheme;
mod settings;
#[cfg(test)]
mod tests;
mod written;

use std::fmt;
use std::path::PathBuf;

use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub(super) use self::environment::Environment;
pub(crate) use self::host::Host;
use self::scheme::Scheme;
use self::settings::{Key, Settings};
pub(crate) use self::written::{WrittenUrl, is_url};
pub use self::written::{split_password, take_password};
use crate::login::{GivenLogin, Password, Startup};

/// What is encoded in a part of a URL.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_VALUES: &AsciiSet = &RESERVED.remove(b'/');

/// All that is needed to reach a system, except the password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Url {
    scheme: &'static Scheme,
    /// Empty if there is none. The same holds for `database`.
    pub(crate) user: String,
    pub(crate) hosts: Vec<Host>,
    pub(crate) database: String,
    pub(crate) tls: Option<TlsSettings>,
    pub(crate) startup: Startup,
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

impl WrittenUrl {
    /// Fills in what the URL lacks: first from `given`, and then as the system's own client would.
    pub(crate) fn resolve(
        &self,
        given: &GivenLogin,
        environment: &Environment,
    ) -> Result<(Url, Password), String> {
        let scheme = self.scheme;
        let mut settings = self.settings.clone();
        settings.add_missing(Settings::of_login(given));
        (scheme.client.complete)(&mut settings, environment)?;

        let hosts = Host::list(&settings, scheme)?;
        let has_tls = has_tls(scheme, &settings, &hosts)?;
        let is_socket = hosts.iter().any(|host| host.socket.is_some());
        if self.settings.has_certificates() && !has_tls && !is_socket {
            return Err("it names certificates, but TLS is off; rediss, etcds and https mean TLS".to_owned());
        }
        if has_tls {
            (scheme.client.complete_tls)(&mut settings, environment)?;
        }
        let tls = if has_tls { Some(TlsSettings::of(&settings, scheme)?) } else { None };

        let text = |key| settings.get(key).unwrap_or_default().to_owned();
        let startup = Startup {
            options: text(Key::Options),
            application_name: text(Key::ApplicationName),
            binds_channel: settings.get(Key::ChannelBinding) == Some("require"),
        };
        if startup.binds_channel && !has_tls {
            return Err("channel_binding=require needs TLS: add sslmode=verify-full".to_owned());
        }
        let url = Url { scheme, user: text(Key::User), hosts, database: text(Key::Database), tls, startup };
        Ok((url, settings.password.unwrap_or_default()))
    }
}

fn has_tls(scheme: &Scheme, settings: &Settings, hosts: &[Host]) -> Result<bool, String> {
    let requested = settings.get(Key::Mode).map(|mode| mode != "disable");
    if scheme.has_tls.zip(requested).is_some_and(|(of_scheme, requested)| of_scheme != requested) {
        return Err("the mode of TLS contradicts the scheme; rediss, etcds and https mean TLS".to_owned());
    }
    // As in libpq, a Unix socket is not encrypted, whatever the mode is.
    if hosts.iter().any(|host| host.socket.is_some()) {
        let is_consistent = hosts.iter().all(|host| host.socket.is_some()) && scheme.has_tls != Some(true);
        return if is_consistent {
            Ok(false)
        } else {
            Err("a Unix socket cannot be mixed with TCP or TLS".into())
        };
    }
    // No password crosses a network unencrypted unless the user says so.
    let by_default = settings.has_certificates() || !hosts.iter().all(Host::is_loopback);
    Ok(scheme.has_tls.or(requested).unwrap_or(by_default))
}

impl TlsSettings {
    fn of(settings: &Settings, scheme: &Scheme) -> Result<TlsSettings, String> {
        // The paths are recorded for `harness heal`, which may run in another folder.
        let path = |key| settings.file(key).and_then(|path| std::path::absolute(path).ok());
        let tls = TlsSettings {
            ca: path(Key::Ca),
            certificate: path(Key::Certificate),
            key: path(Key::CertificateSecret),
            ignores_name: settings.get(Key::Mode) == Some("verify-ca"),
        };
        if tls.certificate.is_some() != tls.key.is_some() {
            return Err("a client certificate needs both `cert` and `key`".to_owned());
        }
        // `mysql_async` 0.37 recognizes a wrong name by a text that `rustls` no longer writes.
        if tls.ignores_name && scheme.protocol == "mysql" {
            return Err("verify-ca is not available for MySQL: the certificate must name the host".to_owned());
        }
        // Public authorities sign certificates for any owner of any name.
        if tls.ignores_name && tls.ca.is_none() {
            return Err("verify-ca needs the authority's file: ca=FILE".to_owned());
        }
        Ok(tls)
    }
}

impl Url {
    /// The name of the protocol, as in system files.
    pub(crate) fn protocol(&self) -> &'static str {
        self.scheme.protocol
    }

    pub(crate) fn is_sql(&self) -> bool {
        self.scheme.is_sql()
    }

    /// Where the system's own client looks for a password, for messages.
    pub(super) fn password_sources(&self) -> &'static str {
        self.scheme.client.password_sources
    }

    pub(crate) fn without_parameters(&self) -> String {
        let encode = |part| utf8_percent_encode(part, RESERVED);
        let mut text = format!("{}://", self.scheme.name);
        if !self.user.is_empty() {
            text.extend(encode(&self.user));
            text.push_str(self.scheme.after_user());
        }
        let hosts = self.hosts.iter().map(|host| match host.socket {
            Some(_) => format!("{}:{}", encode(&host.name), host.port),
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
    /// A text that resolves to the same URL in an empty environment.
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
