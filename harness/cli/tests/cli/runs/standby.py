"""A set on a primary, n1, with a standby that has no copy of it: `standby.py SECONDS`.

The standby takes over if it can't reach the primary for this many seconds, so every failover loses all data.
With `--client HOST PORT`, this is the client.
"""

import json
import os
import socket
import socketserver
import sys
import threading
import time
from pathlib import Path

if sys.argv[1] == "--client":
    with socket.create_connection((sys.argv[2], int(sys.argv[3]))).makefile("rw") as server:
        for request in sys.stdin:
            server.write(request)
            server.flush()
            print(server.readline().strip() or sys.exit(1), flush=True)
    sys.exit(0)

TAKEOVER = float(sys.argv[1])
IS_STANDBY = os.environ["HARNESS_INDEX"] == "2"
PRIMARY_MARKER = Path(os.environ["HARNESS_DATA"], "primary")
sets = {}
last_contact = time.monotonic()


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        global last_contact
        for line in self.rfile:
            op = json.loads(line)
            response = {"type": "ok"}
            if op["f"] == "ping":
                last_contact = time.monotonic()
            elif not PRIMARY_MARKER.exists():
                response = {"type": "fail", "error": "not the primary"}
            elif op["f"] == "add":
                sets.setdefault(op.get("key"), []).append(op["value"])
            else:
                response["value"] = sets.get(op.get("key"), [])
            self.wfile.write(json.dumps(response).encode() + b"\n")


def ping_primary():
    host, port = os.environ["HARNESS_N1"].split(":")
    try:
        with socket.create_connection((host, int(port)), timeout=0.5) as primary:
            primary.sendall(b'{"f": "ping"}\n')
            return bool(primary.recv(1))
    except OSError:
        return False


def swap_roles_after_silence():
    global last_contact
    while time.monotonic() - last_contact < TAKEOVER:
        time.sleep(0.2)
        if IS_STANDBY and ping_primary():
            last_contact = time.monotonic()
    if IS_STANDBY:
        PRIMARY_MARKER.touch()
    else:
        PRIMARY_MARKER.unlink()


if not IS_STANDBY:
    PRIMARY_MARKER.touch()
threading.Thread(target=swap_roles_after_silence, daemon=True).start()
address = (os.environ["HARNESS_HOST"], int(os.environ["HARNESS_PORT"]))
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(address, Handler).serve_forever()
