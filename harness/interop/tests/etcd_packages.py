"""Uses packages for etcd's JSON gateway against the new cluster with the given addresses."""
import base64, faulthandler, sys, time
import etcd3gw, etcd3gw.exceptions, patroni.dcs.etcd3, patroni.postgresql.mpp

TIMEOUT = 60  # seconds for one request or condition
TTL = 600  # seconds; such a lease outlasts the script

# The packages wait for events and repeat requests without a time limit.
faulthandler.dump_traceback_later(3 * TIMEOUT, exit=True)

addresses = sys.argv[1].split(",")
clients = [etcd3gw.client(*address.split(":"), timeout=TIMEOUT) for address in addresses]
client, other = clients[0], clients[-1]

def wait_until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timeout while waiting until {what}"
        time.sleep(0.02)

def is_ready(node):
    try:
        return all(member.get("clientURLs") for member in node.members()) and node.get("none") == []
    except etcd3gw.exceptions.Etcd3Exception:
        return False

def encode(text):
    return base64.b64encode(text.encode()).decode()

def use_keys():
    for key, value in {"user/1": "ada", "user/2": "bob", "users": "2"}.items():
        client.put(key, value)
    assert other.get("user/1") == [b"ada"] and other.get("none") == []
    found = other.get_prefix("user/", sort_order="descend", sort_target="key")
    assert [(about["key"], value) for value, about in found] == [(b"user/2", b"bob"), (b"user/1", b"ada")]
    assert client.delete_prefix("user/") and not client.delete("user/1")
    assert other.get_prefix("user/") == [] and other.get("users") == [b"2"]

def use_transactions():
    assert client.create("state", "new") and not other.create("state", "other")
    assert client.replace("state", "new", "done") and not other.replace("state", "new", "other")
    key = encode("state")
    response = other.transaction({
        "compare": [{"key": key, "target": "VERSION", "result": "LESS", "version": 2}],
        "success": [{"request_delete_range": {"key": key}}],
        "failure": [{"request_range": {"key": key}}],
    })
    assert not response.get("succeeded")
    assert response["responses"][0]["response_range"]["kvs"][0]["value"] == encode("done")

def use_leases():
    lease = client.lease(TTL)
    client.put("session", "ada", lease=lease)
    assert lease.refresh() == TTL and 0 < lease.ttl() <= TTL and lease.keys() == [b"session"]
    lease.revoke()
    assert other.get("session") == [] and lease.refresh() == -1

def use_locks():
    first, second = client.lock("job", ttl=TTL), other.lock("job", ttl=TTL)
    assert first.acquire() and not second.acquire() and not second.release()
    assert first.refresh() == TTL and first.release()
    with second:
        assert second.is_acquired() and not first.is_acquired()

def use_watch():
    client.put("config/a", "1")
    [(_, about)] = client.get("config/a", metadata=True)
    # The call does not wait until the watch is created; with a revision, no event is missed.
    events, cancel = other.watch_prefix("config/", start_revision=int(about["mod_revision"]))
    def next_change():
        event = next(events)
        return event.get("type", "PUT"), event["kv"]["key"], event["kv"].get("value")
    try:
        assert next_change() == ("PUT", b"config/a", b"1")
        client.put("unwatched", "2")
        client.put("config/b", "3")
        client.delete("config/a")
        assert [next_change(), next_change()] == [("PUT", b"config/b", b"3"), ("DELETE", b"config/a", None)]
    finally:
        cancel()

def use_patroni():
    def connect(name):
        config = {"scope": "shop", "name": name, "hosts": addresses, "ttl": TTL, "retry_timeout": TIMEOUT}
        return patroni.dcs.etcd3.Etcd3(config, patroni.postgresql.mpp.Null())
    first, second = connect("first"), connect("second")
    # A member reads from a cache that its watch fills.
    def wait_for_both(what, condition):
        wait_until(what, lambda: condition(first.get_cluster()) and condition(second.get_cluster()))

    assert first.initialize(sysid="1") and not second.initialize(sysid="2")
    assert first.touch_member({"role": "primary"}) and second.touch_member({"role": "replica"})
    wait_for_both("both are members", lambda cluster: cluster.initialize == "1" and len(cluster.members) == 2)

    assert first.attempt_to_acquire_leader() and not second.attempt_to_acquire_leader()
    wait_for_both("the first leads", lambda cluster: cluster.leader and cluster.leader.name == "first")
    assert first.update_leader(first.get_cluster(), None)

    # The failed attempt restarts the watch of the second member. Its new cache is the first with this config.
    assert first.set_config_value('{"loop_wait": 5}')
    wait_for_both("the config is set", lambda cluster: cluster.config and cluster.config.data == {"loop_wait": 5})
    second.event.clear()
    assert first.delete_leader(first.get_cluster().leader)
    assert second.watch(None, TIMEOUT), "the watch wakes the second member"
    assert second.get_cluster().leader is None and second.attempt_to_acquire_leader()
    wait_for_both("the second leads", lambda cluster: cluster.leader and cluster.leader.name == "second")

    assert second.delete_cluster() and client.get_prefix("/service/shop/") == []
    wait_for_both("the cluster is deleted", lambda cluster: not (cluster.initialize or cluster.leader or cluster.members))

wait_until("all nodes are ready", lambda: all(map(is_ready, clients)))
use_keys()
use_transactions()
use_leases()
use_locks()
use_watch()
use_patroni()
