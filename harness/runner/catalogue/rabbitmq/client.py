"""A client of one RabbitMQ node, for the workload queue. With the argument `setup`, it declares the queue."""

import json
import os
import sys
from functools import cached_property
from typing import Any

import pika
from distributed_harness import Answer, Failed, serve_client
from pika.exceptions import AMQPError, UnroutableError

# The check for the leader needs this queue even if an application uses the broker, so the name must not clash.
QUEUE = "harness-jobs"
CONFIRMS = os.environ["HARNESS_CONFIRMS"] == "on"


class Client:
    """One connection. When it closes, the broker takes back the messages that it has not acknowledged."""

    def __init__(self) -> None:
        self.tags: dict[Any, int] = {}

    @cached_property
    def channel(self) -> Any:
        """Connects at the first use. After an `info`, the harness starts a new client."""
        address = os.environ["HARNESS_HOST"], int(os.environ["HARNESS_PORT"])
        try:
            channel = pika.BlockingConnection(pika.ConnectionParameters(*address, heartbeat=0)).channel()
            if CONFIRMS:
                channel.confirm_delivery()
        except (AMQPError, OSError) as error:
            raise Failed(type(error).__name__) from error
        return channel

    def enqueue(self, message: Any) -> None:
        persistent = pika.BasicProperties(delivery_mode=2)
        try:
            self.channel.basic_publish("", QUEUE, json.dumps(message), persistent, mandatory=CONFIRMS)
        # Any other error, even a nack, leaves open whether the message was stored.
        except UnroutableError as error:
            raise Failed("no such queue") from error

    def dequeue(self) -> Answer:
        delivery, _properties, body = self.channel.basic_get(QUEUE)
        if delivery is None:
            return Answer(None)
        message = json.loads(body)
        self.tags[message] = delivery.delivery_tag
        return Answer(message, redelivered=delivery.redelivered)

    def ack(self, message: Any) -> Answer:
        if message not in self.tags:
            raise Failed("it was delivered on another connection")
        self.channel.basic_ack(self.tags.pop(message))
        return Answer(confirmed=False)  # AMQP 0-9-1 does not answer an ack


if os.environ["HARNESS_WORKLOAD"] not in ("queue", "application"):
    sys.exit("this client supports only the workload queue")
if sys.argv[1:] == ["setup"]:
    members = int(os.environ["HARNESS_NODES"])
    # By default, RabbitMQ 4 drops a message after 20 deliveries, which would look like a loss.
    arguments = {"x-queue-type": "quorum", "x-quorum-initial-group-size": members, "x-delivery-limit": 1_000_000}
    Client().channel.queue_declare(QUEUE, durable=True, arguments=arguments)
else:
    serve_client(Client())
