"""Checks that every link within the built book leads to a file, and to an anchor in it. Usage: check_links.py BOOK"""

import html
import os
import re
import sys
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit


@cache
def attributes(page: Path, name: str) -> set[str]:
    """The values of the attribute `name` in the tags of a page."""
    values = re.findall(rf'<\w[^<>]*\s{name}="([^"]*)"', page.read_text(encoding="utf-8"))
    return {html.unescape(value) for value in values}


def is_broken(page: Path, link: str) -> bool:
    url = urlsplit(link)
    if url.scheme:
        return False
    target = Path(os.path.normpath(page.parent / unquote(url.path))) if url.path else page
    return not target.exists() or bool(url.fragment) and unquote(url.fragment) not in attributes(target, "id")


if __name__ == "__main__":
    pages = sorted(Path(sys.argv[1]).rglob("*.html"))
    links = [(page, link) for page in pages for link in sorted(attributes(page, "href") | attributes(page, "src"))]
    broken = [f"{page}: broken link to {link}" for page, link in links if is_broken(page, link)]
    if broken or not links:
        sys.exit("\n".join(broken) or f"{sys.argv[1]} has no pages")
    print(f"{len(links)} links in {len(pages)} pages work")
