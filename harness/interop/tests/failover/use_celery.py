"""Celery, with Sentinel settings for the broker and the result backend."""

import jobs
from celery import Celery

url = ";".join(f"sentinel://{host}:{port}" for host, port in jobs.SENTINELS)
app = Celery(broker=url, backend=url)
app.conf.broker_transport_options = {"master_name": "mymaster"}
app.conf.result_backend_transport_options = {"master_name": "mymaster"}
perform = app.task(jobs.perform)


def produce():
    last = jobs.produce(lambda job: perform.apply_async([job], task_id=job))
    assert app.AsyncResult(last).get(timeout=60) == last


def work():
    app.worker_main(["worker", "--concurrency=1", "--loglevel=info"])
