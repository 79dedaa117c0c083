//! The settings of a connection, and the parameters, variables and options that give them.

use std::collections::BTreeMap;
use std::path::Path;

use crate::environment::Environment;
use crate::error::{BadValue, Problem};
use crate::login::{GivenLogin, Password};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// Names with commas between them. The same holds for `Port`.
    Host,
    Port,
    /// libpq connects to this address, whatever the host is.
    HostAddress,
    /// MySQL's socket, and whether `localhost` means that socket.
    Socket,
    Protocol,
    User,
    Password,
    PasswordFile,
    Database,
    /// `disable`, `verify-ca` or `verify-full`.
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

/// What a parameter does.
#[derive(Clone, Copy)]
pub(crate) enum Meaning {
    Sets(Key),
    /// It has a fixed list of values, each with the setting that it stands for.
    Chooses(Key, &'static [(&'static str, &'static str)]),
    /// It chooses neither a server, a database, a user nor trust.
    Harmless,
    /// The harness behaves as these values ask, and refuses all others.
    Only(&'static [&'static str]),
    Unsupported,
}

/// A parameter of a URL or an option in a file, with the variable that means the same.
pub(crate) struct Parameter {
    /// With spaces between them. `-` and `_` are the same, and so are upper and lower case.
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

/// The mode of TLS. It is verified or off: `require` verifies, too.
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

/// A switch for TLS.
pub(crate) const SWITCH: Meaning = Meaning::Chooses(
    Key::Mode,
    &[("true", "verify-full"), ("false", "disable"), ("1", "verify-full"), ("0", "disable")],
);

/// Whether two names or values differ only in their case, and in `-` and `_`.
pub(crate) fn is_same_word(one: &str, other: &str) -> bool {
    one.replace('_', "-").eq_ignore_ascii_case(&other.replace('_', "-"))
}

/// The settings from one source, or from several.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    values: BTreeMap<Key, String>,
    pub(crate) password: Option<Password>,
    /// True if a source says explicitly that it has no password. That hides the passwords of later sources.
    has_empty_password: bool,
}

impl Settings {
    pub(crate) fn of_login(given: &GivenLogin) -> Settings {
        let parts = [(Key::User, given.user.clone()), (Key::Database, given.database.clone())];
        let values = parts.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        Settings { values, password: given.password.clone(), has_empty_password: false }
    }

    /// The settings that the variables of these parameters give.
    pub(crate) fn of_variables(
        parameters: &[Parameter],
        environment: &Environment,
    ) -> Result<Settings, Problem> {
        let mut settings = Settings::default();
        for Parameter { variable, meaning, .. } in parameters {
            if let Some(name) = variable
                && let Some(value) = environment.variable(name)?
            {
                settings.apply_default(*meaning, &value).map_err(|why| Problem::Variable { name, why })?;
            }
        }
        Ok(settings)
    }

    /// An empty value counts as none, but still hides the values of later sources.
    pub(crate) fn get(&self, key: Key) -> Option<&str> {
        self.values.get(&key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The parts between commas. There is at least one, which may be empty.
    pub(crate) fn list(&self, key: Key) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').collect()
    }

    /// The path of a file. `ca=system` means the authorities of the machine.
    pub(crate) fn file(&self, key: Key) -> Option<&Path> {
        self.get(key).filter(|value| key != Key::Ca || *value != "system").map(Path::new)
    }

    /// Whether TLS is on, if a mode is set.
    pub(crate) fn requests_tls(&self) -> Option<bool> {
        self.get(Key::Mode).map(|mode| mode != "disable")
    }

    pub(crate) fn has_certificates(&self) -> bool {
        CERTIFICATES.iter().any(|key| self.get(*key).is_some())
    }

    pub(crate) fn set(&mut self, key: Key, value: &str) {
        if key == Key::Password {
            self.password = Some(value.to_owned().into()).filter(|_| !value.is_empty());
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

    /// Gives the empty parts of a list this value.
    pub(crate) fn fill_list(&mut self, key: Key, value: &str) {
        let parts = self.list(key).into_iter().map(|part| if part.is_empty() { value } else { part });
        self.set(key, &itertools::join(parts, ","));
    }

    /// Adds the settings of a source with a lower priority.
    pub(crate) fn add_missing(&mut self, other: Settings) {
        for (key, value) in other.values {
            self.values.entry(key).or_insert(value);
        }
        if self.password.is_none() && !self.has_empty_password {
            self.password = other.password;
            self.has_empty_password = other.has_empty_password;
        }
    }

    pub(crate) fn make_relative_to(&mut self, folder: &Path) {
        for key in CERTIFICATES.into_iter().chain([Key::PasswordFile]) {
            if let Some(path) = self.file(key) {
                self.set(key, &folder.join(path).to_string_lossy());
            }
        }
    }

    /// Takes the value of a parameter with this meaning.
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
                // A value that chooses no mode, such as `ssl-verify-server-cert=0`, must not switch TLS off.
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

    /// The same for a variable or a file. These may leave the choice of TLS to the client, as its default
    /// does.
    pub(crate) fn apply_default(&mut self, meaning: Meaning, value: &str) -> Result<(), BadValue> {
        let is_open = ["allow", "prefer", "preferred"].iter().any(|mode| is_same_word(mode, value));
        if is_open && matches!(meaning, Meaning::Chooses(Key::Mode, _)) {
            Ok(())
        } else {
            self.apply(meaning, value)
        }
    }
}
