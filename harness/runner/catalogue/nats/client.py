"""A client of one NATS node, for the workloads queue, topic and register.

With the argument `setup`, it creates the stream.
"""

import asyncio
import json
import os
import sys
from typing import Any

import nats
from nats.errors import Error, NoRespondersError
from nats.js.errors import NoStreamResponseError, NotFoundError

Outcome = dict[str, Any]

WORKLOAD = os.environ["HARNESS_WORKLOAD"]
IS_DIRECT = os.environ["HARNESS_READS"] == "direct"
# Shorter than the timeout of an op, so that this program is not killed.
TIMEOUT = 1.5
# Shorter than --redelivery, in seconds.
ACK_WAIT = 2
MAX_POLLED = 50
NO_MESSAGE = 10037


async def connect() -> Any:
    """Without reconnects, the library neither moves to another node nor sends a request later."""
    address = f"nats://{os.environ['HARNESS_ADDRESS']}"
    return await nats.connect(address, allow_reconnect=False, max_reconnect_attempts=1, reconnect_time_wait=0)


class Session:
    def __init__(self, connection: Any, positions: dict[str, int]) -> None:
        self.connection = connection
        self.streams = connection.jetstream(timeout=TIMEOUT)
        self.deliveries: dict[Any, Any] = {}
        self.positions = positions

    async def enqueue(self, _: None, message: Any) -> Outcome:
        return await self.send("jobs", message)

    async def dequeue(self, *_: None) -> Outcome:
        # `fetch` would keep a message that comes late, and return it out of order.
        pull = b'{"batch": 1, "no_wait": true}'
        subject = "$JS.API.CONSUMER.MSG.NEXT.messages.workers"
        reply = await self.connection.request(subject, pull, timeout=TIMEOUT, old_style=True)
        if not reply.data:
            status = reply.headers["Status"]
            return {"value": None} if status == "404" else {"type": "info", "error": f"status {status}"}
        message = json.loads(reply.data)
        self.deliveries[message] = reply
        about = reply.metadata
        return {"value": message, "offset": about.sequence.stream, "redelivered": about.num_delivered > 1}

    async def ack(self, _: None, message: Any) -> Outcome:
        if message not in self.deliveries:
            return {"type": "fail", "error": "it was delivered on another connection"}
        await self.deliveries.pop(message).ack_sync(timeout=TIMEOUT)
        return {"confirmed": True}

    async def send(self, key: str, message: Any) -> Outcome:
        return {"offset": (await self.streams.publish(f"messages.{key}", json.dumps(message).encode())).seq}

    async def assign(self, key: str, position: Any) -> Outcome:
        self.positions[key] = position["from"] or 1
        return {}

    async def poll(self, key: str, _: None) -> Outcome:
        records: list[tuple[int, Any]] = []
        position = self.positions.get(key, 1)
        while len(records) < MAX_POLLED:
            found = await self.get("messages", subject=f"messages.{key}", seq=position, next=True, direct=True)
            if found is None:
                break
            records.append((found.seq, json.loads(found.data)))
            position = found.seq + 1
        self.positions[key] = position
        return {"value": records}

    async def write(self, key: str, value: Any) -> Outcome:
        await self.streams.publish(f"$KV.registers.{key}", json.dumps(value).encode())
        return {}

    async def read(self, key: str, _: None) -> Outcome:
        found = await self.get("KV_registers", subject=f"$KV.registers.{key}", direct=IS_DIRECT)
        return {"value": found and json.loads(found.data)}

    async def get(self, stream: str, **query: Any) -> Any:
        try:
            return await self.streams.get_msg(stream, **query)
        except NotFoundError as error:
            # A missing stream is no answer.
            if error.err_code in (None, NO_MESSAGE):
                return None
            raise


async def serve() -> None:
    session = None
    # The positions in logs outlive a connection.
    positions: dict[str, int] = {}
    # The library must go on answering the server's pings while no op comes.
    while line := await asyncio.to_thread(sys.stdin.readline):
        op = json.loads(line)
        is_sent = False
        try:
            if session is None or session.connection.is_closed:
                session = Session(await connect(), positions)
            is_sent = True
            outcome = {"type": "ok", **await getattr(session, op["f"])(op.get("key"), op["value"])}
        except (Error, OSError, asyncio.TimeoutError) as error:
            is_refused = not is_sent or isinstance(error, (NoRespondersError, NoStreamResponseError))
            outcome = {"type": "fail" if is_refused or op["f"] == "read" else "info", "error": type(error).__name__}
        print(json.dumps(outcome), flush=True)


async def set_up() -> None:
    streams = (await connect()).jetstream(timeout=3)
    replicas = min(int(os.environ["HARNESS_NODES"]), 5)
    if WORKLOAD == "register":
        await streams.create_key_value(bucket="registers", replicas=replicas, direct=IS_DIRECT)
        return
    await streams.add_stream(name="messages", subjects=["messages.*"], num_replicas=replicas, allow_direct=True)
    if WORKLOAD == "queue":
        await streams.add_consumer("messages", durable_name="workers", ack_policy="explicit", ack_wait=ACK_WAIT)


async def set_up_when_ready() -> None:
    """The nodes accept connections before they have elected a leader. The harness ends this if it takes too long."""
    while True:
        try:
            return await set_up()
        except (Error, OSError, asyncio.TimeoutError) as error:
            print(repr(error), file=sys.stderr)
            await asyncio.sleep(0.5)


if WORKLOAD not in ("queue", "topic", "register"):
    sys.exit("this client supports the workloads queue, topic and register")
asyncio.run(set_up_when_ready() if sys.argv[1:] == ["setup"] else serve())
