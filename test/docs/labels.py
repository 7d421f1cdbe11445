"""Reads labels.txt, and checks the labels in docs/reference/settings.md against it.

With --write it puts them there.  reference.py does the same for functions and views.
"""
import re
import sys
from typing import Iterable, NamedTuple

from index import SETTINGS, TOP, defined_settings

LIST = "test/docs/labels.txt"
LABELLED_ROW = re.compile(r"^\| `(mlcache\.\w+)` \|[^|]*\|", re.M)


class Label(NamedTuple):
    word: str
    note: str  # what supersedes the name

    def text(self) -> str:
        return f"superseded by {self.note}" if self.word == "superseded" else self.word

    def is_valid(self) -> bool:
        if self.word == "superseded":
            return bool(self.note)
        return self.word in ("main", "common", "advanced") and not self.note


def read_labels() -> dict[str, Label]:
    labels: dict[str, Label] = {}
    lines = re.findall(r"^([^#\s]+) *(\w*) *(.*)", (TOP / LIST).read_text("utf-8"), re.M)
    for name, word, note in lines:
        if name in labels:
            sys.exit(f"{LIST} has {name} twice")
        labels[name] = Label(word, note)
        if not labels[name].is_valid():
            sys.exit(f"{LIST}: {name} lacks a known label, or its successor")
    return labels


def require_same(labelled: Iterable[str], existing: Iterable[str]) -> None:
    """Exits with an error unless exactly the existing names are labelled."""
    faults = [f"{LIST} has no label for {name}" for name in set(existing) - set(labelled)]
    faults += [f"{LIST} labels {name}, which does not exist"
               for name in set(labelled) - set(existing)]
    if faults:
        sys.exit("\n".join(sorted(faults)))


def main() -> None:
    labels = read_labels()
    require_same([name for name in labels if name.startswith("mlcache.")], defined_settings())
    page = SETTINGS.read_text("utf-8")
    labelled = LABELLED_ROW.sub(lambda row: f"| `{row[1]}` | {labels[row[1]].text()} |", page)
    if sys.argv[1:] == ["--write"]:
        SETTINGS.write_text(labelled, "utf-8")
    elif labelled != page:
        sys.exit("docs/reference/settings.md is out of date: run test/docs/run --write-reference")


if __name__ == "__main__":
    main()
