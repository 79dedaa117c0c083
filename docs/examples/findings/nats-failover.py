#!/usr/bin/env python3
"""Shows two failover bugs of NATS JetStream without the harness, on three servers that it starts on loopback.

ack       The consumer's leader confirms an ack that it hasn't replicated, so the next leader redelivers the message.
replicas  A stream leader is replaced while it has uncommitted messages, and the replicas differ after it rejoins.

Usage:     nats-failover.py ack|replicas [SERVER]    (default: the nats-server on PATH; needs `pip install nats-py`)
Exit code: 0 the bug didn't occur, 1 it did, 255 anything else.
"""

import asyncio
import contextlib
import functools
import signal
import socket
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Awaitable, Callable
from typing import Any

import nats
from nats.errors import Error

NODES = ["n1", "n2", "n3"]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        return int(unused.getsockname()[1])


class Cluster:
    def __init__(self, program: str, directory: str) -> None:
        self.program = program
        self.directory = directory
        self.ports = {node: free_port() for node in NODES}
        self.routes = {node: f"nats://127.0.0.1:{free_port()}" for node in NODES}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, *nodes: str) -> None:
        for node in nodes:
            command = [self.program, "--jetstream", f"--store_dir={self.directory}/{node}", f"--name={node}"]
            command += ["--addr=127.0.0.1", f"--port={self.ports[node]}"]
            command += ["--cluster_name=test", f"--cluster={self.routes[node]}"]
            command += ["--routes=" + ",".join(self.routes.values())]
            self.processes[node] = subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def kill(self, *nodes: str) -> None:
        for node in nodes:
            self.processes[node].kill()
            self.processes.pop(node).wait()

    async def connect(self, node: str) -> Any:
        address = f"nats://127.0.0.1:{self.ports[node]}"
        await asyncio.sleep(1)
        return await nats.connect(address, allow_reconnect=False, error_cb=ignore)


async def ignore(_: Exception) -> None:
    """Keeps the library from logging each connection that a kill closes."""


async def retry(request: Callable[[], Awaitable[Any]]) -> Any:
    """Repeats a request until the cluster has elected a leader."""
    for _ in range(40):
        with contextlib.suppress(Error, asyncio.TimeoutError):
            return await request()
        await asyncio.sleep(0.5)
    return await request()


async def ack_is_lost(cluster: Cluster, streams: Any) -> bool:
    await retry(lambda: streams.add_consumer("orders", durable_name="workers", ack_policy="explicit", ack_wait=5))
    leader = (await streams.consumer_info("orders", "workers")).cluster.leader
    followers = [node for node in NODES if node != leader]
    consumer = await (await cluster.connect(leader)).jetstream().pull_subscribe_bind("workers", "orders")
    [message] = await consumer.fetch()
    await asyncio.sleep(1)

    cluster.kill(*followers)
    try:
        await message.ack_sync(timeout=2)
    except Error:
        print("correct: the leader doesn't confirm an ack without a quorum")
        return False
    print("the leader confirmed the ack while both followers were down")

    cluster.kill(leader)
    cluster.start(*followers)
    streams = (await cluster.connect(followers[0])).jetstream(timeout=1)
    await retry(lambda: streams.consumer_info("orders", "workers"))
    consumer = await streams.pull_subscribe_bind("workers", "orders")
    try:
        [message] = await retry(lambda: consumer.fetch(timeout=1))
    except asyncio.TimeoutError:
        print("the message was not redelivered")
        return False
    print(f"the new leader redelivered {message.data!r}")
    return True


async def replicas_differ(cluster: Cluster, streams: Any) -> bool:
    leader = (await streams.stream_info("orders")).cluster.leader
    followers = [node for node in NODES if node != leader]
    connection = await cluster.connect(leader)

    # The leader appends these messages to its log, but can't commit them.
    cluster.kill(*followers)
    for _ in range(5):
        await connection.publish("orders", b"uncommitted")
        await asyncio.sleep(0.05)

    # The followers elect a new leader while the old one is paused.
    cluster.processes[leader].send_signal(signal.SIGSTOP)
    cluster.start(*followers)
    streams = (await cluster.connect(followers[0])).jetstream(timeout=1)
    acks = [await retry(lambda: streams.publish("orders", b"acknowledged")) for _ in range(10)]
    cluster.processes[leader].send_signal(signal.SIGCONT)
    await asyncio.sleep(10)

    # A random replica responds to each direct read, so repeat the reads to reach all three.
    for ack in acks:
        read = functools.partial(streams.get_msg, "orders", ack.seq, direct=True)
        found = {(await retry(read)).data for _ in range(30)}
        if found != {b"acknowledged"}:
            print(f"a message was acknowledged at sequence {ack.seq}, but the replicas return {sorted(found)}")
            return True
    print("correct: every read returns the acknowledged message")
    return False


async def main(scenario: str, program: str = "nats-server") -> int:
    shows_bug = {"ack": ack_is_lost, "replicas": replicas_differ}[scenario]
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(program, directory)
        try:
            cluster.start(*NODES)
            streams = (await cluster.connect("n1")).jetstream(timeout=2)
            await retry(lambda: streams.add_stream(name="orders", num_replicas=3, allow_direct=True))
            await retry(lambda: streams.publish("orders", b"tea"))
            return 1 if await shows_bug(cluster, streams) else 0
        finally:
            cluster.kill(*cluster.processes)


try:
    sys.exit(asyncio.run(main(*sys.argv[1:])))
except Exception:  # noqa: BLE001 - an uncaught exception would exit with 1, which means a finding.
    traceback.print_exc()
    sys.exit(255)
