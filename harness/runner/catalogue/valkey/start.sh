#!/bin/sh
# Starts Valkey and its Sentinel. Both rewrite their configuration, so they get copies that survive a restart.
cd "$HARNESS_DATA" || exit
if ! [ -e valkey.conf ]; then
    cp "$HARNESS_CONFIG"/*.conf .
    [ "$HARNESS_INDEX" = 1 ] || echo "replicaof $HARNESS_FIRST $HARNESS_PORT" >>valkey.conf
    # A power failure should test the server, and not this script.
    [ -z "$HARNESS_FAULTY_DISK" ] || find . -exec sync {} +
fi
"$HARNESS_PROGRAM" sentinel.conf --sentinel &
exec "$HARNESS_PROGRAM" valkey.conf "$@"
