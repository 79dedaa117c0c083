//! The directives that Redis 7.0 knows, and the syntax checks that it applies to them.

use super::error::Problem;

/// The directives that take `yes` or `no`.
const BOOLEANS: &str = "\
    activedefrag activerehashing always-show-logo aof-disable-auto-gc aof-load-truncated \
    aof-rewrite-incremental-fsync aof-timestamp-enabled aof-use-rdb-preamble appendonly \
    cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down cluster-allow-replica-migration \
    cluster-enabled cluster-replica-no-failover cluster-require-full-coverage cluster-slave-no-failover \
    crash-log-enabled crash-memcheck-enabled daemonize disable-thp dynamic-hz io-threads-do-reads \
    jemalloc-bg-thread latency-tracking lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del \
    lazyfree-lazy-user-del lazyfree-lazy-user-flush no-appendfsync-on-rewrite protected-mode \
    rdb-del-sync-files rdb-save-incremental-fsync rdbchecksum rdbcompression repl-disable-tcp-nodelay \
    repl-diskless-sync replica-announced replica-ignore-disk-write-errors replica-ignore-maxmemory \
    replica-lazy-flush replica-read-only replica-serve-stale-data set-proc-title slave-ignore-maxmemory \
    slave-lazy-flush slave-read-only slave-serve-stale-data stop-writes-on-bgsave-error syslog-enabled \
    tls-cluster tls-prefer-server-ciphers tls-replication tls-session-caching use-exit-on-panic";

/// The non-boolean directives that take exactly one argument.
const SINGLE_VALUES: &str = "\
    acl-pubsub-default aclfile acllog-max-len active-defrag-cycle-max active-defrag-cycle-min \
    active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower \
    active-defrag-threshold-upper active-expire-effort aof_rewrite_cpulist appenddirname appendfilename \
    appendfsync auto-aof-rewrite-min-size auto-aof-rewrite-percentage bgsave_cpulist bind-source-addr \
    bio_cpulist busy-reply-threshold client-query-buffer-limit cluster-announce-bus-port \
    cluster-announce-hostname cluster-announce-ip cluster-announce-port cluster-announce-tls-port \
    cluster-config-file cluster-link-sendbuf-limit cluster-migration-barrier cluster-node-timeout \
    cluster-port cluster-preferred-endpoint-type cluster-replica-validity-factor \
    cluster-slave-validity-factor databases dbfilename dir enable-debug-command enable-module-command \
    enable-protected-configs hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries \
    hash-max-ziplist-value hll-sparse-max-bytes hz ignore-warnings include io-threads key-load-delay \
    latency-monitor-threshold lfu-decay-time lfu-log-factor list-compress-depth list-max-listpack-size \
    list-max-ziplist-entries list-max-ziplist-size list-max-ziplist-value \
    loading-process-events-interval-bytes logfile loglevel lua-replicate-commands lua-time-limit masterauth \
    masteruser maxclients maxmemory maxmemory-clients maxmemory-eviction-tenacity maxmemory-policy \
    maxmemory-samples min-replicas-max-lag min-replicas-to-write min-slaves-max-lag min-slaves-to-write \
    notify-keyspace-events oom-score-adj pidfile port proc-title-template propagation-error-behavior \
    proto-max-bulk-len rdb-key-save-delay repl-backlog-size repl-backlog-ttl repl-diskless-load \
    repl-diskless-sync-delay repl-diskless-sync-max-replicas repl-ping-replica-period repl-ping-slave-period \
    repl-timeout replica-announce-ip replica-announce-port replica-priority requirepass \
    sanitize-dump-payload server_cpulist set-max-intset-entries shutdown-timeout slave-announce-ip \
    slave-announce-port slave-priority slowlog-log-slower-than slowlog-max-len socket-mark-id \
    stream-node-max-bytes stream-node-max-entries supervised syslog-facility syslog-ident tcp-backlog \
    tcp-keepalive timeout tls-auth-clients tls-ca-cert-dir tls-ca-cert-file tls-cert-file tls-ciphers \
    tls-ciphersuites tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-dh-params-file \
    tls-key-file tls-key-file-pass tls-port tls-protocols tls-session-cache-size tls-session-cache-timeout \
    tracking-table-max-keys unixsocket unixsocketperm watchdog-period zset-max-listpack-entries \
    zset-max-listpack-value zset-max-ziplist-entries zset-max-ziplist-value";

/// The directives that take several arguments.
const LISTS: &str = "\
    bind client-output-buffer-limit latency-tracking-info-percentiles loadmodule oom-score-adj-values \
    rename-command replicaof save shutdown-on-sigint shutdown-on-sigterm slaveof user";

/// The directives that make a server more secure or more durable. Ignoring a misspelling of one of these
/// would be unsafe.
const CRITICAL: &str = "\
    aclfile appendonly bind include min-replicas-to-write port protected-mode rename-command replicaof \
    requirepass save slaveof tls-auth-clients tls-ca-cert-dir tls-ca-cert-file tls-cert-file tls-cluster \
    tls-key-file tls-port tls-protocols tls-replication user";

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

pub(super) fn parse_boolean(value: &str) -> Option<bool> {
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

/// True if ignoring this directive could make the server less secure or less durable.
pub(super) fn is_critical(name: &str) -> bool {
    CRITICAL.split(' ').any(|critical| critical == name)
}
