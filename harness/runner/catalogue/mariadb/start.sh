#!/bin/sh
# The X Plugin of MySQL ignores --bind-address, and would offer root to the whole network. With `loose`, MariaDB accepts
# that flag, too. A statement waits for a lock as long as its client waits; less is not possible.
cd "$HARNESS_DATA" || exit
exec "$HARNESS_PROGRAM" --no-defaults --datadir="$PWD" --init-file="$HARNESS_CONFIG/init.sql" --pid-file=pid \
    --bind-address="$HARNESS_HOST" --port="$HARNESS_PORT" --socket= --loose-mysqlx=OFF \
    --max-connections=$((2 * HARNESS_CLIENTS + 10)) --innodb-buffer-pool-size=64M --innodb-lock-wait-timeout=1 "$@"
