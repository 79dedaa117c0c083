"""Finds the files of the manual: its pages and examples, and every file that a page links to.

The tarball contains all of them, so that each link works there. `python3 manual_files.py FOLDER` checks that.
"""

import os
import re
import sys
from pathlib import Path

START = ["README.md", "docs/README.md", "docs/examples", "histories/corpus"]
# What builds and runs leave in a checkout.
GENERATED = {"target", "runs", "__pycache__"}


def linked_paths(page: Path) -> list[Path]:
    """The targets of the links of a page, except addresses on the web and anchors within the page."""
    links = re.findall(r"\]\(([^)#\s]+)[^)]*\)", page.read_text(encoding="utf-8"))
    return [Path(os.path.normpath(page.parent / link)) for link in links if "://" not in link]


def collect(root: Path) -> list[Path]:
    """The files of the manual in `root`, sorted. Raises FileNotFoundError for a broken link."""
    files: set[Path] = set()
    pending = [root / name for name in START]
    while pending:
        path = pending.pop()
        if path.is_dir():
            pending += [entry for entry in path.iterdir() if entry.name not in GENERATED]
        elif not path.exists():
            raise FileNotFoundError(f"the manual links to {path}, which does not exist")
        elif path not in files:
            files.add(path)
            if path.suffix == ".md":
                pending += linked_paths(path)
    return sorted(files)


if __name__ == "__main__":
    try:
        print(f"the manual has {len(collect(Path(sys.argv[1]).resolve()))} files, and no broken link")
    except FileNotFoundError as error:
        sys.exit(str(error))
