#!/bin/sh
# Stands in for three hosts with Redis and Sentinel, and runs a command that can reach them:
#
#     sh cluster.sh harness run --system ./system.toml --nemesis isolate
#
# The hosts are network namespaces. They need no root, touch no network of this machine, and end with the command.
set -e
PATH=$PATH:/usr/sbin:/sbin
if [ $$ != 1 ]; then
    exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc sh "$0" "$@"
fi

mount -t tmpfs tmpfs /run
ip link set lo up
ip link add switch up type bridge
ip address add 10.77.0.254/24 dev switch

for number in 1 2 3; do
    node=n$number address=10.77.0.$number
    ip netns add $node
    ip link add $node up master switch type veth peer eth0 netns $node
    ip -n $node address add $address/24 dev eth0
    ip -n $node link set eth0 up
    ip -n $node link set lo up

    mkdir /run/$node
    printf '%s\n' "dir /run/$node" "protected-mode no" "daemonize yes" | tee /run/$node/sentinel.conf >/run/$node/redis.conf
    echo "repl-diskless-sync-delay 0" >>/run/$node/redis.conf
    [ $number = 1 ] || echo "replicaof 10.77.0.1 6379" >>/run/$node/redis.conf
    printf 'sentinel %s\n' "monitor main 10.77.0.1 6379 2" "down-after-milliseconds main 500" \
        "failover-timeout main 2000" >>/run/$node/sentinel.conf
    ip netns exec $node redis-server /run/$node/redis.conf
done

# A Sentinel looks for replicas when it starts, and then only every ten seconds.
until [ "$(redis-cli -h 10.77.0.1 info replication 2>&1 | grep -c state=online)" = 2 ]; do sleep 0.1; done
for node in n1 n2 n3; do
    ip netns exec $node redis-server /run/$node/sentinel.conf --sentinel
done
for number in 1 2 3; do
    until redis-cli -h 10.77.0.$number -p 26379 info sentinel 2>&1 | grep -q slaves=2,sentinels=3; do sleep 0.1; done
done

"$@"
