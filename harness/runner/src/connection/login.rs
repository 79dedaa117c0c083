//! How a built-in client connects to a node and logs in.

use std::env;

use nix::unistd::{Uid, User};
use system_file::url::{Account, Environment, Password, Startup};

use crate::connection::transport::Transport;

/// A client's credentials, database and transport. The default is plain TCP without authentication.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Login {
    /// The user name, or empty if there is none.
    pub(crate) user: String,
    /// The password, or empty if there is none.
    pub(crate) password: Password,
    /// The database name, or empty if there is none.
    pub(crate) database: String,
    /// Opens the connections.
    pub(crate) transport: Transport,
    /// Additional parameters to send when logging in.
    pub(crate) startup: Startup,
}

impl From<Account> for Login {
    fn from(Account { user, password, database, .. }: Account) -> Login {
        Login { user, password, database, ..Login::default() }
    }
}

/// Returns this process's environment variables, user and home directory, which supply a URL's defaults.
pub(crate) fn process_environment() -> Environment {
    // A statically linked binary can't look up users in a directory service, so fall back to `USER`.
    let account = User::from_uid(Uid::effective()).ok().flatten();
    let user = account.map(|account| account.name).or_else(|| env::var("USER").ok());
    Environment::new(env::vars_os().collect(), user, env::home_dir())
}
