"""The job queue: Celery on Redis."""

import logging
import os
import socket

from celery import Celery
from redis import Redis

BROKER_URL = os.environ["BROKER_URL"]
QUEUE = "payments"

log = logging.getLogger("jobs")
celery = Celery("orders", broker=BROKER_URL)
celery.conf.update(
    task_default_queue=QUEUE,
    task_acks_late=True,
    worker_enable_remote_control=False,
    broker_connection_max_retries=None,
    broker_transport_options={
        "socket_connect_timeout": 3,
        "socket_timeout": 3,
        # A worker waits for jobs without a timeout, so only TCP can tell it that its connection is dead.
        "socket_keepalive": True,
        "socket_keepalive_options": {
            socket.TCP_KEEPIDLE: 1,
            socket.TCP_KEEPINTVL: 1,
            socket.TCP_USER_TIMEOUT: 3000,
        },
    },
)
redis = Redis.from_url(BROKER_URL, socket_connect_timeout=3, socket_timeout=3)


def publish(order_id: str) -> None:
    celery.send_task("collect_payment", args=[order_id], ignore_result=True)
    log.info("order %s: job published", order_id)


def backlog() -> int:
    """Returns the number of jobs that are waiting for a worker."""
    return int(redis.llen(QUEUE))
