"""Publishes the jobs in the outbox table, and republishes each job until a worker has deleted its row.

Publishing once isn't enough, even with `acks_late`. Redis removes a job from the queue when it hands the job
to a worker, so the job is gone if that response is lost.
"""

import logging
import time

import jobs
from database import pool

POLL_SECONDS = 0.2
BATCH_SIZE = 50
# SKIP LOCKED lets every replica of the API run a relay.
CLAIM_DUE_JOBS = """
    UPDATE outbox SET publish_at = now() + interval '3 seconds'
    WHERE order_id IN (
        SELECT order_id FROM outbox WHERE publish_at <= now()
        ORDER BY publish_at LIMIT %s FOR UPDATE SKIP LOCKED
    )
    RETURNING order_id::text
"""

log = logging.getLogger("outbox")


def publish_due_jobs() -> None:
    # While the workers are stuck, republishing would only fill the queue with duplicates.
    if jobs.backlog() >= BATCH_SIZE:
        return
    with pool.connection() as db:
        due = db.execute(CLAIM_DUE_JOBS, [BATCH_SIZE]).fetchall()
    for (order_id,) in due:
        jobs.publish(order_id)


def relay() -> None:
    while True:
        try:
            publish_due_jobs()
        except Exception as error:  # noqa: BLE001 - no error may stop the relay
            log.warning("publishing failed, and will be retried: %r", error)
        time.sleep(POLL_SECONDS)
