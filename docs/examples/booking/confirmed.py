"""An invariant: each confirmed booking is in the final list, unless a client may have cancelled it."""

import json
import sys

with open(sys.argv[1]) as history:
    outcomes = [line for line in map(json.loads, history) if line.get("type") in ("ok", "info")]

final = [op for op in outcomes if op["f"] == "list" and op["type"] == "ok"][-1]
excused = {op["value"]["booking"] for op in outcomes if op["f"] == "cancel"} | set(final["result"])
confirmed = [op for op in outcomes if op["f"] == "book" and op["type"] == "ok"]
missing = [op for op in confirmed if op["value"]["booking"] not in excused]

if missing:
    reason = f"{len(missing)} confirmed bookings are missing, such as {missing[0]['value']['booking']}"
    print(json.dumps({"verdict": "invalid", "reason": reason, "ops": [missing[0]["index"], final["index"]]}))
else:
    print(json.dumps({"verdict": "valid", "reason": f"{len(confirmed)} bookings were confirmed"}))
