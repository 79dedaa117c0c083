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

# There is a password only on loopback, where other users can connect. The installer creates several root accounts.
init=$HARNESS_CONFIG/init.sql
if [ -n "$HARNESS_RANDOM_PASSWORD" ]; then
    init=$HARNESS_CONFIG/init-with-password.sql
    (umask 077 && cat "$HARNESS_CONFIG/init.sql" - >"$init") <<END || exit
SELECT GROUP_CONCAT('root@', QUOTE(host), ' IDENTIFIED BY "$HARNESS_RANDOM_PASSWORD"') INTO @roots FROM mysql.user WHERE user = 'root';
SET @statement = CONCAT('ALTER USER ', @roots);
PREPARE set_passwords FROM @statement;
EXECUTE set_passwords;
END
fi

# The X Plugin of MySQL ignores --bind-address, and would offer root to the whole network. With `loose`, MariaDB accepts
# that flag, too.
exec "$HARNESS_PROGRAM" --no-defaults --datadir="$PWD" --init-file="$init" --pid-file=pid \
    --bind-address="$HARNESS_HOST" --port="$HARNESS_PORT" --socket= --loose-mysqlx=OFF \
    --innodb-buffer-pool-size=64M "$@"
