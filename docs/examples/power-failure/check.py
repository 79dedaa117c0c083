#!/usr/bin/env python3
"""Checks that the file of save.py is readable, and at least as new as the last acknowledged version.

Usage: check.py DIRECTORY OUTPUT
"""

import json
import sys
from pathlib import Path

settings, output = Path(sys.argv[1]) / "settings", Path(sys.argv[2])
acknowledged = output.read_text().count("saved version")
try:
    found = json.loads(settings.read_bytes())["version"] if settings.exists() else 0
except ValueError:
    sys.exit("the file is damaged")
if found < acknowledged:
    sys.exit(f"version {acknowledged} was saved, but version {found} is left")
