"""The Celery worker, which charges each order. Usage: worker.py READY_FILE"""
# mypy: allow-untyped-decorators

import fcntl
import logging
import os
import sys
import time

import mistakes
import urllib3
from celery import signals
from database import pool
from jobs import celery

CHARGES_URL = f"{os.environ['PROVIDER_URL']}/charges"
PROVIDER_TIMEOUT_SECONDS = 1
RETRY_SECONDS = 0.2

log = logging.getLogger("worker")
http = urllib3.PoolManager(timeout=PROVIDER_TIMEOUT_SECONDS, retries=False)


@celery.task(name="collect_payment", ignore_result=True)
def collect_payment(order_id: str) -> None:
    with pool.connection() as db:
        cents, paid = db.execute("SELECT cents, paid FROM orders WHERE order_id = %s", [order_id]).fetchone()

    if mistakes.DONE_BEFORE_WORK:
        mark_done(order_id)
    # A job can be delivered more than once.
    if not paid:
        charge(order_id, cents)
    if not mistakes.DONE_BEFORE_WORK:
        mark_done(order_id)


def charge(order_id: str, cents: int) -> None:
    """Retries until the provider confirms the charge. The mock provider never declines a payment."""
    # A request that timed out may have gone through. The key lets the provider recognize a retry.
    headers = {} if mistakes.NO_IDEMPOTENCY_KEY else {"Idempotency-Key": order_id}
    while True:
        try:
            response = http.request(
                "POST", CHARGES_URL, json={"order_id": order_id, "cents": cents}, headers=headers
            )
            if response.status == 200:
                return
            log.warning("order %s: retrying the charge after status %d", order_id, response.status)
        except urllib3.exceptions.HTTPError as error:
            log.warning("order %s: retrying the charge after %s", order_id, type(error).__name__)
        time.sleep(RETRY_SECONDS)


def mark_done(order_id: str) -> None:
    # This is a single statement, so a worker that loses its connection leaves no rows locked.
    with pool.connection() as db:
        db.execute(
            "WITH done AS (DELETE FROM outbox WHERE order_id = %s) "
            "UPDATE orders SET paid = true WHERE order_id = %s",
            [order_id, order_id],
        )
    log.info("order %s: job marked as done", order_id)


@signals.setup_logging.connect
def configure_logging(**_: object) -> None:
    logging.basicConfig(format="%(levelname)s %(message)s")
    log.setLevel(logging.INFO)


@signals.worker_ready.connect
def report_ready(**_: object) -> None:
    # The readiness check tests this lock. Unlike the file, the lock disappears when the worker is killed.
    fcntl.flock(os.open(sys.argv[1], os.O_CREAT | os.O_WRONLY, 0o644), fcntl.LOCK_EX)


if __name__ == "__main__":
    celery.Worker(
        pool="solo", quiet=True, without_mingle=True, without_gossip=True, without_heartbeat=True
    ).start()
