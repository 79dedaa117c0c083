"""Exits with 0 if one node is the primary and all others stream from it; with sync=on, one of them synchronously."""

import json
import os
import sys
import urllib.request
from typing import Any


def status_of(host: str) -> dict[str, Any]:
    try:
        # Without this, urllib would use the proxy of the environment.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{host}:8008/patroni", timeout=2) as response:
            status: dict[str, Any] = json.load(response)
            return status
    except OSError as error:
        sys.exit(f"{host}: {error}")


hosts = [address.split(":")[0] for address in os.environ["HARNESS_DB_ADDRESSES"].split(",")]
# Patroni 3 calls the primary "master".
primaries = [status for status in map(status_of, hosts) if status["role"] in ("primary", "master")]
if len(primaries) != 1:
    sys.exit(f"there are {len(primaries)} primaries")

replicas = [replica for replica in primaries[0].get("replication", []) if replica["state"] == "streaming"]
if len(replicas) < len(hosts) - 1:
    sys.exit(f"{len(replicas)} of {len(hosts) - 1} replicas stream from the primary")
if os.environ["HARNESS_SYNC"] == "on" and replicas and all(replica["sync_state"] != "sync" for replica in replicas):
    sys.exit("no replica is synchronous")
