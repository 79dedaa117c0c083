#!/bin/sh
# One insert into SQLite with a rollback journal, for `harness crash`.
#
# Usage: sqlite.sh setup DIRECTORY
#        sqlite.sh insert DIRECTORY OFF|NORMAL|FULL|EXTRA    (the value of `PRAGMA synchronous`)
#        sqlite.sh check DIRECTORY OUTPUT
set -eu
database=$2/db

case $1 in
    setup)
        sqlite3 "$database" "PRAGMA journal_mode = DELETE; CREATE TABLE orders (item TEXT)"
        ;;
    insert)
        sqlite3 "$database" "PRAGMA synchronous = $3; INSERT INTO orders VALUES ('tea')"
        echo committed
        ;;
    check)
        found=$(sqlite3 "$database" "SELECT integrity_check, (SELECT count(*) FROM orders) FROM pragma_integrity_check")
        case $found in
            'ok|1') ;;
            'ok|0') if [ -s "$3" ]; then echo "the committed row is lost"; exit 1; fi ;;
            *) echo "the database is damaged: $found"; exit 1 ;;
        esac
        ;;
    *)
        echo "expected setup, insert or check, not $1" >&2
        exit 2
        ;;
esac
