"""A service with five independent bugs. The option `bug` enables one of them, or both broken invariants."""

import ctypes
import faulthandler
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


def load_index(started):
    if started.exists():
        raise SystemExit("the index is unreadable")


def compact():
    ctypes.string_at(0)


def allocate():
    ctypes.string_at(0)


class Handler(BaseHTTPRequestHandler):
    requests = 0

    def do_POST(self):
        Handler.requests += 1
        if Handler.requests == 5 and bug in ("compact", "allocate"):
            globals()[bug]()
        body = json.dumps({"is_broken": bug == "rules"}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


if sys.argv[1] == "rule":
    is_broken = '"is_broken":true' in Path(sys.argv[2]).read_text()
    print(json.dumps({"verdict": "invalid" if is_broken else "valid"}))
    sys.exit()

host, port, data, bug = sys.argv[1:]
faulthandler.enable()
marker = Path(data, "started")
if bug == "restart":
    load_index(marker)
marker.touch()
HTTPServer((host, int(port)), Handler).serve_forever()
