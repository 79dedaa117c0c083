# $0 is raft-node. This script runs in an empty directory and a private network.
ip link set lo up
exec 2>&1

certificate() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$name" \
        -keyout "$name.key" -out "$name.crt" "$@" 2>/dev/null
}
certificate ca
for name in node worker stranger; do
    certificate $name -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
done
echo between-nodes >peer-password

flags="--listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://127.0.0.1:2380
    --listen-client-urls http://127.0.0.1:2379,https://127.0.0.1:2443
    --cert-file node.crt --key-file node.key --trusted-ca-file ca.crt"

# Waits up to two minutes for a command to succeed.
await() {
    for _ in $(seq 1200); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    exit 1
}
has_leader() {
    "$0" status || "$0" status --user root:root-secret
}
start() {
    echo "# the node starts${1:+ with $*}"
    "$0" $flags "$@" 2>>log &
    node=$!
    await has_leader
}
stop() {
    kill $node
    wait $node
}
trap 'kill $node 2>/dev/null' EXIT

# Prints a command and its output, without the client's JSON log.
ctl() {
    echo "\$ $*"
    etcdctl --dial-timeout 1m --command-timeout 1m "$@" 2>&1 | grep -v '^{"level"'
}
with_certificate() {
    name=$1
    shift
    echo "# with the certificate of $name"
    ETCDCTL_ENDPOINTS=https://127.0.0.1:2443 ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=$name.crt ETCDCTL_KEY=$name.key ctl "$@"
}

start
ctl auth enable
ctl user add root:root-secret
ctl user grant-role root root
ctl auth enable
stop

start --peer-password-file peer-password --client-cert-auth
# The node needs a moment to publish that its peer port is protected now.
await etcdctl auth enable
export ETCDCTL_USER=root:root-secret
ctl role add shop
ctl role grant-permission shop --prefix readwrite shop/
ctl role grant-permission shop read motd
ctl role get shop
ctl user add shop:shop-secret
ctl user add worker --no-password
ctl user grant-role shop shop
ctl user grant-role worker shop
ctl user get shop
ctl user list
ctl role list
ctl user delete root
unset ETCDCTL_USER

ctl put shop/a 1
ctl --user shop:wrong put shop/a 1
ctl --user shop:shop-secret put shop/a 1
ctl --user shop:shop-secret put motd 1
ctl --user shop:shop-secret lock shop/lock echo locked
with_certificate worker get shop/a
with_certificate worker get other
with_certificate stranger get shop/a
with_certificate stranger --user shop:shop-secret get shop/a
await grep -q 'authentication is enabled' log
stop

echo "# the node starts without a peer password"
timeout 120 "$0" $flags --log-level off
echo "exit code $?"

start --peer-password-file peer-password
with_certificate worker get shop/a
export ETCDCTL_USER=root:root-secret
echo new-secret | ctl user passwd shop --interactive=false
ctl role revoke-permission shop motd
ctl user revoke-role shop shop
ctl role delete shop
ctl user delete shop
ctl auth disable
unset ETCDCTL_USER
ctl get shop/a
stop
