"""A client of one ZooKeeper node, for the workloads register and cas-register. Each key is a znode."""

import json
import os
import sys
from typing import Any

from distributed_harness import Failed, serve_client
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

# Shorter than the timeout of an op, so that this program is not killed and started again.
TIMEOUT = 2

if os.environ["HARNESS_WORKLOAD"] not in ("register", "cas-register"):
    sys.exit("this client supports the workloads register and cas-register")

zookeeper = KazooClient(os.environ["HARNESS_ADDRESS"], timeout=4, connection_retry={"max_tries": -1, "max_delay": 1})
zookeeper.start_async().wait(10)


def get(path: str) -> tuple[Any, int]:
    """The value of a znode, and its version."""
    if os.environ["HARNESS_SYNC"] == "on":
        zookeeper.sync_async(path).get(timeout=TIMEOUT)
    try:
        content, stat = zookeeper.get_async(path).get(timeout=TIMEOUT)
    except NoNodeError:
        return None, -1
    return json.loads(content), stat.version


def path_of(key: str) -> str:
    """Each op begins with this. Without a connection, the driver would queue the op until it has one again."""
    if not zookeeper.connected:
        raise Failed("not connected")
    return "/" + key


class Client:
    def read(self, key: str) -> Any:
        return get(path_of(key))[0]

    def write(self, key: str, value: Any) -> None:
        path, content = path_of(key), json.dumps(value).encode()
        try:
            zookeeper.set_async(path, content).get(timeout=TIMEOUT)
        except NoNodeError:
            try:
                zookeeper.create_async(path, content).get(timeout=TIMEOUT)
            except NodeExistsError:
                zookeeper.set_async(path, content).get(timeout=TIMEOUT)

    def cas(self, key: str, values: list[Any]) -> bool:
        path, (expected, new) = path_of(key), values
        found, version = get(path)
        if found != expected:
            return False
        try:
            zookeeper.set_async(path, json.dumps(new).encode(), version).get(timeout=TIMEOUT)
        except BadVersionError as error:
            raise Failed("changed meanwhile") from error
        return True


serve_client(Client(), has_failed=lambda f, _: f == "read")
