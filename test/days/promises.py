"""Reads the manual's table of what each operation may cost.

A step names a row of that table, and is allowed the harms of that row and no others.
"""
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Iterator

HEADER = "| Operation | Purge | Writers wait | Errors | Stale keys | Findings |"

# The rows for a sidecar with a JSON file.
HOSTED_RESTART, HOSTED_DDL = "With a sidecar's JSON file", "With that file, a changed rule"
HOSTED_REWRITE, HOSTED_LOSS = "With that file, other DDL", "With that file, a newly named column"

# What the words in the cells stand for.  {t} is the step's table, and * is any table.
PURGES: dict[str, list[str]] = {
    "No": [],
    "Gap": ["3 gap"],
    "Documents": ["3 purge basket"],
    "Partitioned": ["3 purge visit"],
    "Table": ["3 purge {t}"],
    "All rules": ["3 purge *", "3 gap"],
}
WAITS: dict[str, list[str]] = {"No": [], "Yes": ["5 wait"]}
STALE_KEYS: dict[str, list[str]] = {
    "No": [],
    "Meanwhile": ["1 reported"],
    "Leftovers": ["1 late {t}"],
}


@dataclass(frozen=True)
class Promise:
    purge: list[str]
    writers_wait: str
    errors: str
    stale_keys: list[str]
    findings: list[str]

    @property
    def interrupts(self) -> bool:
        """Does the operation keep changes from reaching Redis?"""
        return "Meanwhile" in self.stale_keys

    def patterns(self) -> Iterator[str]:
        yield from WAITS[self.writers_wait]
        for word in self.purge:
            yield from PURGES[word]
        for word in self.stale_keys:
            yield from STALE_KEYS[word]
        if "Connections" in self.errors:
            yield "5 down"
        for code in quoted(self.errors):
            yield "5 error " + code.replace("x", "?")
        for finding in self.findings:
            yield from (f"4 brief {finding}", f"4 alert {finding}")

    def allows(self, table: str) -> list[str]:
        """Returns patterns for the oracle's names.  The document basket also reads item."""
        tables = [table, "basket"] if table == "item" else [table]
        return sorted({pattern.replace("{t}", t) for pattern in self.patterns() for t in tables})


def quoted(cell: str) -> list[str]:
    return re.findall("`(.*?)`", cell)


def read_table() -> dict[str, Promise]:
    """Returns the rows by their operation, without its markup."""
    table = Path("operations.md").read_text().split(HEADER)[1].split("\n\n")[0]
    promises = {}
    for line in table.strip().splitlines()[1:]:
        operation, purge, wait, errors, stale, findings = map(str.strip, line.split("|")[1:-1])
        operation = re.sub(r"\]\(.*?\)|[\[`]", "", operation)
        promises[operation] = Promise(
            purge.split(" + "), wait, errors, stale.split(" + "), quoted(findings))
    return promises


PROMISES = read_table()


def row_of(beginning: str) -> str:
    """Returns the one operation that begins with these words."""
    found = [operation for operation in PROMISES if operation.startswith(beginning)]
    if len(found) != 1:
        raise LookupError(f'{len(found)} operations in the manual begin with "{beginning}"')
    return found[0]


def promise_of(beginning: str) -> Promise:
    return PROMISES[row_of(beginning)]


def disagreements(named: set[str]) -> Iterator[str]:
    """Compares the table with the operations that the steps name, and with the list of findings."""
    for operation in PROMISES.keys() - set(map(row_of, named)):
        yield f'no step plays "{operation}"'
    known = quoted(Path("findings.md").read_text())
    for operation, promise in PROMISES.items():
        if not (set(promise.purge) <= PURGES.keys() and promise.writers_wait in WAITS
                and set(promise.stale_keys) <= STALE_KEYS.keys()):
            yield f'"{operation}" has a word without a meaning'
        for finding in promise.findings:
            if finding not in known:
                yield f'"{operation}" names "{finding}", which is no finding'
