#!/usr/bin/env python3
"""A table in DuckDB, for `harness crash`. Closing the database makes a checkpoint.

Usage: rows.py insert FOLDER
       rows.py count FOLDER
"""

import sys
from pathlib import Path

import duckdb

command, folder = sys.argv[1:]
with duckdb.connect(Path(folder, "db")) as database:
    if command == "insert":
        database.execute("CREATE TABLE IF NOT EXISTS orders (item TEXT)")
        database.execute("INSERT INTO orders VALUES ('tea')")
    else:
        print(database.execute("SELECT count(*) FROM orders").fetchall())
