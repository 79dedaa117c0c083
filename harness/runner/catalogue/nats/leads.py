"""Exits with 0 if this node believes that it leads the stream of the run."""

import json
import os
import socket
import sys

# urllib would take longer to import than all the rest takes to run.
with socket.create_connection((os.environ["HARNESS_HOST"], 8222), timeout=2) as connection:
    connection.sendall(b"GET /jsz?streams=true HTTP/1.0\r\n\r\n")
    body = connection.makefile().read().partition("\n\n")[2]

node = os.environ["HARNESS_NODE"]
accounts = json.loads(body).get("account_details", [])
streams = [stream for account in accounts for stream in account.get("stream_detail", [])]
if os.environ["HARNESS_WORKLOAD"] == "application":
    streams = [stream for stream in streams if stream["name"] == "harness"]
is_alone = os.environ["HARNESS_NODES"] == "1"
sys.exit(not (is_alone or any(stream.get("cluster", {}).get("leader") == node for stream in streams)))
