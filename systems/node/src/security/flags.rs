//! The flags with which all three servers change their peer credentials in a rolling restart.

use std::path::PathBuf;
use std::sync::Arc;

use super::transition::Transition;
use super::{Generation, Password, PeerCredentials, Security};
use crate::credentials::{PasswordFileError, read_password};

/// The flags that describe the peer credentials of the nodes that haven't been restarted yet.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Changing credentials one node at a time", about = None, long_about = None)]
pub struct TransitionFlags {
    /// Also work with peers that have no peer password or no TLS, until all members have it
    #[arg(long, value_name = "STATE,…", value_delimiter = ',')]
    transition_from: Vec<Missing>,

    /// Also work with peers that have the peer password in this file, until all members have the new one
    #[arg(long, value_name = "FILE")]
    previous_peer_password_file: Option<PathBuf>,
}

/// A credential that the cluster lacks before the transition.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Missing {
    NoPassword,
    NoTls,
}

/// The reason why the transition flags are invalid.
#[derive(Debug, thiserror::Error)]
pub enum TransitionFlagsError {
    /// The file with the previous password can't be used.
    #[error("--previous-peer-password-file {0}")]
    File(#[from] PasswordFileError),
    /// The flags name two previous passwords.
    #[error("--transition-from no-password contradicts --previous-peer-password-file: remove one of them")]
    TwoPasswords,
    /// The flags announce a new password, but the node has none.
    #[error("--transition-from no-password: this node has no peer password; add --peer-password-file")]
    NoNewPassword,
    /// The flags announce TLS, but the node doesn't use it with its peers.
    #[error("--transition-from no-tls: this node doesn't use TLS between nodes; add the TLS flags")]
    NoNewTls,
}

impl TransitionFlags {
    /// Adds the previous credentials to `security`, which must already have the new ones.
    pub fn apply(&self, security: &mut Security) -> Result<(), TransitionFlagsError> {
        let current = security.current();
        let mut previous = PeerCredentials { generation: Generation::Previous, ..current.clone() };
        let had_no_password = self.transition_from.contains(&Missing::NoPassword);
        match &self.previous_peer_password_file {
            Some(_) if had_no_password => return Err(TransitionFlagsError::TwoPasswords),
            Some(path) => previous.password = Password::new(&read_password(path)?),
            None if had_no_password && current.password.digest().is_none() => {
                return Err(TransitionFlagsError::NoNewPassword);
            }
            None if had_no_password => previous.password = Password::NONE,
            None => {}
        }
        if self.transition_from.contains(&Missing::NoTls) {
            previous.tls.take().ok_or(TransitionFlagsError::NoNewTls)?;
        }
        // Equal credentials aren't an error, so that a deployment can always pass both password files.
        if !current.matches(previous.password.digest(), previous.tls.is_some()) {
            security.transition = Some(Arc::new(Transition::new(previous, &current)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_needs_the_new_credential() {
        let apply = |missing, password| {
            let flags = TransitionFlags { transition_from: vec![missing], ..TransitionFlags::default() };
            flags.apply(&mut Security { password, ..Security::default() })
        };
        let password = Password::new("new");
        assert!(apply(Missing::NoPassword, password).is_ok());
        let without_password = apply(Missing::NoPassword, Password::NONE);
        assert!(matches!(without_password, Err(TransitionFlagsError::NoNewPassword)));
        assert!(matches!(apply(Missing::NoTls, password), Err(TransitionFlagsError::NoNewTls)));
    }
}
