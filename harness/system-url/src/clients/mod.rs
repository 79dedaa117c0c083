//! What the own client of each system makes of parameters, variables and files.

mod etcd;
mod mysql;
mod option_files;
mod postgres;
mod redis;

pub(crate) use self::etcd::ETCD;
pub(crate) use self::mysql::MYSQL;
pub(crate) use self::postgres::POSTGRES;
pub(crate) use self::redis::REDIS;
use crate::environment::Environment;
use crate::error::Problem;
use crate::settings::Meaning::Sets;
use crate::settings::{Key, MODE, Meaning, Parameter, Settings, is_same_word, parameter};

type Complete = fn(&mut Settings, &Environment) -> Result<(), Problem>;

pub(crate) struct Client {
    /// Those of its own, beside [`COMMON`].
    parameters: &'static [Parameter],
    /// Adds the settings of variables and files, and the defaults.
    pub(crate) complete: Complete,
    /// Adds what counts only if TLS is on.
    pub(crate) complete_tls: Complete,
    /// Where `complete` looks for a password, for messages.
    pub(crate) password_sources: &'static str,
}

/// The parameters of all schemes, under the names that the usual clients have for them.
const COMMON: [Parameter; 5] = [
    parameter("sslmode ssl-mode", MODE),
    parameter("ca sslrootcert ssl-ca ssl_ca_certs cacert", Sets(Key::Ca)),
    parameter("cert sslcert ssl-cert ssl_certfile", Sets(Key::Certificate)),
    parameter("key sslkey ssl-key ssl_keyfile", Sets(Key::CertificateSecret)),
    parameter("password", Sets(Key::Password)),
];

/// For HTTP and for client programs.
pub(crate) static SERVICE: Client =
    Client { parameters: &[], complete: nothing, complete_tls: nothing, password_sources: "the system file" };

#[expect(clippy::unnecessary_wraps, reason = "other functions of this type can fail")]
fn nothing(_: &mut Settings, _: &Environment) -> Result<(), Problem> {
    Ok(())
}

impl Client {
    /// The parameter with this name, in our own spelling, which is safe to print.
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
