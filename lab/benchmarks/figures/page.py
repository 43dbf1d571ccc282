"""Writes tables into docs/benchmarks.md.

Each table stands between `<!-- figures: SECTION, VERSION -->` and `<!-- end -->`. The table after `<!-- versions -->`
is derived from these markers, so the page always says which version measured what.
"""

import re

from .bench import ROOT, BenchmarkError
from .text import format_table

PAGE = ROOT / "docs/benchmarks.md"
FIGURES = re.compile(r"<!-- figures: (?P<section>[\w-]+), (?P<version>[^\n]+) -->\n.*?<!-- end -->", re.DOTALL)
VERSIONS = re.compile(r"<!-- versions -->\n.*?<!-- end -->", re.DOTALL)


def check_sections(names: set[str]) -> None:
    """Fails unless the page has markers for exactly these sections, and a table of versions that fits the markers."""
    text = PAGE.read_text()
    marked = {block["section"] for block in FIGURES.finditer(text)}
    if marked != names:
        raise BenchmarkError(f"only one of {PAGE} and the runner has these sections: {sorted(marked ^ names)}")
    if format_versions(text) not in text:
        raise BenchmarkError(f"the markers in {PAGE} need this table of versions:\n{format_versions(text)}")


def format_versions(text: str) -> str:
    links: dict[str, list[str]] = {}
    for block in FIGURES.finditer(text):
        title = re.findall(r"^#+ (.+)", text[: block.start()], re.MULTILINE)[-1]
        anchor = re.sub(r"[^\w-]", "", title.lower().replace(" ", "-"))
        links.setdefault(block["version"], []).append(f"[{title}](#{anchor})")
    rows = [
        [version, ", ".join(dict.fromkeys(links[version])) if len(links) > 1 else "all"]
        for version in sorted(links, reverse=True)
    ]
    return f"<!-- versions -->\n\n{format_table(['Measured with', 'Sections'], rows)}\n\n<!-- end -->"


def write_tables(section: str, tables: list[str], version: str) -> None:
    text = PAGE.read_text()
    blocks = [block for block in FIGURES.finditer(text) if block["section"] == section]
    if len(blocks) != len(tables):
        raise BenchmarkError(f"{PAGE} has {len(blocks)} markers for the {len(tables)} tables of this section")
    # Replacing from the end keeps the positions of the earlier blocks valid.
    for block, table in reversed(list(zip(blocks, tables, strict=True))):
        renewed = f"<!-- figures: {section}, {version} -->\n\n{table}\n\n<!-- end -->"
        text = text[: block.start()] + renewed + text[block.end() :]
    PAGE.write_text(VERSIONS.sub(lambda _: format_versions(text), text))
