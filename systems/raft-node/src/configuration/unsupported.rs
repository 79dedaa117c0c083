//! Handles the etcd settings that this server doesn't support, by ignoring or rejecting them.
//!
//! A setting is ignored only if that can neither lose data nor give anyone more access than etcd would. This
//! file lists the settings of etcd 3.4 to 3.7. A name matches with and without the prefix `experimental-`,
//! because etcd drops that prefix over time.

use super::Setting;
use super::values::boolean;

/// Settings for logs, traces and metrics.
const DIAGNOSTICS: &str = "debug distributed-tracing-address distributed-tracing-instance-id \
    distributed-tracing-sampling-rate distributed-tracing-service-name enable-distributed-tracing \
    enable-log-rotation enable-pprof log-output log-outputs log-package-levels log-rotation-config-json logger \
    metrics warning-apply-duration warning-unary-request-duration";
/// Settings that tune etcd's storage engine, connections or elections.
const TUNING: &str = "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type \
    bootstrap-defrag-threshold-megabytes compaction-batch-limit compaction-sleep-interval downgrade-check-time \
    experimental-snapshot-catch-up-entries experimental-snapshot-catchup-entries grpc-keepalive-interval \
    grpc-keepalive-min-time grpc-keepalive-timeout initial-election-tick-advance max-concurrent-streams \
    max-learners max-snapshots max-wals memory-mlock pre-vote raft-read-timeout raft-write-timeout \
    set-member-localaddr socket-options socket-reuse-address socket-reuse-port stop-grpc-service-on-defrag \
    txn-mode-write-with-shared-buffer wait-cluster-ready-timeout";
/// Settings that only matter together with a feature that is rejected or absent.
const DEPENDENT: &str = "client-cert-file client-key-file compact-hash-check-time discovery-cacert \
    discovery-cert discovery-dial-timeout discovery-fallback discovery-insecure-skip-tls-verify \
    discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout discovery-key \
    discovery-password discovery-proxy discovery-request-timeout discovery-srv-name discovery-token \
    discovery-user proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval \
    proxy-write-timeout self-signed-cert-validity v2-deprecation";
/// The feature gates that may be turned on. They tune etcd, except for `InitialCorruptCheck`, which `kubeadm`
/// sets.
const FEATURE_GATES: &str = "FastLeaseKeepAlive InitialCorruptCheck NonBlockingDefrag PriorityRequest \
    SetMemberLocalAddr StopGRPCServiceOnDefrag TxnModeWriteWithSharedBuffer";

/// The treatment of a setting that this server has no flag for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Treatment {
    /// The value describes what this server does anyway.
    Satisfied,
    /// The setting is harmless. The optional note says what this server does instead.
    Ignored(Option<&'static str>),
    /// The node must not start. The text says what to do instead.
    Rejected(&'static str),
}

/// Returns `None` if etcd has no such setting.
fn verdict(full_name: &str, value: &str) -> Option<Treatment> {
    let name = full_name.strip_prefix("experimental-").unwrap_or(full_name);
    let is_off = boolean(value) == Some(false);
    let note = |text| Treatment::Ignored(Some(text));
    let (is_satisfied, otherwise) = match name {
        "discovery" | "discovery-srv" | "discovery-endpoints" | "discovery-config" => {
            (false, Treatment::Rejected("list the members in --initial-cluster"))
        }
        "proxy" => (value == "off", Treatment::Rejected("connect the clients to the members")),
        "force-new-cluster" => (is_off, Treatment::Rejected("use `raft-node recover`")),
        "wal-dir" => (false, Treatment::Rejected("remove it; the log is stored in --data-dir")),
        "host-whitelist" => (value == "*", Treatment::Rejected("use client certificates to restrict access")),
        "cors" => {
            (value == "*", Treatment::Rejected("remove it; requests from web pages are always rejected"))
        }
        "listen-client-http-urls" => {
            (false, Treatment::Rejected("add the addresses to --listen-client-urls"))
        }
        "auth-token" => (value == "simple", Treatment::Rejected("remove it to use simple tokens")),
        "bcrypt-cost" if value.parse().is_ok_and(|cost: u32| cost < 10) => (false, note("the cost is 10")),
        "bcrypt-cost" => (value == "10", Treatment::Rejected("remove it; the cost is always 10")),
        "enable-v2v3" => (false, Treatment::Rejected("use API v3")),
        "enable-lease-checkpoint" | "enable-lease-checkpoint-persist" => {
            (is_off, Treatment::Rejected("remove it; a new leader restarts the TTLs of all leases"))
        }
        "corrupt-check-time" | "compact-hash-check-enabled" => (
            is_off || value == "0s",
            Treatment::Rejected("compare the members with `etcdctl endpoint hashkv`"),
        ),
        "feature-gates" if value.split(',').all(is_harmless_gate) => (false, Treatment::Ignored(None)),
        "feature-gates" => (
            false,
            Treatment::Rejected("remove the gates for hash checks and lease checkpoints, and unknown gates"),
        ),

        // This server is stricter than these settings ask. `kubeadm` and etcd's sample file use some of them.
        "enable-v2" => (is_off, note("only API v3 is served")),
        "initial-corrupt-check" => (is_off, note("a starting node verifies the checksums of its own files")),
        "peer-skip-client-san-verification" => (false, Treatment::Ignored(None)),
        "strict-reconfig-check" => (!is_off, note("a change that would lose the quorum is always rejected")),
        "unsafe-no-fsync" => (is_off, note("writes are always synced")),

        _ if [DIAGNOSTICS, TUNING, DEPENDENT].iter().any(|list| has(list, name) || has(list, full_name)) => {
            (false, Treatment::Ignored(None))
        }
        _ => return None,
    };
    Some(if is_satisfied { Treatment::Satisfied } else { otherwise })
}

fn has(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

/// Checks one item of `--feature-gates`, such as `InitialCorruptCheck=true`.
fn is_harmless_gate(gate: &str) -> bool {
    let (name, value) = gate.split_once('=').unwrap_or((gate, ""));
    has(FEATURE_GATES, name.trim()) || boolean(value.trim()) == Some(false)
}

pub(super) fn is_flag_of_etcd(name: &str) -> bool {
    verdict(name, "").is_some()
}

/// Checks whether an unsupported setting can be ignored. Returns the text to list in the warning, or `None`
/// if the value matches this server's behavior anyway.
///
/// # Errors
/// The setting affects data or access.
pub(super) fn check(Setting { name, value, origin, .. }: &Setting) -> Result<Option<String>, String> {
    match verdict(name, value) {
        Some(Treatment::Satisfied) => Ok(None),
        Some(Treatment::Ignored(Some(note))) => Ok(Some(format!("{origin} ({note})"))),
        Some(Treatment::Rejected(hint)) => Err(format!("{origin} is not supported\n  hint: {hint}")),
        None if name.contains("transport-security") => {
            Err(format!("{origin} is not supported, and without it the node may be less protected"))
        }
        // etcd ignores unknown keys in its file too.
        Some(Treatment::Ignored(None)) | None => Ok(Some(origin.clone())),
    }
}
