"""Checks the tables of docs/reference/findings.md against src/base/findinglist.h.

With --write it makes them anew.  Findings that differ only in their names share a line.
"""
import re
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/reference/findings.md"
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


def tables() -> str:
    source = (TOP / "src/base/findinglist.h").read_text()
    rows = sorted(ROW.findall(source), key=lambda row: (SEVERITIES.index(row[2]), row[0].lower()))
    if len({(row[0], row[2]) for row in rows}) != source.count("\nMLC_FINDING("):
        sys.exit("a row of findinglist.h is malformed, says neither STALE nor NOT_STALE, "
                 "or repeats a name and severity")
    lines: dict[str, dict[str, list[str]]] = {feature: {} for feature in FEATURES}
    for name, feature, severity, staleness, alert, strings in rows:
        if staleness == "STALE" and (alert == "NO_ALERT" or severity == "INFO"):
            sys.exit(f"{name} means stale keys, so it must raise an alert, and be no mere INFO")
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


def main() -> None:
    old = PAGE.read_text()
    new = old[:old.index("\n## ")] + tables() + old[old.index("\n## When an alert"):]
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(new)
    elif new != old:
        sys.exit(f"{PAGE.name} is out of date: run python3 test/docs/findings.py --write")


if __name__ == "__main__":
    main()
