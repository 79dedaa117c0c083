"""A client of one Redis node, for the workloads queue and topic.

With the argument `setup`, it creates the consumer group.
With `agree`, it exits with 0 if exactly one node is a primary.
"""

import json
import os
import sys
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

Outcome = dict[str, Any]

QUEUE, GROUP, CONSUMER = "jobs", "workers", "worker"
# Shorter than --redelivery.
RECLAIM_AFTER_MS = 2000
MAX_POLLED = 500


def connect(address: str) -> Any:
    host, port = address.rsplit(":", 1)
    never = Retry(NoBackoff(), 0)
    return redis.Redis(host, int(port), socket_timeout=1.5, retry=never, decode_responses=True, protocol=2)


class Session:
    def __init__(self) -> None:
        self.server = connect(os.environ["HARNESS_ADDRESS"])
        self.ids: dict[Any, str] = {}
        self.positions: dict[str, str] = {}

    def enqueue(self, _: None, message: Any) -> Outcome:
        return self.send(QUEUE, message)

    def dequeue(self, *_: None) -> Outcome:
        # Redis delivers a message again only when a consumer claims it.
        claimed = self.server.xautoclaim(QUEUE, GROUP, CONSUMER, RECLAIM_AFTER_MS, count=1)[1]
        new = [] if claimed else self.server.xreadgroup(GROUP, CONSUMER, {QUEUE: ">"}, count=1)
        if not claimed and not new:
            return {"value": None}
        entry, fields = (claimed or new[0][1])[0]
        message = json.loads(fields["message"])
        self.ids[message] = entry
        return {"value": message, "offset": entry, "redelivered": bool(claimed)}

    def ack(self, _: None, message: Any) -> Outcome:
        if message not in self.ids:
            return {"type": "fail", "error": "it was delivered on another connection"}
        return {"confirmed": self.server.xack(QUEUE, GROUP, self.ids.pop(message)) == 1}

    def send(self, key: str, message: Any) -> Outcome:
        return {"offset": self.server.xadd(key, {"message": json.dumps(message)})}

    def assign(self, key: str, position: Any) -> Outcome:
        self.positions[key] = "-".join(map(str, position["from"])) if position["from"] else "-"
        return {}

    def poll(self, key: str, _: None) -> Outcome:
        entries = self.server.xrange(key, self.positions.get(key, "-"), count=MAX_POLLED)
        if entries:
            self.positions[key] = "(" + entries[-1][0]
        return {"value": [(entry, json.loads(fields["message"])) for entry, fields in entries]}


def serve() -> None:
    session = Session()
    for line in sys.stdin:
        op = json.loads(line)
        try:
            outcome = {"type": "ok", **getattr(session, op["f"])(op.get("key"), op["value"])}
        except redis.RedisError as error:
            is_refused = isinstance(error, (redis.ReadOnlyError, redis.BusyLoadingError)) or "refused" in str(error)
            outcome = {"type": "fail" if is_refused else "info", "error": type(error).__name__}
        print(json.dumps(outcome), flush=True)


if os.environ["HARNESS_WORKLOAD"] not in ("queue", "topic"):
    sys.exit("this client supports the workloads queue and topic")
if sys.argv[1:] == ["setup"]:
    Session().server.xgroup_create(QUEUE, GROUP, mkstream=True)
elif sys.argv[1:] == ["agree"]:
    roles = [connect(address).role()[0] for address in os.environ["HARNESS_ADDRESSES"].split(",")]
    sys.exit(roles.count("master") != 1)
else:
    serve()
