//! Enables lists, sets, sorted sets and pub/sub in a cluster when a client first uses them.
//!
//! Older nodes can't decode the messages for these features, so the cluster map has to [enable](Machine::enable_collections)
//! them first, which Raft allows only once every member is upgraded. The first request that needs them waits for
//! that decision. Until such a request arrives, the cluster can still be rolled back.

use std::time::Duration;

use cache::command::table::{self, Spec};
use cache::map::Machine;
use cache::replication::Refusal;
use node::Handle;
use replica::Outcome;
use tokio::time::{Instant, sleep, timeout_at};

use crate::invalidation;
use crate::strategy::have_all_started;

/// How long the Raft thread tries to enable the features. It is shorter than the time for which a request waits.
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long requests get the last error before the next attempt.
const ERROR_LIFETIME: Duration = Duration::from_millis(250);

/// The state of this node's attempt to enable the features.
#[derive(Debug, Default)]
pub(crate) enum Activation {
    #[default]
    Idle,
    Proposed,
    Failed {
        error: String,
        at: Duration,
    },
}

impl Activation {
    /// Returns the refusal for a request that needs the features. Calls `propose` if a new attempt is due, which
    /// returns true if the attempt has started.
    pub(crate) fn refusal(&mut self, now: Duration, propose: impl FnOnce() -> bool) -> Refusal {
        match self {
            Activation::Failed { error, at } if now.saturating_sub(*at) < ERROR_LIFETIME => {
                return Refusal::Error(error.clone());
            }
            Activation::Proposed => {}
            _ => *self = if propose() { Activation::Proposed } else { Activation::Idle },
        }
        Refusal::Later
    }
}

/// Proposes the features. The error is the reply for clients.
pub(crate) async fn enable(handle: &Handle<Machine>) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    let mut error =
        "CLUSTERDOWN lists, sets, sorted sets and pub/sub can't be enabled without a Raft leader".to_owned();
    while let Ok(outcome) = timeout_at(deadline, handle.write(Machine::enable_collections(), None)).await {
        if let Outcome::Done(_) = outcome {
            return Ok(());
        }
        if let Some(advice) = handle.needs_upgrade(&outcome) {
            error = format!("ERR lists, sets, sorted sets and pub/sub are not enabled: {advice}");
            // A member of a new cluster looks outdated until it has started.
            if have_all_started(handle) {
                break;
            }
        }
        if Instant::now() + RETRY_INTERVAL >= deadline {
            break;
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(error)
}

fn is_gated(spec: &Spec) -> bool {
    spec.has(table::COLLECTION | table::WRITES) || matches!(spec.name, "publish" | "psubscribe" | "subscribe")
}

/// True if a request can't be executed without the features.
pub(crate) fn are_needed(spec: &Spec, words: &[&[u8]]) -> bool {
    // Client-side caching uses this channel without any messages between nodes.
    let is_tracking = |channel: &&[u8]| *channel == invalidation::CHANNEL.as_bytes();
    is_gated(spec) && !(spec.name == "subscribe" && words[1..].iter().all(is_tracking))
}

/// True if a request contains a script that names a command which needs the features. A script can't wait halfway, so
/// they should be enabled before it runs.
pub(crate) fn are_named_in_script(spec: &Spec, words: &[&[u8]]) -> bool {
    let (("eval", [_, source, ..]) | ("script", [_, _, source])) = (spec.name, words) else { return false };
    // Command names are string literals.
    source.split(|byte| matches!(byte, b'"' | b'\'')).filter_map(table::named).any(is_gated)
}
