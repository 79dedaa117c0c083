"""channels_redis, with a plain URL. A job is a message to a group."""

import asyncio
import time
import traceback

import jobs
from channels_redis.core import RedisChannelLayer
from redis import RedisError

layer = RedisChannelLayer(hosts=[jobs.URL])
run = asyncio.new_event_loop().run_until_complete


def produce():
    run(layer.group_add("workers", "worker"))
    jobs.produce(lambda job: run(layer.group_send("workers", {"type": "job", "job": job})))


def work():
    while True:
        try:
            jobs.perform(run(layer.receive("worker"))["job"])
        except RedisError:
            # In Channels, the error would close one WebSocket, and the browser would reconnect.
            traceback.print_exc()
            time.sleep(0.1)
