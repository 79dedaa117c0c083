#!/bin/sh
# With --bin, the program may also be MySQL's.
cd "$HARNESS_DATA" || exit
if ! [ -e mysql ]; then
    if "$HARNESS_PROGRAM" --no-defaults --version | grep -q MariaDB; then
        PATH=${HARNESS_PROGRAM%/*}/../bin:${HARNESS_PROGRAM%/*}/../scripts:$PATH
        mariadb-install-db --no-defaults --datadir=. --auth-root-authentication-method=normal --skip-test-db || exit
    else
        "$HARNESS_PROGRAM" --no-defaults --initialize-insecure --datadir=. || exit
    fi
    # Installing doesn't sync everything, and a power failure should test only the server.
    [ -z "$HARNESS_FAULTY_DISK" ] || find . -exec sync {} +
fi

# For the harness's own clients, the lock timeout is the smallest that InnoDB allows. An application gets the defaults.
if [ "$HARNESS_HAS_CLIENTS" = yes ]; then
    set -- --max-connections=$((2 * HARNESS_CLIENTS + 10)) --innodb-lock-wait-timeout=1 "$@"
fi

# The X Plugin of MySQL ignores --bind-address, and would offer root to the whole network. With `loose`, MariaDB accepts
# that flag, too.
exec "$HARNESS_PROGRAM" --no-defaults --datadir="$PWD" --init-file="$HARNESS_CONFIG/init.sql" --pid-file=pid \
    --bind-address="$HARNESS_HOST" --port="$HARNESS_PORT" --socket= --loose-mysqlx=OFF \
    --innodb-buffer-pool-size=64M "$@"
