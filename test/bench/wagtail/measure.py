"""Gives each contender's process the same calls in turn, and prints their CPU time."""
import os
import random
import statistics
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, Callable

import demo
from cputime import cpu, cpu_since

WORK = Path(os.environ["MLC_WORK"])
SERVERS = [(WORK / file).read_text().split()[0]
           for file in ("primary/data/postmaster.pid", "redis/pid")]
WARMING = 3     # turns; a statement is stored once it repeats, and then copied into the process


class Contender:
    def __init__(self, cache: dict[str, object] | None = None, decorated: bool = False,
                 clients: str = "") -> None:
        self.process = ProcessPoolExecutor(1)
        self(demo.start, cache, decorated, clients)

    def __call__(self, function: Callable[..., Any], *args: object) -> Any:
        return self.process.submit(function, *args).result()


def turn(work: str, contenders: dict[str, Contender]) -> dict[str, list[float]]:
    """The ms of a call in Django, PostgreSQL and round trips to Redis.  The values must agree."""
    spent: dict[str, list[list[float]]] = {name: [] for name in contenders}
    for url in demo.PATHS:
        values = set()
        for name in random.sample(list(contenders), len(contenders)):
            before = list(map(cpu, SERVERS))
            seconds, asking, value = contenders[name](demo.timed, work, url)
            postgres, redis = map(cpu_since, SERVERS, before)
            spent[name].append([seconds, postgres, redis + asking])
            values.add(value)
        assert len(values) == 1, f"the {work} of {url} differs from that without a cache"
    return {name: [1000 * statistics.mean(part) for part in zip(*calls)]
            for name, calls in spent.items()}


def compare(title: str, work: str, contenders: dict[str, Contender]) -> None:
    for _ in range(WARMING):
        turn(work, contenders)
    before = {name: each(demo.outcomes) for name, each in contenders.items()}
    turns = [turn(work, contenders) for _ in range(int(sys.argv[1]))]
    print(f"\n### {title}\n\n| | CPU, ms: Django | PostgreSQL | Redis, at both ends"
          " | x the CPU | without Redis | x the calls | round trips: PostgreSQL | Redis"
          " | outcomes |\n" + "|---" * 10 + "|")
    for name, contender in contenders.items():
        outcomes = dict(contender(demo.outcomes) - before[name])
        parts = map(statistics.median, zip(*(each[name] for each in turns)))
        costs = [sum(each[name]) / sum(each["no cache"]) for each in turns]
        own = [sum(each[name][:2]) / sum(each["no cache"][:2]) for each in turns]
        print("|", " | ".join([
            name, *(f"{ms:.2f}" for ms in parts), spread(costs), spread(own),
            spread([1 / x for x in costs]),
            *(f"{trips:.1f}" for trips in contender(demo.round_trips, work)), str(outcomes)]),
            "|", flush=True)


def spread(ratios: list[float]) -> str:
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def each_client(name: str, cache: dict[str, Any], decorated: bool = False) -> dict[str, Contender]:
    """This client, and that of BENCH_BESIDE with entries of its own."""
    both = {name: Contender(cache, decorated)}
    if other := os.environ.get("BENCH_BESIDE"):
        both[name + ", the other client"] = Contender(
            {**cache, "OPTIONS": {**cache.get("OPTIONS", {}), "release": "other"}}, decorated,
            other)
    return both


def main() -> None:
    asking = each_client("querysets", {"MODELS": ["*"], "SNAPSHOT": False})
    asking["querysets"](demo.install)
    plain = Contender()
    options = {"tenant": demo.tenant, "user": None, "release": "this"}
    told = each_client("decorated", {"WATCH": ["*"], "SNAPSHOT": False, "OPTIONS": options},
                       decorated=True)
    limit = Contender({"MODELS": ["*"], "SNAPSHOT": False})
    limit(demo.answer_from_dictionary)
    compare("Pages", "page", {
        "no cache": plain, **asking,
        **each_client("querysets, snapshot", {"MODELS": ["*"], "SNAPSHOT": True}),
        "querysets from a dictionary": limit, **told})
    for title, work in (("A miss of a function that renders a page", "rendering"),
                        ("A miss of a function that reads one row", "title"),
                        ("A hit of that function", "hit")):
        compare(title, work, {"no cache": plain, **told})
    lines = told["decorated"](demo.imported_lines)
    print(f"\nThe process with decorators has imported {lines} lines of mlcache.")


if __name__ == "__main__":
    main()
