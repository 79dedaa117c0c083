"""What every step after the first needs: messages, timers, and a key-value store. There is nothing to write here.

A node has one thread, so a handler is never interrupted and needs no lock.
"""

import json
import os
import select
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

Message = dict[str, Any]


@dataclass
class Timer:
    interval: float
    action: Callable[[], None]
    due: float


class Node:
    """Calls the method `on_TYPE(sender, body)` for each message of the type TYPE."""

    def __init__(self) -> None:
        self.id = ""
        self.nodes: list[str] = []
        self.peers: list[str] = []  # all nodes but this one
        self.timers: list[Timer] = []

    def start(self) -> None:
        """Called once, when `id`, `nodes` and `peers` are known."""

    def send(self, receiver: str, type: str, **fields: Any) -> None:
        """Sends a message. Between nodes, it may be lost, or arrive after later ones."""
        message = {"src": self.id, "dest": receiver, "body": {"type": type, **fields}}
        sys.stdout.write(json.dumps(message) + "\n")
        sys.stdout.flush()

    def reply(self, client: str, request: Message, **fields: Any) -> None:
        """Answers a request. The type is that of the request with `_ok`, unless the fields have one."""
        fields.setdefault("type", request["type"] + "_ok")
        self.send(client, in_reply_to=request["msg_id"], **fields)

    def every(self, seconds: float, action: Callable[[], None]) -> None:
        self.timers.append(Timer(seconds, action, time.monotonic() + seconds))

    def note(self, text: str) -> None:
        """Writes a line that the page of the run shows between the messages."""
        sys.stderr.write(text + "\n")

    def on_init(self, sender: str, body: Message) -> None:
        self.id = body["node_id"]
        self.nodes = body["node_ids"]
        self.peers = [node for node in self.nodes if node != self.id]
        self.reply(sender, body)
        self.start()

    def receive(self, sender: str, body: Message) -> None:
        getattr(self, "on_" + body["type"])(sender, body)

    def run(self) -> None:
        unfinished = b""
        while True:
            now = time.monotonic()
            for timer in self.timers:
                if timer.due <= now:
                    timer.due = now + timer.interval
                    timer.action()
            timeout = min((timer.due - now for timer in self.timers), default=None)
            readable, _, _ = select.select([sys.stdin], [], [], timeout)
            if not readable:
                continue
            data = os.read(sys.stdin.fileno(), 1 << 16)
            if not data:
                return
            *lines, unfinished = (unfinished + data).split(b"\n")
            for line in lines:
                message = json.loads(line)
                self.receive(message["src"], message["body"])


class Store:
    """The values of keys. Stores that apply the same requests in the same order are equal."""

    def __init__(self) -> None:
        self.values: dict[int, int] = {}

    def apply(self, request: Message) -> Message:
        """Carries out a `read`, `write` or `cas` (compare and set), and returns the fields of the reply."""
        key = request["key"]
        if request["type"] == "write":
            self.values[key] = request["value"]
            return {}
        if key not in self.values:
            return {"type": "error", "code": 20, "text": "no such key"}
        if request["type"] == "read":
            return {"value": self.values[key]}
        if self.values[key] != request["from"]:
            return {"type": "error", "code": 22, "text": "the key has another value"}
        self.values[key] = request["to"]
        return {}
