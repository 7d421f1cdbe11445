"""Prints the outcomes of the scenes, and compares them with the matrix in the manual."""
import os
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

from contestants import CONTESTANTS
from judge import HARMS
from scenes import SCENES
from servers import BINDIR

MANUAL = "docs/reference/alternatives.md"


@dataclass(frozen=True)
class Outcome:
    """What one run of a scene did to one contestant."""

    scene: str
    contestant: str
    harms: dict[str, list[str]]     # the evidence, by the letter of the harm
    count: int | None = None
    failure: str | None = None      # the traceback, if the scene could not be played

    @property
    def letters(self) -> str:
        return "?" if self.failure else "".join(self.harms) or "ok"


def cell(runs: list[Outcome]) -> str:
    """Runs that differ are set apart by slashes, as in "ok/M"."""
    text = "/".join(sorted({run.letters for run in runs}, key=lambda one: (one != "ok", one)))
    counts = [run.count for run in runs if run.count is not None]
    if len(set(counts)) > 1:
        return f"{text} ({min(counts)} to {max(counts)})"
    return f"{text} ({counts[0]})" if counts else text


def print_table(heading: str, columns: list[str], rows: dict[str, list[str]]) -> None:
    print(f"\n| {heading} | {' | '.join(columns)} |\n|{'---|' * (1 + len(columns))}")
    for title, cells in rows.items():
        print(f"| {title} | {' | '.join(cells)} |")


def print_versions(contestants: list[str]) -> None:
    packages = ["Django", "django-redis", "redis"]
    packages += [package for name in contestants for package in CONTESTANTS[name].packages]
    print(", ".join(f"{package} {version(package)}" for package in packages), flush=True)
    for program in BINDIR / "postgres", Path(os.environ["MLC_REDIS_SERVER"]):
        subprocess.run([program, "--version"], check=True)


def print_matrix(outcomes: list[Outcome], scenes: list[str], contestants: list[str]) -> None:
    """The totals count a harm that any run has shown."""
    runs = defaultdict(list)
    for outcome in outcomes:
        runs[outcome.scene, outcome.contestant].append(outcome)
    print_table("Scene", contestants, {
        SCENES[scene].title: [cell(runs[scene, name]) for name in contestants] for scene in scenes})

    totals: dict[str, list[str]] = defaultdict(list)
    for name in contestants:
        column = [runs[scene, name] for scene in scenes]
        for letter, meaning in HARMS.items():
            harmed = sum(any(letter in run.harms for run in one) for one in column)
            totals[f"{letter}: {meaning}"].append(str(harmed))
        unharmed = sum(all(run.letters == "ok" for run in one) for one in column)
        totals["No harm"].append(str(unharmed))
    print_table(f"Of {len(scenes)} scenes", contestants, totals)


def documented_harms(scene: str, contestant: str) -> set[str]:
    for line in Path(os.environ["MLC_TOP"], MANUAL).read_text().splitlines():
        title, *cells = (text.strip() for text in line.strip("|").split("|"))
        if title == SCENES[scene].title:
            return set(cells[list(CONTESTANTS).index(contestant)]).intersection(HARMS)
    raise LookupError(f"{MANUAL} has no row for the scene {scene}")


def check(outcomes: list[Outcome]) -> bool:
    """Prints TAP, in which an outcome fails if it has a harm that the manual does not admit."""
    all_pass = True
    for number, outcome in enumerate(outcomes, 1):
        admitted = documented_harms(outcome.scene, outcome.contestant)
        passes = not outcome.failure and admitted.issuperset(outcome.harms)
        print(f"{'ok' if passes else 'not ok'} {number} - {outcome.scene}, {outcome.contestant}:"
              f" {outcome.letters}")
        all_pass &= passes
    return all_pass
