#!/usr/bin/env python3
"""The reply is not flushed. Into a pipe, Python writes only when some kilobytes have gathered."""

import json
import sys

from echo import answer

# This is what `sys.stdout` is, unless the variable PYTHONUNBUFFERED is set.
with open(sys.stdout.fileno(), "w") as output:
    for line in sys.stdin:
        request = json.loads(line)
        reply = {"src": request["dest"], "dest": request["src"], "body": answer(request["body"])}
        print(json.dumps(reply), file=output)
