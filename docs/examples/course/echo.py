#!/usr/bin/env python3
"""Step 1: answer messages. Each line of the standard input is one message, and so is each line of the output."""

import json
import sys
from typing import Any


def answer(body: dict[str, Any]) -> dict[str, Any]:
    """Returns the body of the reply.

    {"type": "init", "msg_id": 1, ...}           gets {"type": "init_ok", "in_reply_to": 1}
    {"type": "echo", "msg_id": 2, "echo": "Hi"}  gets {"type": "echo_ok", "in_reply_to": 2, "echo": "Hi"}
    """
    raise NotImplementedError("write this")


def send(message: dict[str, Any]) -> None:
    """Writes the message to the standard output, as one line of JSON."""
    raise NotImplementedError("write this")


if __name__ == "__main__":
    for line in sys.stdin:
        request = json.loads(line)
        send({"src": request["dest"], "dest": request["src"], "body": answer(request["body"])})
