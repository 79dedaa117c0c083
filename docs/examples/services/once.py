"""An invariant: `once.py OP FIELD` demands that no two successful ops of this name have the same value of a field.

The field is an argument of the op, or else a part of its answer.
"""

import json
import os
import sys

name, field = sys.argv[1:]
with open(os.environ["HARNESS_HISTORY"]) as history:
    ops = [op for op in map(json.loads, history) if op.get("type") == "ok" and op["f"] == name]

first_with: dict[str, int] = {}
answer = {"verdict": "valid", "reason": f"{len(ops)} ops have different values of `{field}`", "ops": list[int]()}
for op in ops:
    value = {**op["result"], **op["value"]}[field]
    first = first_with.setdefault(value, op["index"])
    if first != op["index"]:
        reason = f"two ops succeeded with {field} {value}"
        answer = {"verdict": "invalid", "reason": reason, "ops": [first, op["index"]]}
        break
print(json.dumps(answer))
