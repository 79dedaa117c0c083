"""Starts three unsharded nodes and other processes, and stops them when an `ExitStack` closes."""

import contextlib
import os
import signal
import socket
import subprocess
import time

import redis


def until(description, condition, timeout=60):
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {description}")
        time.sleep(0.05)


def spawn(stack, log, command, env=None):
    """Starts a process in the directory of its log. It gets its own process group, because workers fork."""
    with log.open("a") as file:
        process = subprocess.Popen(command, cwd=log.parent, env=env, stdout=file, stderr=file, start_new_session=True)

    @stack.callback
    def stop():
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    return process


def reserve_port(stack):
    """Keeps a port bound without listening, so that the kernel assigns it to no other socket."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


def connect(port, database=0):
    return redis.Redis("127.0.0.1", port, database, protocol=2, socket_timeout=10)


class Cluster:
    def __init__(self, stack, server, directory):
        self.sentinels = [reserve_port(stack) for _ in range(3)]
        members = ",".join(f"n{number}=http://127.0.0.1:{reserve_port(stack)}" for number in (1, 2, 3))
        self.nodes = {}
        for number, sentinel in enumerate(self.sentinels, 1):
            port = reserve_port(stack)
            flags = f"--unsharded --name n{number} --data-dir n{number} --initial-cluster {members}"
            flags += f" --port {port} --sentinel 127.0.0.1:{sentinel}"
            self.nodes[port] = spawn(stack, directory / f"n{number}.log", [server, *flags.split()])
        until("every node has a copy", self.is_ready)
        # A Sentinel port closes connections until the failure detector has noticed the new peers.
        until("every Sentinel reports the primary as up", self.is_primary_up)

    def is_ready(self):
        try:
            statuses = [connect(port).execute_command("CACHE", "STATUS") for port in self.nodes]
        except redis.RedisError:
            return False
        return all(b"smallest_set:3" in status and b"unplaced:0" in status for status in statuses)

    def is_primary_up(self):
        try:
            return not any(connect(port).sentinel_masters()["mymaster"]["is_sdown"] for port in self.sentinels)
        except redis.ConnectionError:
            return False

    def primary(self):
        """Returns the primary's client port."""
        return redis.Sentinel([("127.0.0.1", port) for port in self.sentinels]).discover_master("mymaster")[1]
