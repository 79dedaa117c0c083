//! Decides what to do with a Redis directive that this server has no flag or setting for.
//!
//! A directive that affects data or access is accepted only with a value that describes what this server
//! does anyway. For example, `appendonly no` is accepted, and `appendonly yes` is an error. The other
//! directives in [`syntax`](super::syntax) concern logging, tuning, encodings or the details of a feature
//! that is off, so they are safe to ignore.

use super::error::Problem;

/// The kind of server that the configuration describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    Standalone,
    Unsharded,
    Sharded,
}

/// The result for a directive that isn't an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DirectiveOutcome {
    /// The server behaves as the directive says.
    Satisfied,
    /// The directive has no effect, and that is harmless.
    Ignored,
}

/// Directives that are accepted only with certain values.
struct Rule {
    names: &'static str,
    /// The accepted values, in lowercase.
    values: &'static [&'static str],
    /// The reason that other values are rejected, and what to do about it.
    error: &'static str,
}

const fn rule(names: &'static str, values: &'static [&'static str], error: &'static str) -> Rule {
    Rule { names, values, error }
}

const REPLICATION: &str = "this server does not replicate as Redis does; use --initial-cluster";

/// The rules for every server.
const RULES: &[Rule] = &[
    rule(
        "save",
        &["", "\"\""],
        "this server never writes data to disk; remove the setting, or add --save ''",
    ),
    rule(
        "appendonly",
        &["no"],
        "this server never writes data to disk; remove the setting, or add --appendonly no",
    ),
    rule("replicaof slaveof", &["no one"], REPLICATION),
    rule("min-replicas-to-write min-slaves-to-write", &["0"], REPLICATION),
    rule("import-mode", &["no"], "this server always expires and evicts keys; remove the setting"),
    rule(
        "rename-command",
        &[],
        "this server cannot rename commands; deny them with an ACL rule such as `-flushall` instead",
    ),
    rule("loadmodule", &[], "this server cannot load modules; remove the setting"),
    rule("unixsocket", &[""], "this server has no Unix socket; remove the setting, and connect over TCP"),
    rule("rdma-port", &["0"], "this server does not support RDMA; remove the setting, and connect over TCP"),
    rule("socket-mark-id", &["0"], "this server cannot mark its sockets; remove the setting"),
    rule(
        "tls-ciphers tls-ciphersuites",
        &[""],
        "this server cannot restrict its ciphers, which all use AES-GCM or ChaCha20 with forward secrecy; remove \
         the setting",
    ),
    rule(
        "tls-auth-clients-user",
        &["off"],
        "a certificate cannot select a user; remove the setting, and give the users passwords",
    ),
    rule(
        "acl-pubsub-default",
        &["resetchannels"],
        "users start without channels; remove the setting, and add `&*` to the users that need all channels",
    ),
    rule(
        "enable-debug-command enable-module-command enable-protected-configs lua-enable-insecure-api \
         lua-enable-deprecated-api",
        &["no"],
        "this server does not have the feature that this setting enables; remove the setting",
    ),
    rule(
        "maxmemory-clients",
        &["0"],
        "this server does not evict clients; use --client-query-buffer-limit and --pubsub-buffer-limit instead",
    ),
    rule(
        "locale-collate",
        &["", "c", "posix"],
        "this server compares strings byte by byte; remove the setting",
    ),
    rule("hash-seed", &[""], "this server always uses a random seed; remove the setting"),
];

/// The rules for cluster nodes. A standalone Redis ignores these directives too.
const CLUSTER_RULES: &[Rule] = &[
    rule(
        "masterauth masteruser primaryauth primaryuser",
        &[""],
        "nodes authenticate with --peer-password-file, or else with `requirepass`; remove the setting",
    ),
    rule("bind-source-addr", &[""], "a node cannot choose its source address; remove the setting"),
    rule(
        "cluster-port cluster-announce-bus-port",
        &["0"],
        "nodes use the peer URLs in --initial-cluster; remove the setting",
    ),
    rule(
        "cluster-announce-client-ipv4 cluster-announce-client-ipv6 replica-announce-ip slave-announce-ip",
        &[""],
        "use `cluster-announce-ip` instead",
    ),
    rule(
        "cluster-announce-client-port cluster-announce-client-tls-port replica-announce-port slave-announce-port",
        &["0"],
        "use `cluster-announce-port` instead",
    ),
    rule("cluster-preferred-endpoint-type", &["ip"], "put the host name in `cluster-announce-ip` instead"),
    rule("cluster-databases", &["1"], "a sharded cluster has one database; remove the setting"),
    rule("cluster-replica-no-failover cluster-slave-no-failover", &["no"], FAILOVER),
    rule(
        "cluster-require-full-coverage",
        &["no"],
        "a cluster keeps serving its other shards while one is down; remove the setting",
    ),
    rule(
        "cluster-allow-reads-when-down",
        &["no"],
        "a shard that is down serves no reads; remove the setting",
    ),
    rule(
        "replica-read-only slave-read-only replica-ignore-maxmemory slave-ignore-maxmemory",
        &["yes"],
        "a replica always has the same data as its primary; remove the setting",
    ),
    rule("replica-announced", &["yes"], "every replica is announced to clients; remove the setting"),
];

const FAILOVER: &str = "any replica can take over from its primary; remove the setting";

/// Checks a directive that this server doesn't apply. `value` must be in lowercase.
pub(super) fn check(name: &str, value: &str, mode: Mode) -> Result<DirectiveOutcome, Problem> {
    let is_sharded = mode == Mode::Sharded;
    let cluster_rules = if mode == Mode::Standalone { &[] } else { CLUSTER_RULES };
    let rule =
        RULES.iter().chain(cluster_rules).find(|rule| rule.names.split(' ').any(|known| known == name));
    if let Some(rule) = rule {
        return require(rule.values.contains(&value), rule.error);
    }
    match (name, value) {
        ("daemonize", "no") | ("supervised", "no" | "systemd" | "auto") => Ok(DirectiveOutcome::Satisfied),
        // Redis Cluster also has only one database, whatever this directive says.
        ("databases", "16") if is_sharded => Ok(DirectiveOutcome::Ignored),
        ("databases", _) => require(
            value == if is_sharded { "1" } else { "16" },
            "this server has 16 databases, or one in a sharded cluster; remove the setting",
        ),
        ("cluster-enabled", _) if is_sharded => require(
            value == "yes",
            "this node is in a sharded cluster; add --unsharded, or remove the setting",
        ),
        ("cluster-enabled", _) => require(
            value == "no",
            "a sharded cluster needs --initial-cluster, without --unsharded or --sentinel; change the flags, or \
             remove the setting",
        ),
        ("proto-max-bulk-len", _) => require(
            node::size(value) == Ok(cache::request::MAX_STRING_SIZE as u64),
            "the maximum size of a value is fixed at 512mb, or 32mb in a cluster; remove the setting",
        ),
        ("replica-priority" | "slave-priority", "0") if mode != Mode::Standalone => {
            Err(Problem::Unsupported(FAILOVER))
        }
        ("shutdown-on-sigint" | "shutdown-on-sigterm", _) if value.split(' ').any(|word| word == "save") => {
            Err(Problem::Unsupported("this server never writes data to disk; remove the setting"))
        }
        _ => Ok(DirectiveOutcome::Ignored),
    }
}

fn require(is_satisfied: bool, error: &'static str) -> Result<DirectiveOutcome, Problem> {
    if is_satisfied { Ok(DirectiveOutcome::Satisfied) } else { Err(Problem::Unsupported(error)) }
}

/// Checks a `client-output-buffer-limit` directive, and returns its hard limit for subscribers, if it has
/// one. The soft limit and the limits for replicas only save memory, so they are ignored.
pub(super) fn subscriber_limit(value: &str) -> Result<Option<u64>, Problem> {
    let invalid = || Problem::InvalidValue("expected a class, two sizes and a number of seconds".to_owned());
    let words: Vec<&str> = value.split_whitespace().collect();
    let (limits @ [_, ..], []) = words.as_chunks() else { return Err(invalid()) };
    let mut subscriber_limit = None;
    for [class, hard, soft, _seconds] in limits {
        let hard = node::size(hard).map_err(|_| invalid())?;
        let soft = node::size(soft).map_err(|_| invalid())?;
        match &class.to_ascii_lowercase()[..] {
            // In Redis, 0 means unlimited.
            "pubsub" if hard == 0 => subscriber_limit = Some(i64::MAX.unsigned_abs()),
            "pubsub" => subscriber_limit = Some(hard),
            "normal" if hard > 0 || soft > 0 => {
                return Err(Problem::Unsupported(
                    "this server pauses a client that doesn't read its replies; use --client-query-buffer-limit \
                     instead of a limit for the class `normal`",
                ));
            }
            "normal" | "replica" | "slave" => {}
            _ => return Err(invalid()),
        }
    }
    Ok(subscriber_limit)
}
