//! How a built-in client connects to a node and logs in.

use std::fmt;

use crate::running::Transport;

/// The user, the database, and the way to the nodes. By default there is no login, and the way is plain TCP.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: Password,
    pub(crate) database: String,
    pub(crate) transport: Transport,
    pub(crate) startup: Startup,
}

/// What a URL can add to the login at PostgreSQL. An empty text is not sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Startup {
    /// Flags for the server, such as `-c search_path=scratch`.
    pub(crate) options: String,
    pub(crate) application_name: String,
    /// Whether the server must prove that it both knows the password and is the other end of the TLS connection.
    pub(crate) binds_channel: bool,
}

/// The parts of a login that a system file gives.
#[derive(Clone, Debug, Default)]
pub(crate) struct GivenLogin {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Password>,
    pub(crate) database: Option<String>,
}

impl GivenLogin {
    /// These parts, and the others of `usual`.
    pub(crate) fn over(&self, usual: Login) -> Login {
        Login {
            user: self.user.clone().unwrap_or(usual.user),
            password: self.password.clone().unwrap_or(usual.password),
            database: self.database.clone().unwrap_or(usual.database),
            ..usual
        }
    }
}

/// A password. It cannot be printed or serialized by accident.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Password(String);

impl Password {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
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
