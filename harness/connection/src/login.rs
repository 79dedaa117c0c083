//! How a built-in client connects to a node and logs in.

use std::env;

use nix::unistd::{Uid, User};
use system_url::{Account, Environment, Password, Startup};

use crate::transport::Transport;

/// The user, the database, and the way to the nodes. By default there is no login, and the way is plain TCP.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Login {
    /// Empty if there is none.
    pub user: String,
    /// Empty if there is none.
    pub password: Password,
    /// Empty if there is none.
    pub database: String,
    /// Opens the connections.
    pub transport: Transport,
    /// What else the login sends.
    pub startup: Startup,
}

impl From<Account> for Login {
    fn from(Account { user, password, database, .. }: Account) -> Login {
        Login { user, password, database, ..Login::default() }
    }
}

/// The variables, the user and the home folder of this process, which complete a URL.
pub fn process_environment() -> Environment {
    // A static program does not find the users of a directory service.
    let account = User::from_uid(Uid::effective()).ok().flatten();
    let user = account.map(|account| account.name).or_else(|| env::var("USER").ok());
    Environment::new(env::vars_os().collect(), user, env::home_dir())
}
