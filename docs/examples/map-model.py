#!/usr/bin/env python3
"""A model of one key of a map of strings, with the ops `get`, `put` and `append`."""

import json
import sys

print(json.dumps({"state": ""}), flush=True)
for line in sys.stdin:
    step = json.loads(line)
    state, f, value = step["state"], step["f"], step["value"]
    # An op without a `result` may have returned anything.
    if f == "get" and step.get("result", state) != state:
        print(json.dumps({"impossible": True}), flush=True)
    else:
        after = value if f == "put" else state + value if f == "append" else state
        print(json.dumps({"state": after}), flush=True)
