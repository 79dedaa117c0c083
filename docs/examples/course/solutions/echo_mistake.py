#!/usr/bin/env python3
"""The reply is not flushed. Into a pipe, Python writes only when some kilobytes have gathered."""

import json
import sys

from echo import answer

for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": answer(request["body"])}))
