"""Kills the primary of an unsharded cache while a library processes jobs, and accounts for every job.

Usage: run.py CACHE_SERVER LIBRARY...

Some libraries lose a job when the response to a fetch is lost. To tell that from a lost write, the producer keeps
a backlog: a lost fetch affects the oldest job in the queue, whereas lost writes affect the newest jobs.
If a job is missing, a worker exits or the test fails, the logs, the journals and a dump of the keys are kept.
"""

import contextlib
import os
import re
import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from cluster import Cluster, connect, spawn, until

HERE = Path(__file__).resolve().parent
BACKLOG = 30
JOBS_PER_PHASE = 150
URL_DATABASE = 3

# The number of jobs that one broken connection can cost a worker, including prefetched jobs.
MAX_LOST = {"celery": 5, "rq": 1, "arq": 10, "dramatiq": 2, "sidekiq": 1, "django_redis": 0, "channels_redis": 1}
# These libraries fetch with a pop, so the response contains the only copy of the job.
POPS = {"celery", "sidekiq", "channels_redis"}
# A failover of Redis also ends these workers, with these errors. The test restarts them, as a supervisor would.
KNOWN_CRASHES = {
    "arq": r"redis\.exceptions\.(Connection|Watch)Error",
    "celery": "Unrecoverable error: AttributeError.*hostname",
}


class Application:
    """A library's producer and worker."""

    def __init__(self, stack, library, directory, env):
        self.stack = stack
        self.library = library
        self.directory = directory
        self.env = os.environ | env | {"PYTHONPATH": str(HERE), "BACKLOG": str(BACKLOG)}
        for journal in ("acknowledged", "unknown", "completed"):
            (directory / journal).touch()
        self.restarts = 0
        self.worker = self.start("work")
        self.producer = self.start("produce")

    def start(self, role):
        if self.library != "sidekiq":
            command = [sys.executable, "-Buc", f"import use_{self.library} as app; app.{role}()"]
        elif role == "work":
            command = ["sidekiq", "--concurrency", "1", "--require", HERE / "use_sidekiq.rb"]
        else:
            command = ["ruby", HERE / "use_sidekiq.rb"]
        return spawn(self.stack, self.directory / f"{role}.log", command, self.env)

    def read(self, journal):
        return (self.directory / journal).read_text().split()

    def missing(self):
        return sorted(set(self.read("acknowledged")) - set(self.read("completed")))

    def complete_more_jobs(self, known_crash=None):
        earlier = set(self.read("acknowledged"))

        def is_done():
            assert self.producer.poll() is None, "the producer exited"
            if self.worker.poll() is not None:
                log = (self.directory / "work.log").rename(self.directory / f"crash-{self.restarts}.log")
                assert known_crash and re.search(known_crash, log.read_text()), "the worker exited"
                self.restarts += 1
                self.worker = self.start("work")
            return len(set(self.read("completed")) - earlier) >= JOBS_PER_PHASE

        until(f"{JOBS_PER_PHASE} new jobs are complete", is_done)

    def finish(self):
        (self.directory / "stop").touch()
        assert self.producer.wait(90) == 0, "the producer failed"
        # The caller reports the jobs that are still missing after this.
        with contextlib.suppress(TimeoutError):
            until("all jobs are complete", lambda: not self.missing(), timeout=15)


def dump(port):
    """Maps each key to a line with its name and value."""
    readers = {
        b"string": ["GET"],
        b"hash": ["HGETALL"],
        b"set": ["SMEMBERS"],
        b"list": ["LRANGE", 0, -1],
        b"zset": ["ZRANGE", 0, -1],
        b"stream": ["XRANGE", "-", "+"],
    }
    lines = {}
    for database in (0, URL_DATABASE):
        client = connect(port, database)
        for key in client.scan_iter():
            # A key that has just expired has no type.
            if reader := readers.get(client.type(key)):
                lines[key.decode()] = f"{database} {key} {client.execute_command(reader[0], key, *reader[1:])}\n"
    return lines


def check(app, before_kill, keys):
    """Prints the counts, and fails unless a lost response explains every missing job."""
    completed = app.read("completed")
    missing = app.missing()
    print(
        f"{app.library}: {len(app.read('acknowledged'))} acknowledged, {len(app.read('unknown'))} unknown, "
        f"{len(set(completed))} completed, {len(completed) - len(set(completed))} duplicated, "
        f"{len(missing)} lost, {app.restarts} worker restarts"
    )
    # Writes are replicated in order. If a job from before the kill survived, so did the writes of all earlier jobs.
    newest_survivor = max(set(before_kill) & set(completed))
    may_be_popped = app.library in POPS
    unexplained = []
    for job in missing:
        if holders := [key for key, line in keys.items() if job in line]:
            print(f"  {job} is still stored in {', '.join(holders)}")
        elif may_be_popped and job < newest_survivor:
            # The worker has only one pop in flight.
            may_be_popped = False
            print(f"  {job} was popped: it is in no key, but the queue survived up to {newest_survivor}")
        else:
            unexplained.append(job)
    assert not unexplained, f"acknowledged jobs have disappeared: {unexplained}"
    assert len(missing) <= MAX_LOST[app.library], "more jobs are missing than the worker could have been fetching"


def run(server, library, directory):
    """Tests one library, and returns true if its evidence is worth keeping."""
    with contextlib.ExitStack() as stack:
        cluster = Cluster(stack, server, directory)
        primary = cluster.primary()
        survivor = next(port for port in cluster.nodes if port != primary)
        env = {
            "CACHE_URL": f"redis://127.0.0.1:{survivor}/{URL_DATABASE}",
            "SENTINEL_PORTS": " ".join(map(str, cluster.sentinels)),
        }
        app = Application(stack, library, directory, env)
        app.complete_more_jobs()

        assert cluster.primary() == primary, "the primary changed before the kill"
        cluster.nodes[primary].kill()
        before_kill = app.read("acknowledged")
        (directory / "queued-at-kill").write_text("\n".join(app.missing()))
        try:
            app.complete_more_jobs(KNOWN_CRASHES.get(library))
            app.finish()
        finally:
            keys = dump(survivor)
            (directory / "keys").write_text("".join(keys.values()))
        check(app, before_kill, keys)
        return bool(app.missing() or app.restarts)


def main(server, *libraries):
    failed = []
    for library in libraries:
        directory = Path(tempfile.mkdtemp(prefix=f"failover-{library}-"))
        try:
            if not run(Path(server).resolve(), library, directory):
                shutil.rmtree(directory)
        except (AssertionError, TimeoutError):
            traceback.print_exc()
            failed.append(library)
        finally:
            if directory.exists():
                print(f"  evidence for {library}: {directory}")
    return f"failed: {', '.join(failed)}" if failed else 0


if __name__ == "__main__":
    if len(sys.argv) < 3 or not set(sys.argv[2:]) <= set(MAX_LOST):
        sys.exit(f"usage: run.py CACHE_SERVER {{{','.join(MAX_LOST)}}}...")
    sys.exit(main(*sys.argv[1:]))
