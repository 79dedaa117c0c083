#!/usr/bin/env python3
"""Saves a file twice by renaming a new file over it, and prints each version once it is saved.

Usage: save.py FOLDER no-sync|sync-file|sync-folder
"""

import json
import os
import sys
from pathlib import Path


def save(folder: Path, version: int, mode: str) -> None:
    with open(folder / "settings.new", "w") as file:
        json.dump({"version": version}, file)
        if mode in ("sync-file", "sync-folder"):
            file.flush()
            os.fsync(file.fileno())
    os.rename(folder / "settings.new", folder / "settings")
    if mode == "sync-folder":
        descriptor = os.open(folder, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)


if len(sys.argv) != 3 or sys.argv[2] not in ("no-sync", "sync-file", "sync-folder"):
    sys.exit(__doc__)
for version in (1, 2):
    save(Path(sys.argv[1]), version, sys.argv[2])
    print("saved version", version, flush=True)
