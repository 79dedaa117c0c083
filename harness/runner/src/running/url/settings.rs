//! The settings of a connection, and the parameters, variables and options that give them.

use std::collections::BTreeMap;
use std::path::Path;

use super::environment::Environment;
use crate::login::{GivenLogin, Password};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Key {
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
pub(super) enum Meaning {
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
pub(super) struct Parameter {
    /// With spaces between them. `-` and `_` are the same, and so are upper and lower case.
    pub(super) names: &'static str,
    pub(super) variable: Option<&'static str>,
    pub(super) meaning: Meaning,
}

pub(super) const fn parameter(names: &'static str, meaning: Meaning) -> Parameter {
    Parameter { names, variable: None, meaning }
}

pub(super) const fn variable(names: &'static str, variable: &'static str, meaning: Meaning) -> Parameter {
    Parameter { names, variable: Some(variable), meaning }
}

/// The mode of TLS. It is verified or off: `require` verifies, too.
pub(super) const MODE: Meaning = Meaning::Chooses(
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
pub(super) const SWITCH: Meaning = Meaning::Chooses(
    Key::Mode,
    &[("true", "verify-full"), ("false", "disable"), ("1", "verify-full"), ("0", "disable")],
);

/// Whether two names or values differ only in their case, and in `-` and `_`.
pub(super) fn is_same_word(one: &str, other: &str) -> bool {
    one.replace('_', "-").eq_ignore_ascii_case(&other.replace('_', "-"))
}

/// The settings from one source, or from several.
#[derive(Clone, Default)]
pub(super) struct Settings {
    values: BTreeMap<Key, String>,
    pub(super) password: Option<Password>,
}

impl Settings {
    pub(super) fn of_login(given: &GivenLogin) -> Settings {
        let parts = [(Key::User, given.user.clone()), (Key::Database, given.database.clone())];
        let values = parts.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        Settings { values, password: given.password.clone() }
    }

    /// The settings that the variables of these parameters give.
    pub(super) fn of_variables(
        parameters: &[Parameter],
        environment: &Environment,
    ) -> Result<Settings, String> {
        let mut settings = Settings::default();
        for Parameter { variable, meaning, .. } in parameters {
            if let Some(name) = variable
                && let Some(value) = environment.variable(name)
            {
                settings
                    .apply_default(*meaning, &value)
                    .map_err(|why| format!("the variable {name} {why}"))?;
            }
        }
        Ok(settings)
    }

    /// An empty value counts as none, but still hides the values of later sources.
    pub(super) fn get(&self, key: Key) -> Option<&str> {
        self.values.get(&key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The parts between commas. There is at least one, which may be empty.
    pub(super) fn list(&self, key: Key) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').collect()
    }

    /// The path of a file. `ca=system` means the authorities of the machine.
    pub(super) fn file(&self, key: Key) -> Option<&Path> {
        self.get(key).filter(|value| key != Key::Ca || *value != "system").map(Path::new)
    }

    pub(super) fn has_certificates(&self) -> bool {
        CERTIFICATES.iter().any(|key| self.get(*key).is_some())
    }

    pub(super) fn set(&mut self, key: Key, value: &str) {
        if key == Key::Password {
            self.password = Some(value.to_owned().into()).filter(|_| !value.is_empty());
        } else {
            self.values.insert(key, value.to_owned());
        }
    }

    pub(super) fn set_default(&mut self, key: Key, value: &str) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    /// Gives the empty parts of a list this value.
    pub(super) fn fill_list(&mut self, key: Key, value: &str) {
        let parts = self.list(key).into_iter().map(|part| if part.is_empty() { value } else { part });
        self.set(key, &itertools::join(parts, ","));
    }

    /// Adds the settings of a source with a lower priority.
    pub(super) fn add_missing(&mut self, other: Settings) {
        for (key, value) in other.values {
            self.values.entry(key).or_insert(value);
        }
        self.password = self.password.take().or(other.password);
    }

    pub(super) fn make_relative_to(&mut self, folder: &Path) {
        for key in CERTIFICATES.into_iter().chain([Key::PasswordFile]) {
            if let Some(path) = self.file(key) {
                self.set(key, &folder.join(path).to_string_lossy());
            }
        }
    }

    /// The error continues a sentence that begins with the name of the parameter.
    pub(super) fn apply(&mut self, meaning: Meaning, value: &str) -> Result<(), String> {
        match meaning {
            Meaning::Sets(key) => self.set(key, value),
            Meaning::Chooses(key, choices) => {
                let Some((_, setting)) = choices.iter().find(|(name, _)| is_same_word(name, value)) else {
                    let names = itertools::join(choices.iter().map(|(name, _)| name), ", ");
                    let rule = if key == Key::Mode { ": TLS is verified or off" } else { "" };
                    return Err(format!("must be one of {names}{rule}"));
                };
                self.set(key, setting);
            }
            Meaning::Only(values) if !values.iter().any(|known| is_same_word(known, value)) => {
                return Err(format!("is supported only with the value {}", values.join(" or ")));
            }
            Meaning::Unsupported if !value.is_empty() => {
                return Err("is not supported, and cannot be ignored safely".to_owned());
            }
            Meaning::Harmless | Meaning::Only(_) | Meaning::Unsupported => {}
        }
        Ok(())
    }

    /// The same for a variable or a file. These may leave the choice of TLS to the client, as its default does.
    pub(super) fn apply_default(&mut self, meaning: Meaning, value: &str) -> Result<(), String> {
        let is_open = ["allow", "prefer", "preferred"].iter().any(|mode| is_same_word(mode, value));
        if is_open && matches!(meaning, Meaning::Chooses(Key::Mode, _)) {
            Ok(())
        } else {
            self.apply(meaning, value)
        }
    }
}
