"""An HTTP server with a synced log, and one quirk. Usage: server.py HOST PORT DATA QUIRK"""

import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

host, port, data, quirk = sys.argv[1:]
log_path = Path(data, "log")
is_restart = log_path.exists()
started = time.monotonic()

if quirk == "unsynced-id":
    if not is_restart:
        Path(data, "id").write_text("node 1")
    if Path(data, "id").read_text() != "node 1":
        sys.exit("the ID file is corrupt")
# A disk fault counts only if the node reads its data after the restart.
if is_restart and quirk != "late-check":
    log_path.read_bytes()
log = os.open(log_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)


class Handler(BaseHTTPRequestHandler):
    is_read_only = False

    def execute(self):
        if is_restart and quirk == "slow-recovery" and time.monotonic() < started + 22:
            return 503
        if is_restart and quirk == "broken-export" and self.path == "/export":
            return 500
        if is_restart and quirk == "stale-lock" and self.path == "/add":
            return 409
        if Handler.is_read_only:
            return 507
        try:
            os.write(log, b"x" * 4096)
            os.fsync(log)
        except OSError:
            Handler.is_read_only = True
            return 507
        return 200

    def do_POST(self):
        self.send_response(self.execute())
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


server = HTTPServer((host, int(port)), Handler)
if is_restart and quirk == "late-check":
    time.sleep(1)
    if log_path.read_bytes().strip(b"x"):
        sys.exit("the log is corrupt")
server.serve_forever()
