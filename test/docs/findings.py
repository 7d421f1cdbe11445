"""Walks src/base/findinglist.h: each finding says whether it means stale keys, and then alerts.

Checks the tables of docs/reference/findings.md and the sidecar's list against it, and with --write
makes them anew.  Findings that differ only in their names share a line of a table.
"""
import re
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/reference/findings.md"
SIDECAR = TOP / "contrib/sidecar/mlcache_sidecar.sql"
FEATURES = {
    "RELAY": "The relay and other workers",
    "REDIS": "Redis",
    "RULES": "Rules",
    "DOCUMENTS": "Attached queries",
    "AUDITS": "Audits",
    "MANAGED": "Sidecars and subscribers",
    "OTHER_CACHES": "L1, near caches and HTTP caches",
    "RESULT_CACHE": "The result cache",
    "WRITE_BACK": "Write-back",
    "SITES": "Sites",
}
SEVERITIES = ["CRITICAL", "WARNING", "INFO"]
ROW = re.compile(r'^MLC_FINDING\(\w+, "(.+)", (\w+), (\w+), (STALE|NOT_STALE), (\w+), \d+,'
                 r'((?:\s+".*")+)\)$', re.M)


def read_rows() -> list[tuple[str, ...]]:
    source = (TOP / "src/base/findinglist.h").read_text()
    rows = sorted(ROW.findall(source), key=lambda row: (SEVERITIES.index(row[2]), row[0].lower()))
    if len({(row[0], row[2]) for row in rows}) != source.count("\nMLC_FINDING("):
        sys.exit("a row of findinglist.h is malformed, says neither STALE nor NOT_STALE, "
                 "or repeats a name and severity")
    for name, _, severity, staleness, alert, _ in rows:
        if staleness == "STALE" and (alert == "NO_ALERT" or severity == "INFO"):
            sys.exit(f"{name} means stale keys, so it must raise an alert, and be no mere INFO")
    return rows


def tables(rows: list[tuple[str, ...]]) -> str:
    lines: dict[str, dict[str, list[str]]] = {feature: {} for feature in FEATURES}
    for name, feature, severity, staleness, alert, strings in rows:
        meaning = "".join(re.findall(r'"(.*)"', strings))
        alerts = "Stale" if staleness == "STALE" else "No" if alert == "NO_ALERT" else "Yes"
        cells = f"{severity.lower()} | {alerts} | {meaning}"
        lines[feature].setdefault(cells, []).append(f"`{name}`")
    text = ""
    for feature, heading in FEATURES.items():
        text += f"\n## {heading}\n\n| Finding | Severity | Alert | Meaning |\n|---|---|---|---|\n"
        for cells, names in lines[feature].items():
            text += f"| {', '.join(names)} | {cells} |\n"
    return text


def stale_warnings(rows: list[tuple[str, ...]]) -> str:
    return ",\n".join("    '" + name.replace("'", "''") + "'" for name, _, *kind, _, _ in rows
                      if kind == ["WARNING", "STALE"])


def update(path: Path, new: str) -> None:
    if sys.argv[1:] == ["--write"]:
        path.write_text(new)
    elif new != path.read_text():
        sys.exit(f"{path.name} is out of date: run python3 test/docs/findings.py --write")


def main() -> None:
    rows = read_rows()
    old = PAGE.read_text()
    update(PAGE, old[:old.index("\n## ")] + tables(rows) + old[old.index("\n## When an alert"):])
    old = SIDECAR.read_text()
    start = old.index("finding IN (") + len("finding IN (")
    update(SIDECAR, f"{old[:start]}\n{stale_warnings(rows)}{old[old.index(');', start):]}")


if __name__ == "__main__":
    main()
