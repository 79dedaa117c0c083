#!/bin/sh
# Checks whether a Valkey Cluster node keeps its ID in a power failure. Needs valkey-server and valkey-cli.
#
# Usage: power-cut.sh xfs ./valkey-node-id.sh
set -eu
step=$1
data=$2
socket=$data/../valkey.sock

cli() { valkey-cli -e -s "$socket" "$@"; }

# Waits up to 10 s for a command to succeed.
wait_for() {
    for _ in $(seq 100); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.1
    done
    echo "timed out: $*" >&2
    exit 1
}

valkey-server --dir "$data" --bind 127.0.0.1 --unixsocket "$socket" --loglevel warning --cluster-enabled yes \
    --cluster-require-full-coverage no --appendonly yes --appendfsync always >&2 &
server=$!
trap 'kill -KILL $server; wait' EXIT
wait_for cli ping

case $step in
setup)
    # Slot 0 stays unassigned for the next step.
    cli cluster addslotsrange 1 16383 >/dev/null
    ;;
write)
    wait_for cli set greeting hello
    cli cluster saveconfig >/dev/null
    cli cluster myid

    # Valkey renames a new nodes.conf over the synced one, without syncing the new file.
    cli cluster addslots 0 >/dev/null
    # Syncing the append-only file commits the file system's journal, which includes that rename.
    cli set greeting goodbye >/dev/null
    ;;
check)
    before=$(cat "$3")
    after=$(cli cluster myid)
    echo "node ID before the power failure: $before"
    echo "node ID after the power failure:  $after"
    [ "$before" = "$after" ]
    ;;
esac
