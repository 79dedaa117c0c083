"""RQ, with a plain URL. It stores results in streams."""

import jobs
from redis import Redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, Worker

connection = Redis.from_url(jobs.URL, retry=Retry(ConstantBackoff(0.5), 20))
queue = Queue(connection=connection)


def produce():
    last = jobs.produce(lambda job: queue.enqueue(jobs.perform, job, job_id=job))
    assert queue.fetch_job(last).latest_result(timeout=60).return_value == last


def work():
    Worker([queue], connection=connection).work()
