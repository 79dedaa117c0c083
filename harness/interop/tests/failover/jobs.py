"""The addresses, the job and the producer loop that the Python applications share.

Producers and workers record job names in files, so that the counts don't depend on the cache.
"""

import itertools
import os
import time
import traceback
from pathlib import Path

URL = os.environ["CACHE_URL"]
SENTINELS = [("127.0.0.1", int(port)) for port in os.environ["SENTINEL_PORTS"].split()]
BACKLOG = int(os.environ["BACKLOG"])


def read(journal):
    return Path(journal).read_text().split()


def record(journal, job):
    with open(journal, "a") as file:
        file.write(f"{job}\n")


def perform(job):
    time.sleep(0.02)
    record("completed", job)
    return job


def produce(enqueue):
    """Keeps the queue full until the file `stop` exists. Returns the last acknowledged job."""
    for number in itertools.count():
        while len(read("acknowledged")) - len(read("completed")) >= BACKLOG:
            time.sleep(0.005)
        if Path("stop").exists():
            return read("acknowledged")[-1]
        job = f"job-{number:06}"
        try:
            enqueue(job)
        except Exception:  # noqa: BLE001 (each library has its own exceptions)
            traceback.print_exc()
            record("unknown", job)
            time.sleep(0.1)
        else:
            record("acknowledged", job)
