"""django-redis, with a plain URL. A job is a cache entry, and is complete when the worker has read it."""

import time
import traceback

import jobs
from django.conf import settings
from django.core.cache import cache
from redis import RedisError

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": jobs.URL}})


def produce():
    jobs.produce(lambda job: cache.set_many({job: job, "latest": job}))


def work():
    while True:
        pending = sorted(set(jobs.read("acknowledged")) - set(jobs.read("completed")))
        try:
            for job in pending:
                with cache.lock(f"lock:{job}", timeout=5):
                    if cache.get(job) == job:
                        jobs.perform(job)
        except RedisError:
            # In Django, the error would fail one request.
            traceback.print_exc()
        time.sleep(0.05)
