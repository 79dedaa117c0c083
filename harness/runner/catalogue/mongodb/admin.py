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
PADDING_BYTES = 2_000_000
COMPACT_ATTEMPTS = 5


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


def compact_collection(collection: Any) -> bool:
    """Returns true if the compaction did any work. MongoDB skips a file with less than 1 MB of free space."""
    database = collection.database
    # Older releases have no higher minimum to lower, and reject the option.
    target = {"freeSpaceTargetMB": 1} if database.client.server_info()["versionArray"] >= [7, 3] else {}
    freed: int = database.command("compact", collection.name, force=True, **target).get("bytesFreed", 0)
    print(f"{collection.full_name}: freed {freed} bytes")
    return freed >= PADDING_BYTES / 2


def compact_with_padding(client: Any) -> bool:
    """Creates a gap in the small collection of our own clients, and compacts it. Only the primary can do that."""
    data = client.harness.data
    for part in ("gap", "tail"):
        data.insert_many({"padding": part, "bytes": os.urandom(PADDING_BYTES // 100)} for _ in range(100))
        client.admin.command("fsync")

    # By default, deleted documents stay in the file for five minutes.
    window = client.admin.command("setParameter", 1, minSnapshotHistoryWindowInSeconds=0)["was"]
    try:
        data.delete_many({"padding": "gap"})
        for _ in range(COMPACT_ATTEMPTS):
            time.sleep(0.3)
            client.admin.command("fsync")
            if compact_collection(data):
                return True
        return False
    finally:
        client.admin.command("setParameter", 1, minSnapshotHistoryWindowInSeconds=window)
        data.delete_many({"padding": {"$exists": True}})


def compact() -> None:
    """Compacts an application's collections, or else that of our own clients. Fails if there was no work to do."""
    address = os.environ["HARNESS_ADDRESS"]
    client: Any
    with pymongo.MongoClient(address, directConnection=True, serverSelectionTimeoutMS=2000) as client:
        names = set(client.list_database_names()) - {"admin", "config", "local", "harness"}
        # An application would see padding in its collections, so they get none.
        results = [
            compact_collection(client[name][collection])
            for name in sorted(names)
            for collection in client[name].list_collection_names(filter={"type": "collection"})
        ]
        if not any(results or [compact_with_padding(client)]):
            sys.exit("no collection had enough free space for a compaction")


try:
    {"initiate": initiate, "agree": agree, "checkpoint": checkpoint, "compact": compact}[sys.argv[1]]()
except PyMongoError as error:
    sys.exit(str(error))
