"""A mock payment provider, which charges once per idempotency key. Usage: provider.py HOST:PORT"""
# mypy: allow-untyped-decorators

import logging
import sys

import waitress
from database import pool
from flask import Flask, request

log = logging.getLogger("provider")
app = Flask("provider")


@app.post("/charges")
def create_charge() -> dict[str, str]:
    order_id = request.json["order_id"]
    with pool.connection() as db:
        # A missing key is stored as NULL, which never conflicts.
        inserted = db.execute(
            "INSERT INTO provider.charges VALUES (%s, %s, %s) ON CONFLICT (idempotency_key) DO NOTHING",
            [order_id, request.json["cents"], request.headers.get("Idempotency-Key")],
        ).rowcount
    log.info("order %s: %s", order_id, "charged" if inserted else "recognized a retry")
    return {"status": "charged"}


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    waitress.serve(app, listen=sys.argv[1])
