"""A client of one Redis node, for the workloads queue and topic.

With the argument `setup`, it creates the consumer group.
With `agree`, it exits with 0 if exactly one node is a primary.
"""

import json
import os
import sys
from typing import Any

import redis
from distributed_harness import Answer, Failed, serve_client
from redis.backoff import NoBackoff
from redis.retry import Retry

QUEUE, GROUP, CONSUMER = "jobs", "workers", "worker"
# Shorter than --redelivery.
RECLAIM_AFTER_MS = 2000
MAX_POLLED = 500


def connect(address: str) -> Any:
    host, port = address.rsplit(":", 1)
    never = Retry(NoBackoff(), 0)
    return redis.Redis(host, int(port), socket_timeout=1.5, retry=never, decode_responses=True, protocol=2)


class Client:
    def __init__(self) -> None:
        self.server = connect(os.environ["HARNESS_ADDRESS"])
        self.ids: dict[Any, str] = {}
        self.positions: dict[str, str] = {}

    def enqueue(self, message: Any) -> Answer:
        return self.send(QUEUE, message)

    def dequeue(self) -> Answer:
        # Redis delivers a message again only when a consumer claims it.
        claimed = self.server.xautoclaim(QUEUE, GROUP, CONSUMER, RECLAIM_AFTER_MS, count=1)[1]
        new = [] if claimed else self.server.xreadgroup(GROUP, CONSUMER, {QUEUE: ">"}, count=1)
        if not claimed and not new:
            return Answer(None)
        entry, fields = (claimed or new[0][1])[0]
        message = json.loads(fields["message"])
        self.ids[message] = entry
        return Answer(message, offset=entry, redelivered=bool(claimed))

    def ack(self, message: Any) -> Answer:
        if message not in self.ids:
            raise Failed("it was delivered on another connection")
        return Answer(confirmed=self.server.xack(QUEUE, GROUP, self.ids.pop(message)) == 1)

    def send(self, key: str, message: Any) -> Answer:
        return Answer(offset=self.server.xadd(key, {"message": json.dumps(message)}))

    def assign(self, key: str, position: Any) -> None:
        self.positions[key] = "-".join(map(str, position["from"])) if position["from"] else "-"

    def poll(self, key: str) -> list[tuple[str, Any]]:
        entries = self.server.xrange(key, self.positions.get(key, "-"), count=MAX_POLLED)
        if entries:
            self.positions[key] = "(" + entries[-1][0]
        return [(entry, json.loads(fields["message"])) for entry, fields in entries]


def has_failed(_: str, error: Exception) -> bool:
    """Whether the node has refused the op, or the connection for it."""
    is_unconnected = isinstance(error, redis.ConnectionError) and "refused" in str(error)
    return is_unconnected or isinstance(error, (redis.ReadOnlyError, redis.BusyLoadingError))


# An application that imports this system creates its own streams, but needs the command `agree`.
if os.environ["HARNESS_WORKLOAD"] not in ("queue", "topic", "application"):
    sys.exit("this client supports the workloads queue and topic")
if sys.argv[1:] == ["setup"]:
    if os.environ["HARNESS_WORKLOAD"] != "application":
        Client().server.xgroup_create(QUEUE, GROUP, mkstream=True)
elif sys.argv[1:] == ["agree"]:
    roles = [connect(address).role()[0] for address in os.environ["HARNESS_ADDRESSES"].split(",")]
    sys.exit(roles.count("master") != 1)
else:
    serve_client(Client(), has_failed=has_failed)
