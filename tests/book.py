#!/usr/bin/env python3
"""The manual builds as a book that has every page, whose links lead somewhere, and whose search finds the main terms.

Needs mdbook 0.5 and chromium.

usage: book.py
"""

import json
import re
import subprocess
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from harness import expect, require_programs, scratch_folder

ROOT = Path(__file__).resolve().parents[1]
SEARCH_TERMS = ("quorum", "fencing token", "backpressure")


class Page(HTMLParser):
    """The anchors that a page defines, and the addresses to which it links."""

    def __init__(self, path):
        super().__init__()
        self.anchors, self.links = set(), []
        self.feed(path.read_text())

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        self.anchors.add(attributes.get("id"))
        if tag in ("a", "img"):
            self.links.append(attributes.get("href") or attributes.get("src") or "")


def build(book):
    result = subprocess.run(
        ["mdbook", "build", "--dest-dir", book], cwd=ROOT, capture_output=True, check=False, text=True
    )
    # A warning usually means that a word in angle brackets was taken for HTML, and is missing from the page.
    expect(result.returncode == 0 and not re.search("WARN|ERROR", result.stderr), "mdbook complains:", result.stderr)


def check_contents():
    listed = set(re.findall(r"\]\((.+)\)", (ROOT / "docs/SUMMARY.md").read_text()))
    pages = {str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/**/*.md")}
    missing = pages - listed - {"SUMMARY.md"}
    expect(not missing, "docs/SUMMARY.md lacks these pages:", missing)


def check_links(book):
    pages = {path: Page(path) for path in book.rglob("*.html")}
    broken, count = [], 0
    for path, page in pages.items():
        for link in map(urlsplit, page.links):
            if link.scheme:
                continue
            count += 1
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            has_anchor = not link.fragment or (target in pages and unquote(link.fragment) in pages[target].anchors)
            if not (target.is_file() and target.is_relative_to(book) and has_anchor):
                broken.append(f"{path.relative_to(book)}: {link.geturl()}")
    expect(count > len(pages) and not broken, "these links lead nowhere:", json.dumps(broken, indent=1))
    print(f"{count} links in {len(pages)} pages lead somewhere")


def check_search(book, profile):
    for term in SEARCH_TERMS:
        browser = [
            "chromium",
            "--headless",
            "--no-sandbox",
            f"--user-data-dir={profile}",
            "--virtual-time-budget=20000",
        ]
        address = f"{(book / 'index.html').as_uri()}?search={quote(term)}"
        html = subprocess.run(
            [*browser, "--dump-dom", address], capture_output=True, check=False, text=True, timeout=120
        ).stdout
        found = re.search(rf"(\d+) search results? for '{term}'", html)
        expect(found and "concepts.html?highlight" in html, f"the search does not find {term!r} in the concepts")
        print(f"the search finds {term!r} in {found[1]} sections")


def main():
    require_programs("mdbook", "chromium", need="BROWSER")
    folder = scratch_folder()
    build(folder / "book")
    check_contents()
    check_links(folder / "book")
    check_search(folder / "book", folder / "profile")


if __name__ == "__main__":
    main()
