"""A client of one MongoDB node, for the workloads register, cas-register, set, counter and list-append."""

import os
import sys
from typing import Any

import pymongo
from distributed_harness import Failed, serve_client
from pymongo import errors
from pymongo.read_concern import ReadConcern

WORKLOAD = os.environ["HARNESS_WORKLOAD"]
W = os.environ["HARNESS_W"]
# What a read returns for a key that was never written.
EMPTY = {"set": [], "counter": 0}.get(WORKLOAD)
# The node has refused the op because it is no primary. Other errors may come after a write has happened.
NOT_WRITABLE_PRIMARY = 10107

if WORKLOAD not in ("register", "cas-register", "set", "counter", "list-append"):
    sys.exit(f"this client does not support the workload {WORKLOAD}")

# The timeouts are shorter than that of an op, so that this program is not killed and started again.
mongo: Any = pymongo.MongoClient(
    os.environ["HARNESS_ADDRESS"],
    directConnection=True,
    w=int(W) if W.isdigit() else W,
    retryWrites=False,
    retryReads=False,
    serverSelectionTimeoutMS=500,
    socketTimeoutMS=2000,
)
data = mongo.harness.get_collection("data", read_concern=ReadConcern(os.environ["HARNESS_READ"]))


class Client:
    def read(self, key: str) -> Any:
        return (data.find_one({"_id": key}) or {}).get("value", EMPTY)

    def write(self, key: str, value: Any) -> None:
        data.update_one({"_id": key}, {"$set": {"value": value}}, upsert=True)

    def add(self, key: str, value: Any) -> None:
        operator = "$inc" if WORKLOAD == "counter" else "$push"
        data.update_one({"_id": key}, {operator: {"value": value}}, upsert=True)

    def cas(self, key: str, values: list[Any]) -> None:
        expected, new = values
        # A write that matches nothing is not confirmed by the other nodes, so it is no evidence of the value.
        if not data.update_one({"_id": key, "value": expected}, {"$set": {"value": new}}).matched_count:
            raise Failed("found another value")

    def txn(self, steps: list[list[Any]]) -> list[list[Any]]:
        with mongo.start_session() as session:
            session.start_transaction(read_concern=ReadConcern("snapshot"))
            try:
                for step in steps:
                    kind, key, element = step
                    if kind == "r":
                        step[2] = (data.find_one({"_id": key}, session=session) or {}).get("value")
                    else:
                        data.update_one({"_id": key}, {"$push": {"value": element}}, upsert=True, session=session)
            except errors.PyMongoError as error:
                raise Failed(type(error).__name__) from error
            session.commit_transaction()
        return steps


def has_failed(f: str, error: Any) -> bool:
    """Whether the op has certainly changed nothing."""
    if f == "txn":
        return False
    details = getattr(error, "details", None)
    is_refused = isinstance(details, dict) and details.get("errmsg") in ("not primary", "not master")
    is_refused = is_refused and error.details.get("code") == NOT_WRITABLE_PRIMARY
    return f == "read" or is_refused or isinstance(error, errors.ServerSelectionTimeoutError)


serve_client(Client(), has_failed=has_failed)
