#!/usr/bin/env bash
# Shows write skew in PostgreSQL at SERIALIZABLE, with psql alone and default settings.
#
# Two doctors are on call. Each checks that the other is on call, and then goes off call. In any serial order, the
# second doctor would see that the first has left, so PostgreSQL must abort one of the transactions. It does, unless
# many unrelated transactions commit while the first one is open.
#
# Usage:     postgres-write-skew.sh [COMMITS]    (default: 3000; try 0 to see the correct abort)
# Server:    the one that psql reaches by PGHOST, PGPORT and so on. `pg_virtualenv -t SCRIPT` starts a temporary one.
# Exit code: 0 one transaction was aborted, 1 both committed, 255 anything else.
set -euo pipefail
trap 'exit 255' ERR

commits=${1:-3000}
if [[ ! $commits =~ ^[0-9]{1,7}$ ]]; then
    echo "expected a number of commits, such as 3000, not $commits" >&2
    exit 255
fi

# All tables are in a schema of their own, and all transactions are serializable.
schema=write_skew_$$
export PGOPTIONS="-c search_path=$schema -c default_transaction_isolation=serializable -c client_min_messages=warning"
sql() { psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }

sql --command "CREATE SCHEMA $schema"
folder=$(mktemp -d)
trap 'sql --command "DROP SCHEMA $schema CASCADE"; rm -r "$folder"' EXIT
cd "$folder"
sql <<'SQL'
SELECT 'PostgreSQL ' || current_setting('server_version');
CREATE TABLE doctors (name text PRIMARY KEY, on_call boolean);
INSERT INTO doctors VALUES ('a', true), ('b', true);
CREATE TABLE unrelated (number integer);
SQL

# The second session: T2, and then the unrelated transactions.
cat >second.sql <<SQL
BEGIN;
SELECT 'T2 reads: a is on call: ' || on_call FROM doctors WHERE name = 'a';
UPDATE doctors SET on_call = false WHERE name = 'b';
COMMIT;
\echo T2 takes b off call and commits
SELECT 'INSERT INTO unrelated VALUES (1)' FROM generate_series(1, $commits) \gexec
\echo $commits unrelated transactions commit
SQL

# The first session: T1 stays open while the second session runs.
cat >first.sql <<'SQL'
BEGIN;
SELECT 'T1 reads: b is on call: ' || on_call FROM doctors WHERE name = 'b';
\! psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 --file second.sql
UPDATE doctors SET on_call = false WHERE name = 'a';
COMMIT;
\echo T1 takes a off call and commits
SQL

if ! sql --set VERBOSITY=verbose --file first.sql 2>errors; then
    # 40001 is serialization_failure.
    grep --quiet 40001 errors || { cat errors >&2; exit 255; }
    echo "correct: T1 was aborted"
elif [ "$(sql --command 'SELECT count(*) FROM doctors WHERE on_call')" = 0 ]; then
    echo "write skew: both transactions committed, and no doctor is on call"
    exit 1
else
    cat errors >&2
    exit 255
fi
