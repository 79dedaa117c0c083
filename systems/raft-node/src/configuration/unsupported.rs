//! Handles the etcd settings that this server doesn't support, by ignoring or rejecting them.

use super::Setting;

/// The flags of etcd 3.4 to 3.6 that this server recognizes but doesn't support. Unknown flags are rejected,
/// because they are probably typos.
const FLAGS: &str = "auth-token backend-batch-interval backend-batch-limit \
    backend-bbolt-freelist-type bcrypt-cost client-cert-file client-key-file compact-hash-check-time \
    compaction-batch-limit compaction-sleep-interval corrupt-check-time cors debug enable-grpc-gateway \
    enable-log-rotation enable-pprof enable-v2 feature-gates force-new-cluster grpc-keepalive-interval \
    grpc-keepalive-min-time grpc-keepalive-timeout host-whitelist initial-election-tick-advance \
    listen-client-http-urls log-output log-outputs log-package-levels log-rotation-config-json logger \
    max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals metrics pre-vote \
    proxy raft-read-timeout raft-write-timeout self-signed-cert-validity socket-reuse-address socket-reuse-port \
    strict-reconfig-check unsafe-no-fsync v2-deprecation wal-dir warning-apply-duration \
    warning-unary-request-duration";
/// The name prefixes of further unsupported etcd flags.
const FAMILIES: [&str; 3] = ["discovery", "experimental-", "proxy-"];
/// The only `experimental-` flag that is supported, as an alias of `--watch-progress-notify-interval`.
const SUPPORTED: &str = "experimental-watch-progress-notify-interval";

pub(super) fn is_flag_of_etcd(name: &str) -> bool {
    let is_of_family = FAMILIES.iter().any(|prefix| name.starts_with(prefix));
    is_of_family && name != SUPPORTED || FLAGS.split(' ').any(|flag| flag == name)
}

/// Checks whether an unsupported setting can be ignored. Returns the text to list in the warning, or `None`
/// if the value matches this server's behavior anyway.
///
/// # Errors
/// Ignoring the setting would weaken durability or security.
pub(super) fn check(Setting { name, value, origin, .. }: &Setting) -> Result<Option<String>, String> {
    let refusal = |why: &str| Err(format!("{origin} is not supported, and {why}"));
    let with_note = |note: &str| Ok(Some(format!("{origin} ({note})")));
    match (&name[..], &value[..]) {
        ("proxy", "off")
        | ("host-whitelist", "*")
        | ("force-new-cluster", "false")
        | ("auth-token", "simple") => Ok(None),
        ("discovery" | "discovery-srv" | "discovery-endpoints" | "proxy", _) => refusal(
            "without it this node would keep the only copy of its data; use --initial-cluster instead",
        ),
        ("host-whitelist", _) => {
            refusal("without it more clients would have access; use client certificates")
        }
        _ if name.contains("transport-security") => refusal("without it the node may be less protected"),
        ("force-new-cluster", _) => with_note("use `raft-node recover`"),
        ("auth-token", _) => with_note("only simple tokens are issued"),
        ("max-request-bytes", _) => with_note(&format!("the limit is {}", crate::refusal::MAX_REQUEST)),
        ("max-txn-ops", _) => with_note(&format!("the limit is {}", kv::check::MAX_OPS)),
        _ => Ok(Some(origin.clone())),
    }
}
