"""arq, with a plain URL."""

import asyncio

import jobs
from arq import Worker, create_pool
from arq.connections import RedisSettings
from arq.jobs import Job
from redis import exceptions
from redis.asyncio.retry import Retry
from redis.backoff import ConstantBackoff

settings = RedisSettings.from_dsn(jobs.URL)
settings.retry = Retry(ConstantBackoff(0.5), 20)
settings.retry_on_error = [exceptions.ConnectionError]


async def perform(_context, job):
    return await asyncio.to_thread(jobs.perform, job)


def produce():
    run = asyncio.new_event_loop().run_until_complete
    pool = run(create_pool(settings))

    def enqueue(job):
        # If the connection breaks during its transaction, arq returns None instead of raising an exception.
        assert run(pool.enqueue_job("perform", job, _job_id=job)) is not None

    last = jobs.produce(enqueue)
    assert run(Job(last, pool).result(timeout=60)) == last


def work():
    Worker([perform], redis_settings=settings).run()
