#!/bin/sh
# For the harness's own clients, the lock timeout is the smallest that InnoDB allows. An application gets the default.
if [ "$HARNESS_HAS_CLIENTS" = yes ]; then
    set -- --innodb-lock-wait-timeout=1 "$@"
fi
# Most clients use TLS if the server offers it, which would hide the names of their requests.
exec "$HARNESS_PROGRAM" --no-defaults --datadir="$HARNESS_DATA" --init-file="$HARNESS_CONFIG/init.sql" \
    --bind-address="$HARNESS_HOST" --port="$HARNESS_PORT" --socket= --mysqlx=OFF --innodb-buffer-pool-size=64M \
    --tls-version= "$@"
