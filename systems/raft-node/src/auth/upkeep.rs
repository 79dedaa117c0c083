//! The background tasks for authentication.

use std::time::Duration;

use kv::auth::{Caller, Change, ROOT, TICKS_PER_TTL};
use node::ReclaimError;
use replica::Reclaim;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::AuthSettings;
use crate::api::Api;
use crate::services::Services;

/// The interval at which the tasks look for work.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the background tasks that expire tokens, take a snapshot when authentication is toggled, and reset
/// the root password if requested. They end when the server closes.
pub(crate) fn spawn_tasks(services: &Services, settings: AuthSettings) {
    let Services { api, closing, .. } = services.clone();
    let AuthSettings { token_ttl, new_root_password_hash, .. } = settings;
    let was_enabled = api.auth().is_enabled();
    tokio::spawn(closing.run_until_cancelled_owned(async move {
        let reset = async {
            if let Some(hash) = new_root_password_hash {
                reset_root_password(&api, hash).await;
            }
        };
        tokio::join!(expire_tokens(&api, token_ttl), snapshot_on_toggle(&api, was_enabled), reset);
    }));
}

/// Renews the tokens that this node's clients use. On the leader, also advances the replicated tick counter,
/// which expires idle tokens.
async fn expire_tokens(api: &Api, ttl: Duration) {
    let tick_length = ttl / TICKS_PER_TTL;
    // Track the current tick's age on followers too. If each new leader restarted the timer, frequent
    // elections could keep a token alive forever.
    let mut tick = None;
    let mut tick_start = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;

        // Errors need no handling: the token's next use, or the next iteration, proposes the change again.
        let used = api.auth().take_used_tokens();
        if !used.is_empty() {
            let _ = api.propose_change(&Caller::System, &Change::RenewTokens(used)).await;
        }

        let current_tick = api.auth().access().token_tick();
        if current_tick != tick {
            tick = current_tick;
            tick_start = Instant::now();
        }
        let status = api.handle().replica_status();
        if let Some(tick) = tick
            && status.leader == Some(status.id)
            && tick_start.elapsed() >= tick_length
        {
            let _ = api.propose_change(&Caller::System, &Change::EndTick(tick)).await;
        }
    }
}

/// Takes a snapshot whenever authentication is turned on or off.
///
/// A restarted node checks the callers of `Status` and `MemberList` against its snapshot until it reaches a
/// leader. If that snapshot predated `auth enable`, the node would respond to anyone. A new member that
/// replays the old log would have the same problem, so the log is compacted too.
async fn snapshot_on_toggle(api: &Api, mut was_enabled: bool) {
    let mut access = api.auth().subscribe();
    while access.wait_for(|access| access.is_enabled() != was_enabled).await.is_ok() {
        was_enabled = !was_enabled;
        let state = if was_enabled { "enabled" } else { "disabled" };
        match api.handle().reclaim(Reclaim::All).await {
            Ok(()) => tracing::info!("authentication is {state}"),
            Err(ReclaimError::Stopped) => return,
            Err(error) => tracing::warn!(
                %error,
                "authentication is {state}, but after a restart this node would forget that until it reaches a leader; \
                 fix the disk and run `etcdctl defrag`"
            ),
        }
    }
}

async fn reset_root_password(api: &Api, hash: String) {
    let change = Change::SetPassword(ROOT.to_owned(), hash);
    loop {
        match api.change_access(&Caller::System, &change).await {
            Ok(_) => {
                tracing::warn!(
                    "the password of `root` was reset; remove --reset-root-password-file, or each start will reset it"
                );
                return;
            }
            Err(error) if matches!(error.code(), Code::Unavailable | Code::ResourceExhausted) => {
                sleep(POLL_INTERVAL).await;
            }
            Err(error) => {
                tracing::error!(error = error.message(), "cannot reset the password of `root`");
                return;
            }
        }
    }
}
