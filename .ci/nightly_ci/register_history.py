"""Generates the register history that benchmarks check."""

import json
import random
from pathlib import Path

CLIENTS = 10


def write(path: Path, ops: int, distinct_values: int | None = None) -> None:
    """Writes a linearizable history of `ops` reads and writes. By default, each write has a new value."""
    rng = random.Random(1)
    register = None
    in_flight: dict[int, tuple[str, int | None]] = {}
    invoked = 0
    with path.open("w") as file:
        for index in range(2 * ops):
            process = rng.randrange(CLIENTS) if invoked < ops else min(in_flight)
            if process in in_flight:
                kind = "ok"
                f, value = in_flight.pop(process)
                # Each op takes effect as it completes.
                if f == "write":
                    register = value
                value = register
            else:
                kind = "invoke"
                invoked += 1
                f, value = ("write", invoked % (distinct_values or ops)) if rng.random() < 0.5 else ("read", None)
                in_flight[process] = (f, value)
            line = {"index": index, "time": 1000 * index, "process": process, "type": kind, "f": f}
            print(json.dumps({**line, "key": "x", "value": value}, separators=(",", ":")), file=file)
