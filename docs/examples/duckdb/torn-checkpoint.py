#!/usr/bin/env python3
"""Shows without the harness that a power failure during a checkpoint can ruin a DuckDB database.

A disk writes pages one by one. So this builds the files from before a checkpoint, with a single page from after it,
and tries to open them. The headers stay the old ones, since DuckDB writes them only after a sync of all other pages.
"""

import shutil
import sys
import tempfile
from pathlib import Path

import duckdb

PAGE = 4096
HEADER_PAGES = 3


def insert_and_checkpoint(live: Path, backup: Path) -> None:
    """Copies the folder `live` to `backup` just before a checkpoint."""
    with duckdb.connect(live / "db") as database:
        database.execute("CREATE TABLE orders AS SELECT 'tea' AS item")
    with duckdb.connect(live / "db") as database:
        database.execute("INSERT INTO orders VALUES ('milk')")
        shutil.copytree(live, backup)
        database.execute("CHECKPOINT")


def count_rows(folder: Path) -> str:
    try:
        with duckdb.connect(folder / "db") as database:
            return f"{len(database.execute('FROM orders').fetchall())} rows"
    except duckdb.Error as error:
        return str(error)


def main(scratch: Path) -> bool:
    """Returns whether the database survives each single page."""
    live, backup = scratch / "live", scratch / "backup"
    live.mkdir()
    insert_and_checkpoint(live, backup)
    old, new = (backup / "db").read_bytes(), (live / "db").read_bytes()
    expected = count_rows(shutil.copytree(backup, scratch / "untouched"))
    print(f"DuckDB {duckdb.__version__}, before the checkpoint: {expected}")

    survives = True
    for start in range(HEADER_PAGES * PAGE, len(old), PAGE):
        page = new[start : start + PAGE]
        if page != old[start : start + PAGE]:
            torn = shutil.copytree(backup, scratch / str(start))
            (torn / "db").write_bytes(old[:start] + page + old[start + PAGE :])
            found = count_rows(torn)
            print(f"with only the page at {start}: {found}")
            survives &= found == expected
    return survives


with tempfile.TemporaryDirectory() as name:
    sys.exit(0 if main(Path(name)) else 1)
