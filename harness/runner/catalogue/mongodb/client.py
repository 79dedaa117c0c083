"""A client of one MongoDB node, for the workloads register, cas-register, set, counter and list-append."""

import json
import os
import sys
from typing import Any

import pymongo
from pymongo import errors
from pymongo.read_concern import ReadConcern

Outcome = dict[str, Any]

WORKLOAD = os.environ["HARNESS_WORKLOAD"]
W = os.environ["HARNESS_W"]
# What a read returns for a key that was never written.
EMPTY = {"set": [], "counter": 0}.get(WORKLOAD)
# The node has refused the op because it is no primary. Other errors may come after a write has happened.
NOT_WRITABLE_PRIMARY = 10107

# The timeouts are shorter than that of an op, so that this program is not killed and started again.
client: Any = pymongo.MongoClient(
    os.environ["HARNESS_ADDRESS"],
    directConnection=True,
    w=int(W) if W.isdigit() else W,
    retryWrites=False,
    retryReads=False,
    serverSelectionTimeoutMS=500,
    socketTimeoutMS=2000,
)
data = client.harness.get_collection("data", read_concern=ReadConcern(os.environ["HARNESS_READ"]))


def transaction(steps: list[list[Any]]) -> Outcome:
    with client.start_session() as session:
        session.start_transaction(read_concern=ReadConcern("snapshot"))
        try:
            for step in steps:
                kind, key, element = step
                if kind == "r":
                    step[2] = (data.find_one({"_id": key}, session=session) or {}).get("value")
                else:
                    data.update_one({"_id": key}, {"$push": {"value": element}}, upsert=True, session=session)
        except errors.PyMongoError as error:
            return {"type": "fail", "error": type(error).__name__}
        session.commit_transaction()
    return {"type": "ok", "value": steps}


def execute(f: str, key: str, value: Any) -> Outcome:
    if f == "txn":
        return transaction(value)
    if f == "read" and WORKLOAD != "bank":
        return {"type": "ok", "value": (data.find_one({"_id": key}) or {}).get("value", EMPTY)}
    if f == "cas":
        # A write that matches nothing is not confirmed by the other nodes, so it is no evidence of the value.
        if data.update_one({"_id": key, "value": value[0]}, {"$set": {"value": value[1]}}).matched_count:
            return {"type": "ok"}
        return {"type": "fail", "error": "found another value"}
    operator = {"write": "$set", "add": "$inc" if WORKLOAD == "counter" else "$push"}.get(f)
    if not operator:
        sys.exit(f"this client does not support the workload {WORKLOAD}")
    data.update_one({"_id": key}, {operator: {"value": value}}, upsert=True)
    return {"type": "ok"}


def is_definite(f: str, error: Any) -> bool:
    """Whether the op has certainly changed nothing."""
    if f == "txn":
        return False
    details = getattr(error, "details", None)
    is_refused = isinstance(details, dict) and details.get("errmsg") in ("not primary", "not master")
    is_refused = is_refused and error.details.get("code") == NOT_WRITABLE_PRIMARY
    return f == "read" or is_refused or isinstance(error, errors.ServerSelectionTimeoutError)


for line in sys.stdin:
    op = json.loads(line)
    try:
        outcome = execute(op["f"], op.get("key"), op["value"])
    except errors.PyMongoError as error:
        outcome = {"type": "fail" if is_definite(op["f"], error) else "info", "error": type(error).__name__}
    print(json.dumps(outcome), flush=True)
