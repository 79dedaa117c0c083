#!/usr/bin/env python3
"""Checks whether a Tantivy commit survives a power failure. Works with `harness crash` and with power-cut.sh.

Usage: tantivy-commit.py setup DIRECTORY
       tantivy-commit.py write DIRECTORY
       tantivy-commit.py check DIRECTORY OUTPUT

With SYNC_DIRECTORY=1 in the environment, `write` adds the fsync that Tantivy omits.
"""

import os
import sys
from pathlib import Path

import tantivy


def setup(directory: str) -> None:
    schema = tantivy.SchemaBuilder().add_text_field("title").build()
    tantivy.Index(schema, path=directory)


def write(directory: str) -> None:
    writer = tantivy.Index.open(directory).writer(num_threads=1)
    writer.add_document(tantivy.Document(title="tea"))
    writer.commit()
    if os.environ.get("SYNC_DIRECTORY") == "1":
        os.fsync(os.open(directory, os.O_RDONLY))
    print("committed", flush=True)
    writer.wait_merging_threads()


def check(directory: str, output: str) -> None:
    documents = tantivy.Index.open(directory).searcher().num_docs
    if "committed" in Path(output).read_text() and documents == 0:
        sys.exit("commit() returned, but the index is empty")


match sys.argv[1:]:
    case ["setup", directory]:
        setup(directory)
    case ["write", directory]:
        write(directory)
    case ["check", directory, output]:
        check(directory, output)
    case _:
        sys.exit(__doc__)
