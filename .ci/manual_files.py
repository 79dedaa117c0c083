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
# The target of a link, without its anchor.
LINK = re.compile(r"(?<=\]\()[^)#\s]+")


def linked_paths(page: Path) -> list[Path]:
    """The targets of the links of a page, except addresses on the web and anchors within the page."""
    links = LINK.findall(page.read_text(encoding="utf-8"))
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


def packed_path(path: Path, root: Path) -> Path:
    """The path of a file in the tarball, where the program has the name of the folder `harness`."""
    parts = path.relative_to(root).parts
    return Path("harness-source", *parts[1:]) if parts[:1] == ("harness",) else Path(*parts)


def packed_page(page: Path, root: Path) -> bytes:
    """The text of a page, with the links that it needs in the tarball."""

    def relink(match: re.Match[str]) -> str:
        if "://" in match[0]:
            return match[0]
        target = Path(os.path.normpath(page.parent / match[0]))
        return os.path.relpath(packed_path(target, root), packed_path(page, root).parent)

    return LINK.sub(relink, page.read_text(encoding="utf-8")).encode()


if __name__ == "__main__":
    try:
        print(f"the manual has {len(collect(Path(sys.argv[1]).resolve()))} files, and no broken link")
    except FileNotFoundError as error:
        sys.exit(str(error))
