#!/bin/sh
# PostgreSQL merges the read locks of finished transactions when there are ten times as many as processes, so few
# processes are allowed. A client that has timed out may still have one beside that of its successor, and probes need some.
connections=$((HARNESS_CLIENTS + HARNESS_CLIENTS / 2 + 8))

# The timeout ends a statement whose client has given up, except for a commit.
cd "$HARNESS_DATA" || exit
exec "$(readlink -f "$HARNESS_PROGRAM")" -D . \
    -c listen_addresses="$HARNESS_HOST" -c port="$HARNESS_PORT" -c unix_socket_directories= \
    -c max_connections=$connections -c autovacuum_max_workers=1 -c max_worker_processes=0 -c max_wal_senders=0 \
    -c max_pred_locks_per_transaction=256 -c shared_buffers=32MB \
    -c deadlock_timeout=10ms -c statement_timeout=900ms "$@"
