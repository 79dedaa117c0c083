#!/usr/bin/env python3
"""Saves a file twice by renaming a new file over it, and prints each version once it is saved.

Usage: save.py DIRECTORY no-sync|sync-file|sync-directory
"""

import json
import os
import sys
from pathlib import Path


def save(directory: Path, version: int, mode: str) -> None:
    with open(directory / "settings.new", "w") as file:
        json.dump({"version": version}, file)
        if mode in ("sync-file", "sync-directory"):
            file.flush()
            os.fsync(file.fileno())
    os.rename(directory / "settings.new", directory / "settings")
    if mode == "sync-directory":
        descriptor = os.open(directory, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)


# `sync-folder` is an alias of `sync-directory`.
mode = sys.argv[-1].replace("folder", "directory")
if len(sys.argv) != 3 or mode not in ("no-sync", "sync-file", "sync-directory"):
    sys.exit(__doc__)
for version in (1, 2):
    save(Path(sys.argv[1]), version, mode)
    print("saved version", version, flush=True)
