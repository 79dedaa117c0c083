#!/bin/sh
# The first node founds the cluster, and the others copy its files with rsync. Each node has a /tmp of its own.
for library in /usr/lib*/galera*/libgalera_smm.so; do break; done
PATH=${HARNESS_PROGRAM%/*}/../bin:${HARNESS_PROGRAM%/*}/../scripts:$PATH
cd "$HARNESS_DATA" || exit
case $PWD in *\'*)
    echo "Galera cannot copy data to a folder with an apostrophe in its path; choose another --out" >&2
    exit 1
esac

# For the harness's own clients, the lock timeout is the smallest that InnoDB allows. An application gets the defaults.
if [ "$HARNESS_HAS_CLIENTS" = yes ]; then
    set -- --max-connections=$((2 * HARNESS_CLIENTS + 10)) --innodb-lock-wait-timeout=1 "$@"
fi

set -- --no-defaults --datadir="$PWD" --socket=/tmp/socket --pid-file=/tmp/pid --skip-name-resolve \
    --bind-address="$HARNESS_HOST" --port="$HARNESS_PORT" \
    --innodb-buffer-pool-size=64M --innodb-log-file-size=8M \
    --innodb-autoinc-lock-mode=2 --binlog-format=ROW --wsrep-on=ON --wsrep-provider="$library" \
    --wsrep-cluster-address="gcomm://$HARNESS_MEMBERS" --wsrep-node-address="$HARNESS_HOST" "$@"

if [ -e grastate.dat ]; then
    # After a kill, a node looks up in its tables how far it had come, as the package's service does.
    rm -f ./*sst*.pid # process ids are reused
    position=$("$HARNESS_PROGRAM" "$@" --wsrep-recover 2>&1 | sed -n 's/.*Recovered position: //p')
    exec "$HARNESS_PROGRAM" "$@" ${position:+"--wsrep-start-position=$position"}
elif [ "$HARNESS_INDEX" = 1 ] && ! [ -e /tmp/users.sql ]; then
    printf '%s\n' 'FLUSH PRIVILEGES;' 'CREATE DATABASE test;' 'CREATE USER root;' 'GRANT ALL ON *.* TO root;' >/tmp/users.sql
    mariadb-install-db --no-defaults --datadir=. --skip-test-db --skip-name-resolve --innodb-log-file-size=8M || exit
    "$HARNESS_PROGRAM" "$@" --wsrep-on=OFF --wsrep-provider=none --bootstrap </tmp/users.sql || exit
    # Installing doesn't sync everything, and a power failure should test only the server.
    [ -z "$HARNESS_FAULTY_DISK" ] || find . -exec sync {} +
    exec "$HARNESS_PROGRAM" "$@" --wsrep-new-cluster
fi
exec "$HARNESS_PROGRAM" "$@"
