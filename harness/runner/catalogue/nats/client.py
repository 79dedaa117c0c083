"""A client of one NATS node, for the workloads queue, topic and register.

With the argument `setup`, it creates the stream. `backup` and `step-down` are maintenance commands.
"""

import asyncio
import json
import os
import sys
from typing import Any

import nats
from distributed_harness import Answer, Failed, serve_client
from nats.errors import Error, NoRespondersError
from nats.js.errors import NoStreamResponseError, NotFoundError

WORKLOAD = os.environ["HARNESS_WORKLOAD"]
IS_DIRECT = os.environ["HARNESS_READS"] == "direct"
# Shorter than the timeout of an op, so that this program is not killed.
TIMEOUT = 1.5
# Shorter than --redelivery, in seconds.
ACK_WAIT = 2
MAX_POLLED = 50
NO_MESSAGE = 10037
STREAM = {"register": "KV_registers", "application": "harness"}.get(WORKLOAD, "messages")


async def connect() -> Any:
    """Without reconnects, the library neither moves to another node nor sends a request later."""
    address = f"nats://{os.environ['HARNESS_ADDRESS']}"
    return await nats.connect(address, allow_reconnect=False, max_reconnect_attempts=1, reconnect_time_wait=0)


class Client:
    def __init__(self) -> None:
        self.connection: Any = None
        self.deliveries: dict[Any, Any] = {}
        # The positions in logs outlive a connection.
        self.positions: dict[str, int] = {}

    async def connected(self) -> Any:
        """The open connection, or a new one. Each op calls this only once, before it sends anything."""
        if self.connection is None or self.connection.is_closed:
            self.deliveries.clear()
            try:
                self.connection = await connect()
            except (Error, OSError, asyncio.TimeoutError) as error:
                raise Failed(type(error).__name__) from error
        return self.connection

    async def streams(self) -> Any:
        return (await self.connected()).jetstream(timeout=TIMEOUT)

    async def enqueue(self, message: Any) -> Answer:
        return await self.send("jobs", message)

    async def dequeue(self) -> Answer:
        connection = await self.connected()
        # `fetch` would keep a message that comes late, and return it out of order.
        pull = b'{"batch": 1, "no_wait": true}'
        subject = "$JS.API.CONSUMER.MSG.NEXT.messages.workers"
        reply = await connection.request(subject, pull, timeout=TIMEOUT, old_style=True)
        if not reply.data:
            status = reply.headers["Status"]
            if status != "404":
                raise RuntimeError(f"status {status}")
            return Answer(None)
        message = json.loads(reply.data)
        self.deliveries[message] = reply
        about = reply.metadata
        return Answer(message, offset=about.sequence.stream, redelivered=about.num_delivered > 1)

    async def ack(self, message: Any) -> Answer:
        await self.connected()
        if message not in self.deliveries:
            raise Failed("it was delivered on another connection")
        await self.deliveries.pop(message).ack_sync(timeout=TIMEOUT)
        return Answer(confirmed=True)

    async def send(self, key: str, message: Any) -> Answer:
        streams = await self.streams()
        stored = await streams.publish(f"messages.{key}", json.dumps(message).encode())
        return Answer(offset=stored.seq)

    def assign(self, key: str, position: Any) -> None:
        self.positions[key] = position["from"] or 1

    async def poll(self, key: str) -> list[tuple[int, Any]]:
        streams = await self.streams()
        records: list[tuple[int, Any]] = []
        position = self.positions.get(key, 1)
        while len(records) < MAX_POLLED:
            found = await get(streams, "messages", subject=f"messages.{key}", seq=position, next=True, direct=True)
            if found is None:
                break
            records.append((found.seq, json.loads(found.data)))
            position = found.seq + 1
        self.positions[key] = position
        return records

    async def write(self, key: str, value: Any) -> None:
        streams = await self.streams()
        await streams.publish(f"$KV.registers.{key}", json.dumps(value).encode())

    async def read(self, key: str) -> Any:
        found = await get(await self.streams(), "KV_registers", subject=f"$KV.registers.{key}", direct=IS_DIRECT)
        return found and json.loads(found.data)


async def get(streams: Any, stream: str, **query: Any) -> Any:
    try:
        return await streams.get_msg(stream, **query)
    except NotFoundError as error:
        # A missing stream is no answer.
        if error.err_code in (None, NO_MESSAGE):
            return None
        raise


def has_failed(f: str, error: Exception) -> bool:
    """Whether the op has certainly changed nothing."""
    return f == "read" or isinstance(error, (NoRespondersError, NoStreamResponseError))


async def set_up() -> None:
    streams = (await connect()).jetstream(timeout=3)
    replicas = min(int(os.environ["HARNESS_NODES"]), 5)
    if WORKLOAD == "register":
        await streams.create_key_value(bucket="registers", replicas=replicas, direct=IS_DIRECT)
        return
    # An application has its own streams, but the check for the leader needs one from the start.
    await streams.add_stream(name=STREAM, subjects=[f"{STREAM}.*"], num_replicas=replicas, allow_direct=True)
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


async def call_api(connection: Any, action: str, request: bytes = b"") -> None:
    reply = await connection.request(f"$JS.API.STREAM.{action}.{STREAM}", request, timeout=5)
    if error := json.loads(reply.data).get("error"):
        sys.exit(error["description"])


async def back_up() -> None:
    """Downloads a snapshot of the stream, and discards it. An empty chunk marks its end."""
    connection = await connect()
    chunks = await connection.subscribe(connection.new_inbox())
    await call_api(connection, "SNAPSHOT", json.dumps({"deliver_subject": chunks.subject}).encode())
    while (chunk := await chunks.next_msg(timeout=5)).data:
        if chunk.reply:
            await chunk.respond(b"")


async def step_down() -> None:
    await call_api(await connect(), "LEADER.STEPDOWN")


if WORKLOAD not in ("queue", "topic", "register", "application"):
    sys.exit("this client supports the workloads queue, topic and register")
if sys.argv[1:] == ["setup"]:
    asyncio.run(set_up_when_ready())
elif sys.argv[1:] == ["backup"]:
    asyncio.run(back_up())
elif sys.argv[1:] == ["step-down"]:
    asyncio.run(step_down())
else:
    serve_client(Client(), has_failed=has_failed)
