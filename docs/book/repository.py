"""A preprocessor for mdbook that fits the repository's pages into the book.

The pages link to each other by their paths in the repository, so that they can be read there. Some of them, such as
the changelog and the crates' READMEs, lie outside docs/, where mdbook cannot publish them. This script moves those
chapters to repository/ inside the book, and changes all links to match. A link to a file that is not in the book, such
as a source file, becomes text that names the file.
"""

import json
import posixpath
import re
import sys
from collections.abc import Iterator
from typing import Any

Chapter = dict[str, Any]

# Code is matched too, so that text which looks like a link inside code is skipped.
CODE_OR_LINK = re.compile(
    r"^ *```.*?^ *```|`[^`]+`|(?P<image>!?)\[(?P<text>(?:`[^`]*`|[^][`])*)\]\((?P<target>[^)\s]+)\)",
    re.MULTILINE | re.DOTALL,
)


def walk_chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from walk_chapters(item["Chapter"]["sub_items"])


def repository_path(chapter: Chapter) -> str:
    return posixpath.normpath(f"docs/{chapter['path']}")


def book_path(path: str) -> str:
    """Returns the path in the book of a file of the repository."""
    path = path.removeprefix("docs/") if path.startswith("docs/") else f"repository/{path}"
    return re.sub(r"README\.md$", "index.md", path)


def rewrite_links(content: str, page: str, pages: set[str]) -> str:
    def rewrite(link: re.Match[str]) -> str:
        if not link["target"] or re.match(r"#|\w+:", link["target"]):
            return link[0]
        relative, hash_sign, anchor = link["target"].partition("#")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(page), relative))
        if target not in pages and not target.startswith("docs/"):
            return f"{link['text']} (`{target}` in the repository)"
        moved = posixpath.relpath(book_path(target), posixpath.dirname(book_path(page)) or ".")
        return f"{link['image']}[{link['text']}]({moved}{hash_sign}{anchor})"

    return CODE_OR_LINK.sub(rewrite, content)


def main() -> None:
    # mdbook first runs `supports RENDERER`, and takes the exit code 0 for a yes.
    if sys.argv[1:2] == ["supports"]:
        return
    _, book = json.load(sys.stdin)
    chapters = list(walk_chapters(book["items"]))
    pages = {repository_path(chapter) for chapter in chapters}
    for chapter in chapters:
        page = repository_path(chapter)
        chapter["content"] = rewrite_links(chapter["content"], page, pages)
        chapter["path"] = book_path(page)
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
