"""Finds the table in the manual that explains the columns of a view.

Such a table has the heading "Column", names the columns in its first cells, and
stands in a section that names the view.
"""
import os
import re
import sys
from typing import Iterator

from index import REFERENCE, TOP, anchor_of, prose


def tables_about(view: str) -> Iterator[tuple[str, set[str]]]:
    """The link to each table that could be the view's, and the columns that it explains."""
    for page in sorted(TOP.glob("docs/**/*.md")):
        for section in re.split(r"^#+ ", prose(page), flags=re.M)[1:]:
            if not re.search(rf"`(mlcache\.)?{view}`", section):
                continue
            link = f"{os.path.relpath(page, REFERENCE.parent)}#{anchor_of(section.splitlines()[0])}"
            for rows in re.findall(r"^\| Column\b.*\n((?:\|.*\n)+)", section, re.M):
                first_cells = " ".join(row.split("|")[1] for row in rows.splitlines())
                yield link, set(re.findall(r"`(\w+)`", first_cells))


def link_to_columns(view: str, columns: set[str]) -> str:
    """Exits with an error unless one table explains all of the columns."""
    missing = columns
    for link, explained in tables_about(view):
        if columns <= explained:
            return link
        missing = min(missing, columns - explained, key=len)
    sys.exit(f"docs/ has no table of the columns of {view} with: {', '.join(sorted(missing))}")
