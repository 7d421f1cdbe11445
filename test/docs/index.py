"""Checks that the manual hangs together.

Every link leads to a file and a heading, the index names every page, and the
page of settings names every setting that the source defines.
"""
import re
import sys
from pathlib import Path
from typing import Iterator

TOP = Path(__file__).resolve().parents[2]
REFERENCE = TOP / "docs/reference/functions.md"


def prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.M | re.S)


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")


def anchors(page: Path) -> set[str]:
    return {anchor_of(heading) for heading in re.findall(r"^#+ (.*)", prose(page), re.M)}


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
    settings = prose(TOP / "docs/reference/settings.md")
    for source in TOP.glob("src/**/*.c"):
        for name in re.findall(r'DefineCustom\w+\("([\w.]+)"', source.read_text("utf-8")):
            if f"`{name}`" not in settings:
                yield f"docs/reference/settings.md does not name {name}"


if __name__ == "__main__":
    sys.exit("\n".join(faults()) or None)
