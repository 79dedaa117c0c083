#!/bin/sh
# Starts MariaDB. The first start creates the accounts from the variables that the official image documents.
set -eu
data=/var/lib/mysql

accounts() {
    echo "FLUSH PRIVILEGES;"
    echo "CREATE DATABASE $MARIADB_DATABASE;"
    echo "GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$MARIADB_ROOT_PASSWORD' WITH GRANT OPTION;"
    if [ -n "${MARIADB_USER:-}" ]; then
        echo "GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER@'%' IDENTIFIED BY '$MARIADB_PASSWORD';"
    fi
}

if [ ! -d $data/mysql ]; then
    if [ -n "${MARIADB_RANDOM_ROOT_PASSWORD:-}" ]; then
        MARIADB_ROOT_PASSWORD=$(cat /proc/sys/kernel/random/uuid)
    fi
    mariadb-install-db --force --datadir=$data --skip-test-db --skip-name-resolve
    chown -R app $data
    accounts | mariadbd --bootstrap --user=app --datadir=$data
fi
exec "$@" --user=app --datadir=$data --socket=/tmp/mariadb.sock --skip-name-resolve
