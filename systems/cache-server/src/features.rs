//! Enables a [`Feature`] in a cluster when a client first uses it.
//!
//! Older nodes can't decode the messages for a feature, so the cluster map has to enable it first, which Raft
//! allows only once every member is upgraded. The first request that needs the feature waits for that
//! decision. Until such a request arrives, the cluster can still be rolled back.

use std::time::Duration;

use bytes::Bytes;
use cache::command::table::{self, Spec};
use cache::map::{Machine, Map};
use cache::replication::AdmissionError;
use node::Handle;
use replica::CallOutcome;
use tokio::time::{Instant, sleep, timeout_at};

use crate::invalidation;
use crate::strategy::have_all_started;

/// How long the Raft thread tries to enable a feature. It is shorter than a waiting request's timeout, so
/// that the client gets the specific error.
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// After a failed attempt to enable a feature, requests get its error for this long before another attempt is
/// made.
const ERROR_LIFETIME: Duration = Duration::from_millis(250);

/// A group of commands that needs a newer replication protocol, and must therefore be enabled for the whole
/// cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    Collections,
    Streams,
}

impl Feature {
    pub(crate) const ALL: [Feature; 2] = [Feature::Collections, Feature::Streams];

    /// Returns the feature's name in error messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Feature::Collections => "lists, sets, sorted sets and pub/sub",
            Feature::Streams => "streams",
        }
    }

    pub(crate) fn is_enabled(self, map: &Map) -> bool {
        match self {
            Feature::Collections => map.has_collections(),
            Feature::Streams => map.has_streams(),
        }
    }

    fn log_entry(self) -> Bytes {
        match self {
            Feature::Collections => Machine::enable_collections(),
            Feature::Streams => Machine::enable_streams(),
        }
    }

    fn includes(self, spec: &Spec) -> bool {
        match self {
            Feature::Collections => {
                spec.has(table::COLLECTION | table::WRITES)
                    || matches!(spec.name, "publish" | "psubscribe" | "subscribe")
            }
            Feature::Streams => spec.has(table::STREAM | table::WRITES),
        }
    }

    /// True if a request can't be executed without this feature.
    pub(crate) fn is_needed(self, spec: &Spec, words: &[&[u8]]) -> bool {
        // Subscribing to the invalidation channel doesn't need the feature, because invalidations aren't sent
        // between nodes.
        let is_tracking = |channel: &&[u8]| *channel == invalidation::CHANNEL.as_bytes();
        self.includes(spec) && !(spec.name == "subscribe" && words[1..].iter().all(is_tracking))
    }

    /// True if a request contains a script that names a command which needs this feature. A script can't wait
    /// halfway, so the feature should be enabled before it runs.
    pub(crate) fn is_named_in_script(self, spec: &Spec, words: &[&[u8]]) -> bool {
        let (source, arguments): (&[u8], &[&[u8]]) = match (spec.name, words) {
            ("eval", [_, source, arguments @ ..]) => (source, arguments),
            ("evalsha", [_, _, arguments @ ..]) => (b"", arguments),
            ("script", [_, _, source]) => (source, &[]),
            _ => return false,
        };
        // Look in string literals, as in `redis.call('lpush', …)`, and in arguments, as in
        // `redis.call(ARGV[1], …)`.
        source
            .split(|byte| matches!(byte, b'"' | b'\'' | b'[' | b']'))
            .chain(arguments.iter().copied())
            .filter_map(table::named)
            .any(|named| self.includes(named))
    }
}

/// The state of this node's attempt to enable a feature.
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
    /// Returns the response to a request that needs the disabled feature: a recent error, or `Later` to make
    /// the request wait. If a new attempt is due, calls `propose`, which returns true if it started one.
    pub(crate) fn rejection(&mut self, now: Duration, propose: impl FnOnce() -> bool) -> AdmissionError {
        match self {
            Activation::Failed { error, at } if now.saturating_sub(*at) < ERROR_LIFETIME => {
                return AdmissionError::Error(error.clone());
            }
            Activation::Proposed => {}
            _ => *self = if propose() { Activation::Proposed } else { Activation::Idle },
        }
        AdmissionError::Later
    }
}

/// Enables a feature through Raft. On failure, returns the error reply for clients.
pub(crate) async fn enable(handle: &Handle<Machine>, feature: Feature) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    let name = feature.name();
    let mut error = format!("CLUSTERDOWN {name} can't be enabled without a Raft leader");
    while let Ok(outcome) = timeout_at(deadline, handle.write(feature.log_entry(), None)).await {
        if let CallOutcome::Done(_) = outcome {
            return Ok(());
        }
        if let Some(advice) = handle.needs_upgrade(&outcome) {
            error = format!("ERR {name} are not enabled: {advice}");
            // Stop retrying only if all members have started. A member that hasn't started yet looks the same
            // as one that needs an upgrade.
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
