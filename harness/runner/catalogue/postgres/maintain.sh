#!/bin/sh
# Runs the maintenance statement $1 in each database except the templates, because VACUUM covers only one database.
export PGHOST="$HARNESS_HOST" PGPORT="$HARNESS_PORT" PGUSER=postgres PGPASSWORD="$HARNESS_RANDOM_PASSWORD"
databases=$(psql -XAt -d postgres -c 'SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate') || exit
printf '%s\n' "$databases" | while IFS= read -r database; do
    PGDATABASE=$database psql -X -v ON_ERROR_STOP=1 -c 'SET lock_timeout = 0' -c "$1" </dev/null || exit
done
