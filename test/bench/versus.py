"""Lets the builds of test/bench/versus take turns: versus.py BUILD... -- BENCHMARK [ARGUMENT...]

Only one build works at a time.  A benchmark that uses harness.Table tells each figure on a
socket and then waits, so a turn is one measurement.  The turn of any other is a whole run, and
its figures are the first number after each row's label.  Ratios are of the last build to each
other, turn by turn.
"""
import json
import os
import random
import re
import socket
import statistics
import subprocess
import sys
from pathlib import Path

ROW = re.compile(r"\| (.*?[a-zA-Z].*?) \| (\d[\d,.]*)[ %]")
TURNS = int(os.environ.get("BENCH_TURNS", "5"))
SEED = str(random.random())     # all builds take a benchmark's contenders in the same order


def printed(text):
    found, title = {}, ""
    for line in text.splitlines():
        line = line.removeprefix("# ")      # of TAP
        if line.startswith("### "):
            title = line[4:] + ": "
        elif row := ROW.match(line):
            found[title + row[1].replace(" | ", " ")] = float(row[2].replace(",", ""))
    return found or sys.exit("the benchmark has printed no table")


def run_once(build, command):
    """Yields at the end of each turn the figures that it has told.  Returns what it printed."""
    home = Path(os.environ["MLC_WORK"], build)
    ours, theirs = socket.socketpair()
    environment = dict(
        os.environ, PG_CONFIG=f"{home}/pg{os.environ['MLC_PG_BINDIR']}/pg_config",
        BENCH_CLIENTS=f"{home}/source/clients", BENCH_REPETITIONS="1", BENCH_TURNS=str(TURNS),
        BENCH_SEED=SEED, BENCH_VERSUS=str(theirs.fileno()))
    with theirs, open(home / "out", "w") as out:
        process = subprocess.Popen(command, env=environment, stdout=out, stderr=out,
                                   pass_fds=[theirs.fileno()])
    # If another build fails, the closed socket ends this one, which then stops its servers.
    with process, ours, ours.makefile() as lines:
        for line in lines:
            yield dict([json.loads(line)])
            ours.send(b".")
    text = (home / "out").read_text()
    if process.returncode != 0:
        sys.exit(f"{text[-3000:]}\nthe benchmark has failed on {build}")
    return text


def turns(build, command):
    for _ in range(TURNS):
        run, has_told = run_once(build, command), False
        try:
            while True:
                yield next(run)
                has_told = True
        except StopIteration as end:
            if has_told:
                return
            yield printed(end.value)
        finally:
            run.close()


def measure(builds, command):
    """By build and name, the figure of each turn."""
    figures = {build: {} for build in builds}
    running = {build: turns(build, command) for build in builds}
    try:
        while running:
            for build in random.sample(list(running), len(running)):
                if (found := next(running[build], None)) is None:
                    del running[build]
                for name, figure in (found or {}).items():
                    figures[build].setdefault(name, []).append(figure)
                    print(f"{build}: {name} {figure:,.4g}", file=sys.stderr)
    finally:
        for each in running.values():
            each.close()
    return figures


def spread(new, old):
    if not old or not all(old):
        return ""
    ratios = [a / b for a, b in zip(new, old)]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def main(builds, command):
    figures = measure(builds, command)
    print("|", " | ".join(["", *builds, *(f"{builds[-1]} / {each}" for each in builds[:-1])]), "|")
    print("|---" * 2 * len(builds) + "|")
    for name, last in figures[builds[-1]].items():
        values = [figures[build].get(name, []) for build in builds]
        medians = [f"{statistics.median(each):,.6g}" if each else "" for each in values]
        ratios = [spread(last, each) for each in values[:-1]]
        print("|", " | ".join([name, *medians, *ratios]), "|")


split = sys.argv.index("--")
main(sys.argv[1:split], sys.argv[split + 1:])
