"""Checks random histories of a map with a model in Python and with the built-in model, and compares the verdicts.

Usage: map_model.py HARNESS MODEL COUNT
"""

import json
import random
import shlex
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path


def history(seed, ops, keys, loss):
    """Four clients, whose ops take effect between their two lines. `loss` is the share of writes that are lost."""
    rng = random.Random(seed)
    state, running, processes, invoked = {}, {}, [0, 1, 2, 3], 0
    while running or invoked < ops:
        client = rng.randrange(4)
        op = running.get(client)
        if op is None:
            if invoked < ops:
                f = rng.choice(["get", "get", "put", "append"])
                # Repeated values leave several ways to explain a read.
                value = None if f == "get" else rng.choice("abc")
                key = f"k{rng.randrange(keys)}"
                running[client] = {"process": processes[client], "f": f, "key": key, "value": value}
                invoked += 1
                yield {"type": "invoke", **running[client]}
        elif "type" not in op:
            op["type"] = rng.choices(["ok", "fail", "info"], [ops, 2, 2])[0]
            before = state.get(op["key"], "")
            has_happened = op["type"] == "ok" or (op["type"] == "info" and rng.random() < 0.5)
            if op["f"] == "get":
                op["value"] = before if op["type"] == "ok" else None
            elif has_happened and rng.random() >= loss:
                state[op["key"]] = op["value"] if op["f"] == "put" else before + op["value"]
        else:
            if op["type"] == "info":
                processes[client] += 4
            yield running.pop(client)


def write(path, lines):
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))


def verdicts(harness, flags, files):
    checked = subprocess.run([harness, "check", "--json", *flags, *files], stdout=subprocess.PIPE, check=False)
    return [file["verdict"] for file in json.loads(checked.stdout)["files"]]


def main(harness, model, count):
    with tempfile.TemporaryDirectory() as folder:
        files = [Path(folder, f"{seed}.jsonl") for seed in range(int(count))]
        for seed, file in enumerate(files):
            write(file, history(seed, ops=40, keys=2, loss=0.15))
        built_in = verdicts(harness, ["--model", "kv"], files)
        in_python = verdicts(harness, ["--model-program", shlex.join([sys.executable, "-S", model])], files)

    tally = Counter(built_in)
    print(dict(tally))
    differing = [seed for seed in range(len(files)) if built_in[seed] != in_python[seed]]
    assert not differing, f"the verdicts differ for the seeds {differing}"
    assert min(tally["valid"], tally["invalid"]) >= len(files) / 5, "both verdicts must be frequent"


if __name__ == "__main__":
    main(*sys.argv[1:])
