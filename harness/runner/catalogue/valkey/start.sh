#!/bin/sh
# Starts Valkey and its Sentinel. Both rewrite their configuration, so they get copies that survive a restart.
cd "$HARNESS_DATA" || exit
if ! [ -e valkey.conf ]; then
    cp "$HARNESS_CONFIG"/*.conf .
    [ "$HARNESS_INDEX" = 1 ] || echo "replicaof $HARNESS_FIRST $HARNESS_PORT" >>valkey.conf
fi
"$HARNESS_PROGRAM" sentinel.conf --sentinel &
exec "$HARNESS_PROGRAM" valkey.conf "$@"
