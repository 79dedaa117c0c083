"""A client of one ZooKeeper node, for the workloads register and cas-register. Each key is a znode."""

import json
import os
import sys
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, KazooException, NodeExistsError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

Outcome = dict[str, Any]

# Shorter than the timeout of an op, so that this program is not killed and started again.
TIMEOUT = 2

if os.environ["HARNESS_WORKLOAD"] not in ("register", "cas-register"):
    sys.exit("this client supports the workloads register and cas-register")

zookeeper = KazooClient(os.environ["HARNESS_ADDRESS"], timeout=4, connection_retry={"max_tries": -1, "max_delay": 1})
zookeeper.start_async().wait(10)


def read(path: str) -> tuple[Any, int]:
    """The value of a znode, and its version."""
    if os.environ["HARNESS_SYNC"] == "on":
        zookeeper.sync_async(path).get(timeout=TIMEOUT)
    try:
        content, stat = zookeeper.get_async(path).get(timeout=TIMEOUT)
    except NoNodeError:
        return None, -1
    return json.loads(content), stat.version


def write(path: str, value: Any) -> None:
    content = json.dumps(value).encode()
    try:
        zookeeper.set_async(path, content).get(timeout=TIMEOUT)
    except NoNodeError:
        try:
            zookeeper.create_async(path, content).get(timeout=TIMEOUT)
        except NodeExistsError:
            zookeeper.set_async(path, content).get(timeout=TIMEOUT)


def compare_and_set(path: str, expected: Any, new: Any) -> Outcome:
    found, version = read(path)
    if found != expected:
        return {"type": "ok", "result": False}
    try:
        zookeeper.set_async(path, json.dumps(new).encode(), version).get(timeout=TIMEOUT)
    except BadVersionError:
        return {"type": "fail", "error": "changed meanwhile"}
    return {"type": "ok"}


def execute(f: str, path: str, value: Any) -> Outcome:
    # The driver would queue the op until it is connected again.
    if not zookeeper.connected:
        return {"type": "fail", "error": "not connected"}
    if f == "read":
        return {"type": "ok", "value": read(path)[0]}
    if f == "cas":
        return compare_and_set(path, *value)
    write(path, value)
    return {"type": "ok"}


for line in sys.stdin:
    op = json.loads(line)
    try:
        outcome = execute(op["f"], "/" + op["key"], op["value"])
    except (KazooException, KazooTimeoutError) as error:
        outcome = {"type": "fail" if op["f"] == "read" else "info", "error": type(error).__name__}
    print(json.dumps(outcome), flush=True)
