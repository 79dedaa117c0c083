//! The flags for authentication. Users and roles aren't flags: they are replicated, and managed with
//! `etcdctl`.

use std::path::PathBuf;
use std::time::Duration;

use node::Password;
use node::credentials::{self, CredentialsError, PasswordFileError};

/// The default lifetime of an unused token, as in etcd.
const TOKEN_TTL_SECONDS: u32 = 300;

#[derive(clap::Args)]
#[command(next_help_heading = "Authentication (turn it on with `etcdctl auth enable`)")]
pub(crate) struct AuthFlags {
    /// Accept only peers that know the password in this file; all nodes need the same password
    #[arg(long, value_name = "FILE")]
    peer_password_file: Option<PathBuf>,

    /// Time after which an unused token expires, in seconds; 0 selects the default
    #[arg(long, value_name = "SECONDS", default_value_t = TOKEN_TTL_SECONDS)]
    auth_token_ttl: u32,

    /// Set the password of the user `root` to the contents of this file, once this node has a quorum
    #[arg(long, value_name = "FILE")]
    reset_root_password_file: Option<PathBuf>,
}

/// The authentication settings, loaded from the flags and the password files that they name.
pub(crate) struct AuthSettings {
    pub(crate) peer_password: Password,
    pub(super) token_ttl: Duration,
    pub(super) new_root_password_hash: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthFlagsError {
    #[error("--peer-password-file {0}")]
    PeerPasswordFile(PasswordFileError),
    #[error("--reset-root-password-file {0}")]
    RootPasswordFile(PasswordFileError),
    #[error("--reset-root-password-file: {0}")]
    RootPassword(CredentialsError),
}

impl Default for AuthSettings {
    fn default() -> AuthSettings {
        AuthSettings {
            peer_password: Password::NONE,
            token_ttl: Duration::from_secs(TOKEN_TTL_SECONDS.into()),
            new_root_password_hash: None,
        }
    }
}

impl AuthFlags {
    pub(crate) fn load(&self) -> Result<AuthSettings, AuthFlagsError> {
        let mut settings = AuthSettings::default();
        if let Some(path) = &self.peer_password_file {
            let password = credentials::read_password(path).map_err(AuthFlagsError::PeerPasswordFile)?;
            settings.peer_password = Password::new(&password);
        }
        if self.auth_token_ttl > 0 {
            settings.token_ttl = Duration::from_secs(self.auth_token_ttl.into());
        }
        if let Some(path) = &self.reset_root_password_file {
            let password = credentials::read_password(path).map_err(AuthFlagsError::RootPasswordFile)?;
            let hash = credentials::hash_password(&password).map_err(AuthFlagsError::RootPassword)?;
            settings.new_root_password_hash = Some(hash);
        }
        Ok(settings)
    }
}
