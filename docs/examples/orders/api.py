"""The HTTP API, which stores orders and leaves their payment to the worker. Usage: api.py HOST:PORT"""
# mypy: allow-untyped-decorators

import logging
import sys
import threading
from uuid import UUID

import jobs
import mistakes
import outbox
import psycopg
import waitress
from database import pool
from flask import Flask, request

log = logging.getLogger("api")
app = Flask("orders")


# The client chooses the order's ID, so it can safely repeat a request that timed out.
@app.put("/orders/<uuid:order_id>")
def place_order(order_id: UUID) -> tuple[dict[str, str], int]:
    cents = request.json.get("cents")
    if not isinstance(cents, int) or cents <= 0:
        return {"error": "cents must be a positive integer"}, 400

    with pool.connection() as db, db.transaction():
        db.execute(
            "INSERT INTO orders (order_id, cents) VALUES (%s, %s) ON CONFLICT DO NOTHING", [order_id, cents]
        )
        if not mistakes.NO_OUTBOX:
            # The order and its job commit together, so a crash can't leave one without the other.
            db.execute("INSERT INTO outbox (order_id) VALUES (%s) ON CONFLICT DO NOTHING", [order_id])
    log.info("order %s: stored", order_id)

    if mistakes.NO_OUTBOX:
        jobs.publish(str(order_id))
    return {"status": "accepted"}, 201


@app.errorhandler(psycopg.OperationalError)
def database_unavailable(error: Exception) -> tuple[dict[str, str], int]:
    log.warning("%s failed: %r", request.path, error)
    return {"error": "the order may not have been stored; repeat the request"}, 503


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    if not mistakes.NO_OUTBOX:
        threading.Thread(target=outbox.relay, daemon=True).start()
    waitress.serve(app, listen=sys.argv[1], threads=8)
