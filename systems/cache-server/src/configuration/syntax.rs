//! The directives that Redis 8.8 and Valkey 9.1 know, and the syntax checks that they apply.
//!
//! A directive that is listed here is ignored unless the server applies it, or
//! [`unsupported`](super::unsupported) has a rule for it. Add such a rule if it affects data or access.

use super::error::Problem;

/// The directives that take `yes` or `no`.
const BOOLEANS: &str = "\
    activedefrag activerehashing always-show-logo aof-disable-auto-gc aof-load-truncated \
    aof-rewrite-incremental-fsync aof-timestamp-enabled aof-use-rdb-preamble appendonly \
    cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down cluster-allow-replica-migration \
    cluster-enabled cluster-replica-no-failover cluster-require-full-coverage cluster-slave-no-failover \
    crash-log-enabled crash-memcheck-enabled daemonize disable-thp dual-channel-replication-enabled \
    dynamic-hz extended-redis-compatibility hide-user-data-from-log import-mode io-threads-do-reads \
    jemalloc-bg-thread key-memory-histograms latency-tracking lazyfree-lazy-eviction lazyfree-lazy-expire \
    lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush lua-enable-deprecated-api \
    lua-enable-insecure-api mptcp no-appendfsync-on-rewrite protected-mode rdb-del-sync-files \
    rdb-save-incremental-fsync rdbchecksum rdbcompression repl-disable-tcp-nodelay repl-diskless-sync \
    repl-mptcp replica-announced replica-ignore-disk-write-errors replica-ignore-maxmemory \
    replica-lazy-flush replica-read-only replica-serve-stale-data set-proc-title slave-ignore-maxmemory \
    slave-lazy-flush slave-read-only slave-serve-stale-data stop-writes-on-bgsave-error syslog-enabled \
    tls-cluster tls-prefer-server-ciphers tls-replication tls-session-caching use-exit-on-panic \
    vset-force-single-threaded-execution";

/// The non-boolean directives that take exactly one argument.
const SINGLE_VALUES: &str = "\
    acl-pubsub-default aclfile acllog-max-len active-defrag-cycle-max active-defrag-cycle-min \
    active-defrag-cycle-us active-defrag-ignore-bytes active-defrag-max-scan-fields \
    active-defrag-threshold-lower active-defrag-threshold-upper active-expire-effort \
    aof-load-corrupt-tail-max-size aof-rewrite-cpulist aof_rewrite_cpulist appenddirname appendfilename \
    appendfsync array-slice-size array-sparse-kmax array-sparse-kmin auto-aof-rewrite-min-size \
    auto-aof-rewrite-percentage availability-zone bgsave-cpulist bgsave_cpulist bind-source-addr bio-cpulist \
    bio_cpulist busy-reply-threshold client-query-buffer-limit cluster-announce-bus-port \
    cluster-announce-client-ipv4 cluster-announce-client-ipv6 cluster-announce-client-port \
    cluster-announce-client-tls-port cluster-announce-hostname cluster-announce-human-nodename \
    cluster-announce-ip cluster-announce-port cluster-announce-tls-port cluster-blacklist-ttl \
    cluster-compatibility-sample-ratio cluster-config-file cluster-config-save-behavior cluster-databases \
    cluster-link-sendbuf-limit cluster-manual-failover-timeout cluster-migration-barrier \
    cluster-node-timeout cluster-port cluster-preferred-endpoint-type cluster-replica-validity-factor \
    cluster-slave-validity-factor cluster-slot-migration-handoff-max-lag-bytes \
    cluster-slot-migration-log-max-len cluster-slot-migration-write-pause-timeout \
    commandlog-execution-slower-than commandlog-large-reply-max-len commandlog-large-request-max-len \
    commandlog-reply-larger-than commandlog-request-larger-than commandlog-slow-execution-max-len databases \
    dbfilename dir enable-debug-command enable-module-command enable-protected-configs \
    hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries hash-max-ziplist-value \
    hash-seed hll-sparse-max-bytes hz ignore-warnings include io-threads key-load-delay \
    latency-monitor-threshold lfu-decay-time lfu-log-factor list-compress-depth list-max-listpack-size \
    list-max-ziplist-entries list-max-ziplist-size list-max-ziplist-value \
    loading-process-events-interval-bytes locale-collate log-format log-timestamp-format logfile loglevel \
    lookahead lua-replicate-commands lua-time-limit masterauth masteruser max-new-connections-per-cycle \
    max-new-tls-connections-per-cycle maxclients maxmemory maxmemory-clients maxmemory-eviction-tenacity \
    maxmemory-policy maxmemory-samples min-replicas-max-lag min-replicas-to-write min-slaves-max-lag \
    min-slaves-to-write notify-keyspace-events oom-score-adj pidfile port prefetch-batch-max-size \
    primaryauth primaryuser proc-title-template propagation-error-behavior proto-max-bulk-len \
    rdb-key-save-delay rdb-version-check rdma-completion-vector rdma-port rdma-rx-size repl-backlog-size \
    repl-backlog-ttl repl-diskless-load repl-diskless-sync-delay repl-diskless-sync-max-replicas \
    repl-ping-replica-period repl-ping-slave-period repl-timeout replica-announce-ip replica-announce-port \
    replica-full-sync-buffer-limit replica-priority requirepass sanitize-dump-payload server-cpulist \
    server_cpulist set-max-intset-entries set-max-listpack-entries set-max-listpack-value shutdown-timeout \
    slave-announce-ip slave-announce-port slave-priority slot-migration-max-failover-repl-bytes \
    slowlog-entry-max-argc slowlog-entry-max-string-len slowlog-log-slower-than slowlog-max-len \
    socket-mark-id stream-idmp-duration stream-idmp-maxsize stream-node-max-bytes stream-node-max-entries \
    supervised syslog-facility syslog-ident tcp-backlog tcp-keepalive timeout tls-auth-clients \
    tls-auth-clients-user tls-auto-reload-interval tls-ca-cert-dir tls-ca-cert-file tls-cert-file \
    tls-ciphers tls-ciphersuites tls-client-cert-file tls-client-key-file tls-client-key-file-pass \
    tls-dh-params-file tls-key-file tls-key-file-pass tls-port tls-protocols tls-session-cache-size \
    tls-session-cache-timeout tracking-table-max-keys unixsocket unixsocketgroup unixsocketperm \
    watchdog-period zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries \
    zset-max-ziplist-value";

/// The directives that take several arguments.
const LISTS: &str = "\
    bind client-output-buffer-limit cluster-slot-stats-enabled latency-tracking-info-percentiles loadmodule \
    oom-score-adj-values rdma-bind rename-command replicaof save shutdown-on-sigint shutdown-on-sigterm \
    slaveof user";

/// The arguments that a directive takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Syntax {
    Boolean,
    SingleValue,
    List,
}

const TABLES: [(Syntax, &str); 3] =
    [(Syntax::Boolean, BOOLEANS), (Syntax::SingleValue, SINGLE_VALUES), (Syntax::List, LISTS)];

impl Syntax {
    /// Returns the syntax of a Redis directive, or `None` if Redis doesn't know the name.
    pub(super) fn from_name(name: &str) -> Option<Syntax> {
        let table = TABLES.into_iter().find(|(_, names)| names.split(' ').any(|known| known == name));
        table.map(|(syntax, _)| syntax)
    }

    /// Checks the arguments of a directive.
    pub(super) fn check(self, arguments: &[String]) -> Result<(), Problem> {
        // Reject a trailing `# comment`, as Redis does. A `#` followed by a password hash is an ACL rule, not
        // a comment.
        let has_comment = arguments.iter().skip(1).any(|argument| is_comment(argument));
        if has_comment {
            return Err(Problem::TrailingComment);
        }
        match (self, arguments) {
            (Syntax::Boolean, [value]) if parse_boolean(value).is_none() => Err(Problem::NotBoolean),
            (Syntax::List, _) | (_, [_]) => Ok(()),
            _ => Err(Problem::TooManyArguments(arguments.len())),
        }
    }
}

fn is_comment(argument: &str) -> bool {
    argument.strip_prefix('#').is_some_and(|rest| rest.len() != crate::acl::HASH_DIGITS)
}

/// Parses `yes` or `no`, in any case.
pub(crate) fn parse_boolean(value: &str) -> Option<bool> {
    match &value.to_ascii_lowercase()[..] {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    }
}

/// Returns the Redis directive that an unknown name is probably a misspelling of.
pub(super) fn suggest(name: &str) -> Option<&'static str> {
    let max_distance = if name.len() < 6 { 1 } else { 2 };
    let known = TABLES.into_iter().flat_map(|(_, names)| names.split(' '));
    let closest = known.map(|known| (strsim::osa_distance(name, known), known)).min();
    match closest {
        Some((distance, known)) if distance <= max_distance => Some(known),
        // Also catch names with a clear intent but a different spelling, such as `password` or `protected`.
        _ if name.contains("pass") || name.starts_with("require") || name == "auth" => Some("requirepass"),
        _ if name.starts_with("protect") => Some("protected-mode"),
        _ => None,
    }
}
