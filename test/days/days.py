"""Plays days side by side, reports them as TAP, and shrinks those that do harm."""
import argparse
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from allowances import (LOSSES, MIGRATIONS, MOVE, OLD_PASSWORD, RESTART_AFTER_DDL, RESTARTS,
                        TWO_AT_ONCE, WHOLE_PURGES, WITHOUT_LIBRARY, WITHOUT_RELAY, WITHOUT_WINDOW)
from day import CAN_RUN_HOSTED, KINDS, Day, generate, parse, read_list, smaller
from play import Harm, Outcome
from promises import disagreements
from steps import STEPS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="test/days/run", description=__doc__)
    add = parser.add_argument
    add("--list", action="append", default=[], help="plays the days of this file in lists/")
    add("--day", action="append", default=[], help="plays this day")
    add("--seed", type=int, default=0, help="the application's seed for a --day")
    add("--seeds", default="", help="plays the days of these seeds, as in 1-20,35")
    add("--kind", choices=KINDS, help="gives all their days this kind of world")
    add("--only", default="", help="a pattern for the names of their steps")
    add("--without", metavar="SAFEGUARD",
        help="takes out this MLC_FAULT_SKIP, and stops at the first day that notices")
    add("--jobs", type=int, default=4, help="how many days play at a time")
    add("--shrink", action=argparse.BooleanOptionalAction, default=True,
        help="whether the day of a seed is shrunk if it does harm")
    add("--table", action="store_true", help="compares the steps with the manual's table")
    options = parser.parse_args()
    if not (options.list or options.day or options.seeds or options.table):
        parser.error("name some days")
    return options


def seeded_days(options: argparse.Namespace) -> list[Day]:
    spans = [span.split("-") for span in options.seeds.split(",") if span]
    days = [generate(seed, options.only, options.kind or "")
            for span in spans for seed in range(int(span[0]), int(span[-1]) + 1)]
    if options.without:
        # The last release is built without these switches.
        days = [day for day in days if "old" not in day.kind]
        for day in days:
            day.kind.append(f"without:{options.without}")
    return days


def lacking(day: Day) -> str:
    """Returns what this machine lacks for the day's world, if anything."""
    if "old" in day.kind and "MLC_OLD_BINDIR" not in os.environ:
        return "needs the last release, which test/release/run --days brings"
    if "sidecar" in day.kind and not Path(os.environ["MLC_PKGLIBDIR"], "wal2json.so").exists():
        return "needs wal2json"
    if "hosted" in day.kind and not CAN_RUN_HOSTED:
        return "needs PostgreSQL 18"
    return ""


def play(day: Day) -> Outcome:
    """Each day gets a process, and with it a loopback address and a count of its CPU time."""
    command = ["setpriv", "--pdeathsig=KILL", sys.executable, "play.py", str(day), str(day.seed)]
    outcome = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    return Outcome(**outcome | {"harms": [Harm(**harm) for harm in outcome["harms"]]})


def complaints(day: Day, harms: list[Harm]) -> list[str]:
    """An expected harm must be seen in its round, and not before.  It may bring others along."""
    first = min((i for i, each in enumerate(day.rounds) if each.expected), default=len(day.rounds))
    found = [f"after '{day.rounds[harm.round]}': {harm.name}: {harm.detail}" for harm in harms
             if harm.round < first or harm.name.startswith("0 ")]
    for index, each in enumerate(day.rounds):
        for name in each.expected:
            seen = [harm.round for harm in harms if harm.name == name]
            if seen[:1] != [index]:
                others = [harm.name for harm in harms if harm.round == index]
                found.append(f"after '{each}': {name} was seen in the rounds {seen}, not first "
                             f"in {index}, which had {others}")
    return found


def shrink(day: Day, harm: Harm) -> Day:
    """Returns a day that does this harm, and does not without any one of its steps."""
    day = Day(day.kind, day.rounds[:harm.round + 1], day.seed)
    tried = {str(day)}
    while True:
        for candidate in smaller(day):
            if str(candidate) not in tried:
                tried.add(str(candidate))
                if any(other.name == harm.name for other in play(candidate).harms):
                    day = candidate
                    break
        else:
            return day


def report(day: Day, may_shrink: bool) -> bool:
    """Plays a day, and tells whether it has passed."""
    outcome = play(day)
    found = complaints(day, outcome.harms)
    lines = [f"{'not ok' if found else 'ok'} - --seed {day.seed} --day '{day}' "
             f"({outcome.seconds:.0f} s, {outcome.cpu_seconds:.1f} s of CPU)"]
    if found:
        lines += [f"#   {each}" for each in [*found, f"the servers' log is {outcome.log}"]]
    print("\n".join(lines), flush=True)
    if found and may_shrink:
        harm = outcome.harms[0]
        print(f"# {harm.name}: test/days/run --seed {day.seed} --day '{shrink(day, harm)}'",
              flush=True)
    return not found


def table_agrees() -> bool:
    named = {row for step in STEPS.values()
             for row in (step.operation, step.sidecar, step.hosted) if row}
    found = list(disagreements(named | {TWO_AT_ONCE, OLD_PASSWORD, RESTART_AFTER_DDL,
                                        WITHOUT_LIBRARY, WITHOUT_RELAY, WITHOUT_WINDOW}))
    listed = {*LOSSES, *MIGRATIONS, MOVE, *RESTARTS, *WHOLE_PURGES}
    found += [f'no step names "{row}"' for row in listed - named]
    print("not ok" if found else "ok", "- the steps and the manual's table agree", *found,
          sep="\n#   " if found else " ")
    return not found


def main() -> int:
    options = parse_arguments()
    written = [day for name in options.list for day in read_list(name)]
    written += [parse(text, options.seed) for text in options.day]
    work = [(day, False) for day in written]
    work += [(day, options.shrink) for day in seeded_days(options)]
    results = [table_agrees()] if options.table else []

    def play_unless_done(day: Day, may_shrink: bool) -> None:
        if reason := lacking(day):
            print(f"skip: {day} ({reason})", flush=True)
        elif all(results) or not options.without:
            results.append(report(day, may_shrink))

    with ThreadPoolExecutor(options.jobs) as threads:
        for each in [threads.submit(play_unless_done, *arguments) for arguments in work]:
            each.result()

    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
