"""Dramatiq, with Sentinel settings."""

import logging
import signal

import dramatiq
import jobs
from dramatiq.brokers.redis import RedisBroker
from redis import Sentinel

broker = RedisBroker(client=Sentinel(jobs.SENTINELS).master_for("mymaster"))


@dramatiq.actor(broker=broker)
def perform(job):
    jobs.perform(job)


def produce():
    jobs.produce(perform.send)


def work():
    logging.basicConfig(level=logging.INFO)
    dramatiq.Worker(broker, worker_threads=1).start()
    signal.pause()
