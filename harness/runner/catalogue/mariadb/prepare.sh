#!/bin/sh
# Creates the data folder. With --bin, the program may also be MySQL's.
cd "$HARNESS_DATA" || exit
if "$HARNESS_PROGRAM" --no-defaults --version | grep -q MariaDB; then
    PATH=${HARNESS_PROGRAM%/*}/../bin:${HARNESS_PROGRAM%/*}/../scripts:$PATH
    exec mariadb-install-db --no-defaults --datadir=. --auth-root-authentication-method=normal --skip-test-db
fi
exec "$HARNESS_PROGRAM" --no-defaults --initialize-insecure --datadir=.
