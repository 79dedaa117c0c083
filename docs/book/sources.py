"""An mdBook preprocessor that makes links to source files work in the book.

The pages link to the rest of the repository with relative paths, so that they are readable on GitHub and in a checkout.
The book can't link outside itself, so this adds each linked file as a page below `source/`, and rewrites the links.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Chapter = dict[str, Any]

# Code blocks and code spans are matched too, so that the links in them stay as they are.
LINK = re.compile(r"(?ms)^```.*?^```|`[^`\n]*`|\]\((?P<target>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)")
IMAGES = {".png", ".svg"}
LANGUAGES = {".rs": "rust", ".py": "python", ".sh": "sh", ".toml": "toml", ".yml": "yaml", ".yaml": "yaml"}
# Builds and runs leave these directories in a checkout.
GENERATED = {"target", "__pycache__"}


class Linker:
    """Rewrites links, and remembers the files that need a page."""

    def __init__(self, manual: Path) -> None:
        self.manual = manual
        self.root = manual.parent
        self.linked: list[Path] = []

    def page_of(self, file: Path) -> Path:
        """The path of a file's page in the book."""
        # mdBook turns SUMMARY.md into the sidebar, not into a page.
        is_in_book = file.is_relative_to(self.manual) and file.name != "SUMMARY.md"
        if is_in_book and file.suffix in {".md", *IMAGES}:
            page = file.relative_to(self.manual)
            return page.with_name("index.md") if page.name == "README.md" else page
        if file not in self.linked:
            self.linked.append(file)
        # GitHub Pages doesn't serve names that start with a dot.
        parts = [re.sub(r"^\.", "dot-", part) for part in file.relative_to(self.root).parts]
        return Path("source", *parts[:-1], f"{parts[-1]}.md".replace(".md.md", "-md.md"))

    def relink(self, file: Path, markdown: str) -> str:
        def rewrite(match: re.Match[str]) -> str:
            if match["target"] is None or "://" in match["target"]:
                return match[0]
            target = Path(os.path.normpath(file.parent / match["target"]))
            if not target.exists():
                sys.exit(f"{file} links to {target}, which doesn't exist")
            link = os.path.relpath(self.page_of(target), self.page_of(file).parent)
            return f"]({link}{match['anchor'] or ''})"

        return LINK.sub(rewrite, markdown)

    def render(self, file: Path) -> str:
        """The Markdown that shows a file or a directory."""
        title = f"# `{file.relative_to(self.root)}`\n\n"
        if file.is_dir():
            names = sorted(entry.name for entry in file.iterdir() if entry.name not in GENERATED)
            # A list of links would pull whole crates into the book, so only the examples get one.
            is_example = file.is_relative_to(self.manual)
            rows = [f"- [`{name}`]({file.name}/{name})" if is_example else f"- `{name}`" for name in names]
            return self.relink(file, title + "\n".join(rows))
        text = file.read_text(encoding="utf-8")
        if file.suffix == ".md":
            return self.relink(file, text)
        # The fence must be longer than any fence in the file's own comments.
        longest = max((len(run) for run in re.findall("`+", text)), default=0)
        fence = "`" * max(3, longest + 1)
        return f"{title}{fence}{LANGUAGES.get(file.suffix, 'text')}\n{text}{fence}\n"


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def new_chapter(name: str, content: str, page: Path, number: list[int], children: list[Any]) -> dict[str, Chapter]:
    paths = {"path": str(page), "source_path": str(page)}
    return {
        "Chapter": {"name": name, "content": content, "number": number, "sub_items": children, "parent_names": []}
        | paths
    }


def add_sources(book: dict[str, Any], manual: Path) -> None:
    linker = Linker(manual)
    for chapter in chapters(book["items"]):
        if chapter["path"]:
            chapter["content"] = linker.relink(manual / chapter["path"], chapter["content"])

    # Rendering a page can link further files, which this loop then reaches too.
    contents = {file: linker.render(file) for file in linker.linked}

    number = 1 + sum(len(chapter["number"] or []) == 1 for chapter in chapters(book["items"]))
    pages = []
    for position, file in enumerate(sorted(contents), 1):
        name = str(file.relative_to(linker.root))
        pages.append(new_chapter(name, contents[file], linker.page_of(file), [number, position], []))
    introduction = "# Source files\n\nThese are copies of the files that the manual links to.\n"
    book["items"].append(new_chapter("Source files", introduction, Path("source/index.md"), [number], pages))


if __name__ == "__main__":
    # mdBook first runs `supports RENDERER`, to which exit code 0 means yes.
    if sys.argv[1:2] != ["supports"]:
        context, book = json.load(sys.stdin)
        add_sources(book, Path(context["root"]).resolve())
        json.dump(book, sys.stdout)
