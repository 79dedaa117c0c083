#!/usr/bin/env python3
"""Checks whether a rocksdict database opens after a power failure. Works with `harness crash` and with power-cut.sh.

Usage: rocksdict-open.py setup DIRECTORY
       rocksdict-open.py write DIRECTORY
       rocksdict-open.py check DIRECTORY OUTPUT

`setup` does nothing, so that `write` creates the database. With EXISTING=1 in the environment, `setup` creates it.
"""

import os
import sys
from pathlib import Path

from rocksdict import Rdict, WriteOptions


def setup(directory: str) -> None:
    if os.environ.get("EXISTING") == "1":
        Rdict(directory).close()


def write(directory: str) -> None:
    options = WriteOptions()
    options.sync = True
    database = Rdict(directory)
    database.put("order", "tea", options)
    print("stored", flush=True)
    database.close()


def check(directory: str, output: str) -> None:
    database = Rdict(directory)
    if "stored" in Path(output).read_text() and database.get("order") != "tea":
        sys.exit("a synced write is missing")
    database.close()


match sys.argv[1:]:
    case ["setup", directory]:
        setup(directory)
    case ["write", directory]:
        write(directory)
    case ["check", directory, output]:
        check(directory, output)
    case _:
        sys.exit(__doc__)
