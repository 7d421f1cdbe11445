"""Checks that the manual hangs together.

Every link leads to a file and a heading, the index names every page, the page of
settings has a row for every setting that the source defines, and the README's
opening example is taken from the one that the tests run.
"""
import re
import sys
from pathlib import Path
from typing import Iterator

TOP = Path(__file__).resolve().parents[2]
REFERENCE = TOP / "docs/reference/functions.md"
SETTINGS = TOP / "docs/reference/settings.md"


def prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.M | re.S)


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")


def anchors(page: Path) -> set[str]:
    return {anchor_of(heading) for heading in re.findall(r"^#+ (.*)", prose(page), re.M)}


def defined_settings() -> list[str]:
    return [name for source in TOP.glob("src/**/*.c")
            for name in re.findall(r'DefineCustom\w+\("([\w.]+)"', source.read_text("utf-8"))]


def example_lines(text: str) -> list[str]:
    """The lines of the blocks of SQL and of their output, without comments."""
    blocks = re.findall(r"^```(?:sql|text)\n(.*?)^```", text, re.M | re.S)
    return [line.partition(" -- ")[0].rstrip() for block in blocks for line in block.splitlines()]


def faults() -> Iterator[str]:
    for page in TOP.rglob("*.md"):
        if "node_modules" in page.parts:
            continue
        for path, anchor in re.findall(r"\]\(([\w./-]*)(?:#([\w-]+))?\)", prose(page)):
            target = page.parent / path if path else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                yield f"{page.relative_to(TOP)}: the link to {path}#{anchor} leads nowhere"
    for page in TOP.glob("docs/**/*.md"):
        name = page.relative_to(TOP / "docs").as_posix()
        if name != "README.md" and f"({name})" not in prose(TOP / "docs/README.md"):
            yield f"docs/README.md does not name {name}"
    for name in defined_settings():
        if f"\n| `{name}` |" not in prose(SETTINGS):
            yield f"docs/reference/settings.md has no row for {name}"
    opening, _, rest = (TOP / "README.md").read_text("utf-8").partition("\n## ")
    tried = iter(example_lines(rest.partition("\n## Try it\n")[2]))
    for line in example_lines(opening):
        if line not in tried:  # This consumes the iterator, so the order counts too.
            yield f'README.md: "Try it" lacks this line of the opening example: {line}'


if __name__ == "__main__":
    sys.exit("\n".join(faults()) or None)
