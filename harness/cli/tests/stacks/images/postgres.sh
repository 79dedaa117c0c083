#!/bin/sh
# Starts PostgreSQL. The first start creates a cluster whose administrator has the password POSTGRES_PASSWORD.
set -eu
if [ ! -d "$PGDATA" ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --no-sync --username=postgres --pwfile=/tmp/password --auth=scram-sha-256
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec "$@" -c 'listen_addresses=*' -c unix_socket_directories=/tmp
