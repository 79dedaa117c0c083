//! Connection settings, and how URL parameters, environment variables and file options map to them.

use std::collections::BTreeMap;
use std::path::Path;

use crate::url::environment::Environment;
use crate::url::error::{BadValue, Problem};
use crate::url::login::{GivenLogin, Password};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// A comma-separated list of hosts. `Port` is a comma-separated list too.
    Host,
    Port,
    /// libpq's `hostaddr`: the IP address to connect to, regardless of `Host`.
    HostAddress,
    /// The path of MySQL's Unix socket. `Protocol` can force either the socket or TCP.
    Socket,
    Protocol,
    User,
    Password,
    PasswordFile,
    Database,
    /// The TLS mode: `disable`, `verify-ca` or `verify-full`.
    Mode,
    Ca,
    Certificate,
    /// The file with the private key of the certificate.
    CertificateSecret,
    ChannelBinding,
    Options,
    ApplicationName,
}

const CERTIFICATES: [Key; 3] = [Key::Ca, Key::Certificate, Key::CertificateSecret];

/// The effect of a connection parameter.
#[derive(Clone, Copy)]
pub(crate) enum Meaning {
    Sets(Key),
    /// The parameter accepts a fixed list of values. Each pair maps an accepted value to the value stored for
    /// the key.
    Chooses(Key, &'static [(&'static str, &'static str)]),
    /// The parameter is ignored, because it doesn't affect the server, database, user or TLS verification.
    Harmless,
    /// The parameter is accepted only with these values, which match what the harness does anyway.
    Only(&'static [&'static str]),
    Unsupported,
}

/// A URL parameter or file option, and its equivalent environment variable, if any.
pub(crate) struct Parameter {
    /// The parameter's aliases, separated by spaces. Matching ignores case, and treats `-` and `_` as equal.
    pub(crate) names: &'static str,
    pub(crate) variable: Option<&'static str>,
    pub(crate) meaning: Meaning,
}

pub(crate) const fn parameter(names: &'static str, meaning: Meaning) -> Parameter {
    Parameter { names, variable: None, meaning }
}

pub(crate) const fn variable(names: &'static str, variable: &'static str, meaning: Meaning) -> Parameter {
    Parameter { names, variable: Some(variable), meaning }
}

/// The values of a TLS mode parameter such as `sslmode`. Unverified TLS isn't supported, so `require` means
/// `verify-full`.
pub(crate) const MODE: Meaning = Meaning::Chooses(
    Key::Mode,
    &[
        ("disable", "disable"),
        ("verify-ca", "verify-ca"),
        ("verify-full", "verify-full"),
        ("require", "verify-full"),
        ("disabled", "disable"),
        ("required", "verify-full"),
        ("verify-identity", "verify-full"),
    ],
);

/// The values of a boolean TLS parameter such as `ssl=true`.
pub(crate) const SWITCH: Meaning = Meaning::Chooses(
    Key::Mode,
    &[("true", "verify-full"), ("false", "disable"), ("1", "verify-full"), ("0", "disable")],
);

/// Whether two names or values differ only in their case, and in `-` and `_`.
pub(crate) fn is_same_word(one: &str, other: &str) -> bool {
    one.replace('_', "-").eq_ignore_ascii_case(&other.replace('_', "-"))
}

/// Connection settings from a URL, the environment or option files, or merged from several of these sources.
#[derive(Clone, Default)]
pub(crate) struct ConnectionSettings {
    values: BTreeMap<Key, String>,
    pub(crate) password: Option<Password>,
    /// True if the password was explicitly cleared, so that lower-priority sources can't supply one.
    has_empty_password: bool,
}

impl ConnectionSettings {
    pub(crate) fn of_login(given: &GivenLogin) -> ConnectionSettings {
        let parts = [(Key::User, given.user.clone()), (Key::Database, given.database.clone())];
        let values = parts.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        ConnectionSettings { values, password: given.password.clone(), has_empty_password: false }
    }

    /// Reads settings from the environment variables of these parameters.
    pub(crate) fn of_variables(
        parameters: &[Parameter],
        environment: &Environment,
    ) -> Result<ConnectionSettings, Problem> {
        let mut settings = ConnectionSettings::default();
        for Parameter { variable, meaning, .. } in parameters {
            if let Some(name) = variable
                && let Some(value) = environment.variable(name)?
            {
                settings.apply_default(*meaning, &value).map_err(|why| Problem::Variable { name, why })?;
            }
        }
        Ok(settings)
    }

    /// Returns a setting, or `None` if it is unset or empty. An empty value still overrides lower-priority
    /// sources.
    pub(crate) fn get(&self, key: Key) -> Option<&str> {
        self.values.get(&key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Splits a comma-separated setting. Always returns at least one item, which may be empty.
    pub(crate) fn list(&self, key: Key) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').collect()
    }

    /// Returns a setting as a path. Returns `None` for `ca=system`, which selects the system's CA
    /// certificates.
    pub(crate) fn file(&self, key: Key) -> Option<&Path> {
        self.get(key).filter(|value| key != Key::Ca || *value != "system").map(Path::new)
    }

    /// Returns whether the TLS mode enables TLS, or `None` if no mode is set.
    pub(crate) fn requests_tls(&self) -> Option<bool> {
        self.get(Key::Mode).map(|mode| mode != "disable")
    }

    pub(crate) fn has_certificates(&self) -> bool {
        CERTIFICATES.iter().any(|key| self.get(*key).is_some())
    }

    pub(crate) fn set(&mut self, key: Key, value: &str) {
        if key == Key::Password {
            self.password = (!value.is_empty()).then(|| value.to_owned().into());
            self.has_empty_password = false;
        } else {
            self.values.insert(key, value.to_owned());
        }
    }

    pub(crate) fn clear_password(&mut self) {
        self.password = None;
        self.has_empty_password = true;
    }

    pub(crate) fn set_default(&mut self, key: Key, value: &str) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    /// Replaces each empty item of a comma-separated setting with `value`.
    pub(crate) fn fill_list(&mut self, key: Key, value: &str) {
        let parts = self.list(key).into_iter().map(|part| if part.is_empty() { value } else { part });
        self.set(key, &itertools::join(parts, ","));
    }

    /// Fills in the unset settings from `other`, a source with lower priority.
    pub(crate) fn add_missing(&mut self, other: ConnectionSettings) {
        for (key, value) in other.values {
            self.values.entry(key).or_insert(value);
        }
        if self.password.is_none() && !self.has_empty_password {
            self.password = other.password;
            self.has_empty_password = other.has_empty_password;
        }
    }

    pub(crate) fn make_relative_to(&mut self, directory: &Path) {
        for key in CERTIFICATES.into_iter().chain([Key::PasswordFile]) {
            if let Some(path) = self.file(key) {
                self.set(key, &directory.join(path).to_string_lossy());
            }
        }
    }

    /// Validates a parameter's value, and updates the setting that `meaning` refers to, if any.
    pub(crate) fn apply(&mut self, meaning: Meaning, value: &str) -> Result<(), BadValue> {
        match meaning {
            Meaning::Sets(key) => self.set(key, value),
            Meaning::Chooses(key, choices) => {
                let Some((_, setting)) = choices.iter().find(|(name, _)| is_same_word(name, value)) else {
                    let choices = itertools::join(choices.iter().map(|(name, _)| name), ", ");
                    return Err(if key == Key::Mode {
                        BadValue::TlsMode { choices }
                    } else {
                        BadValue::Choice { choices }
                    });
                };
                // Keep the current TLS mode if the value doesn't select one. For example,
                // `ssl-verify-server-cert=0` must not turn TLS off.
                if key != Key::Mode || !setting.is_empty() {
                    self.set(key, setting);
                }
            }
            Meaning::Only(values) if !values.iter().any(|known| is_same_word(known, value)) => {
                return Err(BadValue::Only { values });
            }
            Meaning::Unsupported if !value.is_empty() => {
                return Err(BadValue::Unsupported);
            }
            Meaning::Harmless | Meaning::Only(_) | Meaning::Unsupported => {}
        }
        Ok(())
    }

    /// Like [`ConnectionSettings::apply`], but for a value from an environment variable or a file. Ignores
    /// the optional TLS modes, such as `prefer`, instead of rejecting them.
    pub(crate) fn apply_default(&mut self, meaning: Meaning, value: &str) -> Result<(), BadValue> {
        let is_open = ["allow", "prefer", "preferred"].iter().any(|mode| is_same_word(mode, value));
        if is_open && matches!(meaning, Meaning::Chooses(Key::Mode, _)) {
            Ok(())
        } else {
            self.apply(meaning, value)
        }
    }
}
