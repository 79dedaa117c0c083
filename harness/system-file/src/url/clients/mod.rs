//! Describes how each system's standard client, such as `psql`, interprets URL parameters, environment
//! variables and configuration files.

mod etcd;
mod mysql;
mod option_files;
mod postgres;
mod redis;

pub(crate) use self::etcd::ETCD;
pub(crate) use self::mysql::MYSQL;
pub(crate) use self::postgres::POSTGRES;
pub(crate) use self::redis::REDIS;
use crate::url::environment::Environment;
use crate::url::error::Problem;
use crate::url::settings::Meaning::Sets;
use crate::url::settings::{ConnectionSettings, Key, MODE, Meaning, Parameter, is_same_word, parameter};

type Complete = fn(&mut ConnectionSettings, &Environment) -> Result<(), Problem>;

pub(crate) struct Client {
    /// The client-specific URL parameters, in addition to [`COMMON`].
    parameters: &'static [Parameter],
    /// Fills in missing settings from environment variables, configuration files and defaults.
    pub(crate) complete: Complete,
    /// Fills in the settings that only apply when TLS is on, such as certificate paths.
    pub(crate) complete_tls: Complete,
    /// Where `complete` looks for a password, for messages.
    pub(crate) password_sources: &'static str,
}

/// The URL parameters that all schemes accept, each with the aliases that common clients use.
const COMMON: [Parameter; 5] = [
    parameter("sslmode ssl-mode", MODE),
    parameter("ca sslrootcert ssl-ca ssl_ca_certs cacert", Sets(Key::Ca)),
    parameter("cert sslcert ssl-cert ssl_certfile", Sets(Key::Certificate)),
    parameter("key sslkey ssl-key ssl_keyfile", Sets(Key::CertificateSecret)),
    parameter("password", Sets(Key::Password)),
];

/// The rules for HTTP and for custom client programs, which read no environment variables or files.
pub(crate) static SERVICE: Client =
    Client { parameters: &[], complete: nothing, complete_tls: nothing, password_sources: "the system file" };

#[expect(clippy::unnecessary_wraps, reason = "other functions of this type can fail")]
fn nothing(_: &mut ConnectionSettings, _: &Environment) -> Result<(), Problem> {
    Ok(())
}

impl Client {
    /// Looks up a parameter, and returns its name from our table and its meaning. Unlike user input, that
    /// name can't contain a password, so it is safe to print.
    pub(crate) fn find(&self, name: &str) -> Option<(&'static str, Meaning)> {
        self.meanings().find(|(known, _)| is_same_word(known, name))
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.meanings().map(|(name, _)| name).collect()
    }

    fn meanings(&self) -> impl Iterator<Item = (&'static str, Meaning)> {
        let all = self.parameters.iter().chain(&COMMON);
        all.flat_map(|parameter| parameter.names.split_whitespace().map(|name| (name, parameter.meaning)))
    }
}
