#!/bin/sh
# Starts Redis, and in a cluster its Sentinel. Both rewrite their configuration, so they get copies that survive a
# restart. The first node starts as the primary. Each argument is a line for redis.conf.
cd "$HARNESS_DATA" || exit
if ! [ -e redis.conf ]; then
    cp "$HARNESS_CONFIG/redis.conf" .
    if [ "$HARNESS_NODES" != 1 ]; then
        primary=${HARNESS_MEMBERS%%,*}
        cat "$HARNESS_CONFIG/replication.conf" >>redis.conf
        [ "$HARNESS_INDEX" = 1 ] || echo "replicaof $primary" >>redis.conf
        echo "sentinel monitor main $primary $((HARNESS_NODES / 2 + 1))" >sentinel.conf
        cat "$HARNESS_CONFIG/sentinel.conf" >>sentinel.conf
    fi
    printf '%s\n' "$@" >>redis.conf
    # A power failure should test the server, and not this script.
    [ -z "$HARNESS_FAULTY_DISK" ] || find . -exec sync {} +
fi
if [ "$HARNESS_NODES" != 1 ]; then
    "$HARNESS_PROGRAM" sentinel.conf --sentinel &
fi
exec "$HARNESS_PROGRAM" redis.conf
