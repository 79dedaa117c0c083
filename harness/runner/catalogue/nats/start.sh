#!/bin/sh
# A node that has the flags of a cluster waits for a second one.
if [ "$HARNESS_NODES" != 1 ]; then
    set -- --cluster_name harness --cluster "nats://$HARNESS_PEER_ADDRESS" --routes "$HARNESS_PEERS" "$@"
fi
exec "$HARNESS_PROGRAM" --jetstream --store_dir "$HARNESS_DATA" --name "$HARNESS_NODE" \
    --addr "$HARNESS_HOST" --port "$HARNESS_PORT" --http_port 8222 "$@"
