#!/bin/sh
# Runs the maintenance command $1.
sql() {
    MYSQL_PWD=$HARNESS_RANDOM_PASSWORD mariadb --no-defaults -h"$HARNESS_HOST" -P"$HARNESS_PORT" -uroot --skip-column-names --raw "$@"
}
case $1 in
flush) sql -e 'FLUSH LOCAL LOGS; FLUSH LOCAL TABLES' ;;
optimize)
    # Rebuild the tables of all databases except the server's own. OPTIMIZE reports errors as rows, so look for a success.
    results=$(sql <<'END' | sql
SELECT CONCAT('OPTIMIZE TABLE `', REPLACE(table_schema, '`', '``'), '`.`', REPLACE(table_name, '`', '``'), '`;')
FROM information_schema.tables
WHERE table_type = 'BASE TABLE' AND table_schema NOT IN ('mysql', 'sys', 'performance_schema')
END
    )
    echo "${results:-no table was rebuilt}"
    echo "$results" | grep -q 'status.OK$'
    ;;
esac
