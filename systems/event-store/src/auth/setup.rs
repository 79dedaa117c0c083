//! Applies `--admin-password-file` and `--reset-admin-password`.
//!
//! Operators leave flags in their unit files, so a restart must not undo what an admin has done since the
//! flags first took effect:
//!
//! - `--admin-password-file` always ensures that authentication is on, but only sets a password if there is
//!   no admin.
//! - `--reset-admin-password` applies each password once. The replicated state lists the hashes of earlier
//!   resets, so this also holds for other nodes, for new members, and after a restore.
//!
//! A reset is recorded after it is applied. A crash in between repeats the reset, but never loses it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use events::access::{AccessControl, Caller, Change};
use node::credentials::CredentialsError;
use tokio::time::sleep;
use tonic::Status;

use super::{Auth, Secret, credentials_status};

/// The wait between two attempts to apply a flag.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The number of failed attempts that aren't logged. Early attempts usually fail because the cluster is still
/// forming.
const QUIET_ATTEMPTS: u32 = 10;

/// The admin account that `--admin-password-file` asks the node to create or reset.
#[derive(Clone, Debug)]
pub(crate) struct AdminSetup {
    pub(crate) password: Secret,
    pub(crate) password_hash: Secret,
    /// True with `--reset-admin-password`.
    pub(crate) is_reset: bool,
}

impl Auth {
    /// Applies the flags, and retries until that succeeds.
    pub(super) async fn set_up_admin(self: Arc<Self>, setup: AdminSetup) {
        let was_reset = retry("--admin-password-file has not taken effect yet", || self.apply(&setup)).await;
        self.is_setting_up.store(false, Ordering::Relaxed);

        if was_reset {
            let record = Change::RecordReset { password_hash: setup.password_hash.0 };
            let warning =
                "the password of admin was reset, but a restart with the same flags would reset it again";
            retry(warning, || self.commit(&Caller::System, &record, "")).await;
            tracing::info!("--reset-admin-password has set the password of admin");
        } else if setup.is_reset {
            tracing::info!(
                "--reset-admin-password was already applied; for another reset, put a new password in the file"
            );
        }
    }

    /// Makes one attempt to apply the flags. Returns true if the password was reset.
    async fn apply(&self, setup: &AdminSetup) -> Result<bool, Status> {
        let access = self.latest().await?;
        let is_reset = setup.is_reset && !self.is_earlier_reset(&setup.password, &access).await?;
        if !is_reset && access.is_enabled() {
            return Ok(false);
        }

        let settings = self.prepare_to_enable().await?;
        if !is_reset && let Some(admin) = access.any_admin() {
            self.commit(&admin.caller(), &Change::Enable(settings), "").await?;
            tracing::warn!(
                "--admin-password-file turned authentication on, and kept the existing admins and their \
                 passwords; to set the password of admin, use a new password and add --reset-admin-password"
            );
            return Ok(false);
        }
        let change = Change::SetUpAdmin { password_hash: setup.password_hash.0.clone(), settings, is_reset };
        self.commit(&Caller::System, &change, "").await?;
        Ok(is_reset)
    }

    /// True if `admin` has been reset to this password before.
    async fn is_earlier_reset(&self, password: &Secret, access: &AccessControl) -> Result<bool, Status> {
        // Start with the latest reset, because it is the likeliest match and each check is slow.
        for hash in access.resets().iter().rev() {
            match self.hasher.verify(&password.0, Some(hash), None).await {
                Ok(()) => return Ok(true),
                Err(CredentialsError::WrongPassword) => {}
                Err(why) => return Err(credentials_status(why)),
            }
        }
        Ok(false)
    }
}

/// Repeats `attempt` until it succeeds. If that takes long, logs `warning` once for each new error.
async fn retry<T, F>(warning: &str, attempt: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, Status>>,
{
    let mut last_logged = String::new();
    let mut failures = 0_u32;
    loop {
        let why = match attempt().await {
            Ok(result) => return result,
            Err(why) => why,
        };
        failures = failures.saturating_add(1);
        if failures > QUIET_ATTEMPTS && why.message() != last_logged {
            why.message().clone_into(&mut last_logged);
            tracing::warn!(why = why.message(), "{warning}");
        }
        sleep(RETRY_INTERVAL).await;
    }
}
