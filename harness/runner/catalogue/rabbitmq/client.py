"""A client of one RabbitMQ node, for the workload queue. With the argument `setup`, it declares the queue."""

import json
import os
import sys
from typing import Any

import pika
from pika.exceptions import AMQPError, UnroutableError

Outcome = dict[str, Any]

QUEUE = "jobs"
CONFIRMS = os.environ["HARNESS_CONFIRMS"] == "on"


class Session:
    """One connection. When it closes, the broker takes back the message that it has not acknowledged."""

    def __init__(self) -> None:
        address = os.environ["HARNESS_HOST"], int(os.environ["HARNESS_PORT"])
        self.channel = pika.BlockingConnection(pika.ConnectionParameters(*address, heartbeat=0)).channel()
        if CONFIRMS:
            self.channel.confirm_delivery()
        self.tags: dict[Any, int] = {}

    def enqueue(self, message: Any) -> Outcome:
        persistent = pika.BasicProperties(delivery_mode=2)
        try:
            self.channel.basic_publish("", QUEUE, json.dumps(message), persistent, mandatory=CONFIRMS)
        except UnroutableError:
            return {"type": "fail", "error": "no such queue"}
        return {"type": "ok"}

    def dequeue(self, _: None) -> Outcome:
        delivery, _properties, body = self.channel.basic_get(QUEUE)
        if delivery is None:
            return {"type": "ok", "value": None}
        message = json.loads(body)
        self.tags[message] = delivery.delivery_tag
        return {"type": "ok", "value": message, "redelivered": delivery.redelivered}

    def ack(self, message: Any) -> Outcome:
        if message not in self.tags:
            return {"type": "fail", "error": "it was delivered on another connection"}
        self.channel.basic_ack(self.tags.pop(message))
        return {"type": "ok", "confirmed": False}  # AMQP 0-9-1 does not answer an ack


def serve() -> None:
    session = None
    for line in sys.stdin:
        op = json.loads(line)
        try:
            session = session or Session()
            outcome = getattr(session, op["f"])(op["value"])
        except (AMQPError, OSError) as error:
            # Nothing was sent without a session. Even a nack leaves open whether the message was stored.
            outcome = {"type": "info" if session else "fail", "error": type(error).__name__}
        print(json.dumps(outcome), flush=True)


if os.environ["HARNESS_WORKLOAD"] != "queue":
    sys.exit("this client supports only the workload queue")
if sys.argv[1:] == ["setup"]:
    members = int(os.environ["HARNESS_NODES"])
    # By default, RabbitMQ 4 drops a message after 20 deliveries, which would look like a loss.
    arguments = {"x-queue-type": "quorum", "x-quorum-initial-group-size": members, "x-delivery-limit": 1_000_000}
    Session().channel.queue_declare(QUEUE, durable=True, arguments=arguments)
else:
    serve()
