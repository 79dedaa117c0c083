#!/bin/sh
# The program may be a link, and initdb is beside its target.
program=$(readlink -f "$HARNESS_PROGRAM")
cd "$HARNESS_DATA" || exit
if ! [ -e PG_VERSION ]; then
    # max_wal_size must fit two WAL segments, and a short run doesn't fill one with the default size.
    case $* in *max_wal_size=[2-9]MB*) segment_size=--wal-segsize=1 ;; esac
    # There is a password only on loopback, where other users can connect.
    if [ -n "$HARNESS_RANDOM_PASSWORD" ]; then method=password; else method=trust; fi
    echo "$HARNESS_RANDOM_PASSWORD" | "${program%/*}/initdb" --pgdata . --username postgres --auth $method \
        ${HARNESS_RANDOM_PASSWORD:+--pwfile=/dev/stdin} $segment_size --encoding UTF8 --no-locale --no-sync || exit
    # In virtual time, a server cannot look up its network.
    if [ -n "${VIRTUAL_TIME_HOST-}" ]; then network=$VIRTUAL_TIME_HOST/24; else network=samenet; fi
    printf '%s\n' "local all all $method" "host all all $network $method" >pg_hba.conf
    # Installing doesn't sync everything, and a power failure should test only the server.
    [ -z "$HARNESS_FAULTY_DISK" ] || find . -exec sync {} +
fi

# Behind an application, all limits are PostgreSQL's own.
if [ "$HARNESS_HAS_CLIENTS" = yes ]; then
    # PostgreSQL merges the read locks of finished transactions when there are ten times as many as connections, so the
    # limit is low. It leaves room for the probes, and for the old connections of clients that have timed out.
    connections=$((HARNESS_CLIENTS + HARNESS_CLIENTS / 2 + 8))

    # lock_timeout ends a wait before the client gives up. Unlike statement_timeout, it doesn't cancel a slow `setup`.
    set -- -c max_connections=$connections -c autovacuum_max_workers=1 -c max_worker_processes=0 -c max_wal_senders=0 \
        -c max_pred_locks_per_transaction=256 -c deadlock_timeout=10ms -c lock_timeout=900ms "$@"
fi
exec "$program" -D . -c listen_addresses="$HARNESS_HOST" -c port="$HARNESS_PORT" -c unix_socket_directories= \
    -c shared_buffers=32MB "$@"
