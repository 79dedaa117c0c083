"""`initiate` forms the replica set. `agree` exits with 0 if all members have applied the same writes.

`checkpoint` and `compact` maintain one member.
"""

import os
import sys
import time
from typing import Any

import pymongo
from pymongo.errors import PyMongoError

MEMBERS = os.environ["HARNESS_ADDRESSES"].split(",")


def command(address: str, name: str, argument: Any = 1) -> Any:
    with pymongo.MongoClient(address, directConnection=True, serverSelectionTimeoutMS=2000) as client:
        return client.admin.command(name, argument)


def initiate() -> None:
    members = [{"_id": number, "host": address} for number, address in enumerate(MEMBERS)]
    # The default election timeout is 10 s, which only makes a run longer.
    settings = {"electionTimeoutMillis": 4000, "heartbeatIntervalMillis": 500}
    command(MEMBERS[0], "replSetInitiate", {"_id": "harness", "members": members, "settings": settings})

    # Transactions need a collection that all nodes have.
    while not (primary := command(MEMBERS[0], "isMaster").get("primary")):
        time.sleep(0.2)
    with pymongo.MongoClient(primary, replicaSet="harness", w=len(MEMBERS)) as client:
        client.harness.data.insert_one({"_id": "created"})


def agree() -> None:
    members = command(MEMBERS[0], "replSetGetStatus")["members"]
    states = sorted(member["stateStr"] for member in members)
    if states != ["PRIMARY"] + ["SECONDARY"] * (len(members) - 1):
        sys.exit(f"the members are {', '.join(states)}")
    if len({member["optime"]["ts"] for member in members}) > 1:
        sys.exit("a secondary is behind")


def checkpoint() -> None:
    command(os.environ["HARNESS_ADDRESS"], "fsync")


def compact() -> None:
    address = os.environ["HARNESS_ADDRESS"]
    with pymongo.MongoClient(address, directConnection=True, serverSelectionTimeoutMS=2000) as client:
        client.harness.command("compact", "data", force=True)


try:
    {"initiate": initiate, "agree": agree, "checkpoint": checkpoint, "compact": compact}[sys.argv[1]]()
except PyMongoError as error:
    sys.exit(str(error))
