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
    note: str  # the test that covers the name, or what supersedes it

    def text(self) -> str:
        return f"superseded by {self.note}" if self.word == "superseded" else self.word


def is_complete(name: str, label: Label) -> bool:
    """Whether the label is known, and has the note that it needs."""
    if label.word in ("stable", "advanced"):
        files = [TOP / "test" / path for path in label.note.split()]
        if not files or not all(file.is_file() for file in files):
            return False
        bare_name = re.split(r"[./]", name)[-1]
        return bare_name in re.findall(r"\w+", files[-1].read_text("utf-8"))
    if label.word == "superseded":
        return bool(label.note)
    return label.word in ("main", "experimental") and not label.note


def read_labels() -> dict[str, Label]:
    labels: dict[str, Label] = {}
    lines = re.findall(r"^([^#\s]+) *(\w*) *(.*)", (TOP / LIST).read_text("utf-8"), re.M)
    for name, word, note in lines:
        if name in labels:
            sys.exit(f"{LIST} has {name} twice")
        labels[name] = Label(word, note)
        if not is_complete(name, labels[name]):
            sys.exit(f"{LIST}: {name} lacks a known label, its successor, or a test that names it")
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
