#!/bin/sh
# One SET of a value of several pages in Redis with `appendfsync always`, for `harness crash`.
#
# Usage: redis.sh set DIRECTORY
#        redis.sh check DIRECTORY OUTPUT
set -eu
cd "$2"
value=$(head -c 12000 /dev/zero | tr '\0' x)

# A socket in the folder lets checks run in parallel. The harness ends the server with this script.
redis-server --port 0 --unixsocket socket --appendonly yes --appendfsync always --save '' >&2 &
server=$!
until [ "$(redis-cli -s socket ping 2>/dev/null)" = PONG ]; do
    kill -0 "$server" 2>/dev/null || { echo "Redis does not start"; exit 1; }
    sleep 0.01
done

case $1 in
    set)
        redis-cli -s socket set key "$value"
        ;;
    check)
        found=$(redis-cli -s socket get key | tr '\0' 0)
        case $found in
            "$value") ;;
            '') if [ -s "$3" ]; then echo "the acknowledged value is lost"; exit 1; fi ;;
            *) echo "Redis serves a value with $(printf %s "$found" | tr -cd 0 | wc -c) zero bytes"; exit 1 ;;
        esac
        ;;
    *)
        echo "expected set or check, not $1" >&2
        exit 2
        ;;
esac
