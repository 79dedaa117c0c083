//! Types for login credentials and connection startup parameters.

use std::fmt;

/// The user, password and database with which clients log in. Empty fields aren't sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Account {
    /// The name of the user.
    pub user: String,
    /// The password of the user.
    pub password: Password,
    /// The name of the database.
    pub database: String,
}

impl Account {
    /// An account without a password.
    pub fn new(user: &str, database: &str) -> Account {
        Account { user: user.to_owned(), password: Password::default(), database: database.to_owned() }
    }
}

/// The login settings that a system file or a flag sets explicitly.
#[derive(Clone, Debug, Default)]
pub struct GivenLogin {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Password>,
    pub(crate) database: Option<String>,
}

impl GivenLogin {
    /// Creates login settings. `None` means that a field wasn't specified.
    pub fn new(user: Option<String>, password: Option<Password>, database: Option<String>) -> GivenLogin {
        GivenLogin { user, password, database }
    }

    /// True if a database is set.
    pub(crate) fn has_database(&self) -> bool {
        self.database.is_some()
    }

    /// Builds an account, taking any missing fields from `default`.
    pub fn over(&self, default: Account) -> Account {
        Account {
            user: self.user.clone().unwrap_or(default.user),
            password: self.password.clone().unwrap_or(default.password),
            database: self.database.clone().unwrap_or(default.database),
        }
    }
}

/// Extra PostgreSQL startup parameters from a URL. Empty strings aren't sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Startup {
    /// Flags for the server, such as `-c search_path=scratch`.
    pub options: String,
    /// The name under which the server lists the connection.
    pub application_name: String,
    /// True if SCRAM channel binding is required (`channel_binding=require`), which ties the login to the TLS
    /// connection.
    pub binds_channel: bool,
}

/// A password. It cannot be printed or serialized by accident.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Password(String);

impl Password {
    /// Returns the plaintext, for sending to a server.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether there is no password.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Password {
    fn from(text: String) -> Password {
        Password(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}
