"""What operations cost on one Redis and on clusters, and a master's CPU time under steady load.

Started by cluster_costs.  Each line of BENCH_SETUPS has the host and port of a PostgreSQL, and
the ports of its Redis servers.  BENCH_CASES is a regular expression that chooses rows.
"""
import os
import re
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Callable, Iterable, TypeVar

import mlcache
import psycopg2
import redis
from mlctest import until

SLOTS = 16384
ROWS = 1000
REPETITIONS = int(os.environ.get("BENCH_REPETITIONS", "7"))
CASES = re.compile(os.environ.get("BENCH_CASES", ""))
RATE = int(os.environ.get("BENCH_RATE", "1000"))    # commits a second under steady load
TURNS = 3
TURN_SECONDS = 2
IDLE_SECONDS = 5
SETTLE = 0.03       # seconds in which the publications after a commit arrive

Cost = tuple[float, ...]    # commands, round trips, microseconds of CPU
Reading = TypeVar("Reading")


class Setup:
    """A PostgreSQL, and one Redis or the masters of a cluster."""

    def __init__(self, line: str) -> None:
        host, port, *ports = line.split()
        self.conninfo = f"host={host} port={port}"
        self.nodes = [redis.Redis("127.0.0.1", int(port), decode_responses=True) for port in ports]
        self.pids = [node.info("server")["process_id"] for node in self.nodes]
        self.title = f"{len(ports)} masters" if len(ports) > 1 else "One Redis"
        self.connection = psycopg2.connect(self.conninfo)
        self.connection.autocommit = True
        if len(ports) > 1:
            self.form_cluster(ports)
        self.sql(f"""CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                     OPTIONS (url 'redis://127.0.0.1:{ports[0]}', cluster '{len(ports) > 1}')""")
        self.prepare(table("item", "attach('item', 'item:{id}')"))
        client = redis.RedisCluster if len(ports) > 1 else redis.Redis
        self.redis = client("127.0.0.1", int(ports[0]), socket_timeout=10)
        self.cache = mlcache.Cache(self.redis, self.connection)

    def form_cluster(self, ports: list[str]) -> None:
        count = len(ports)
        bus = self.nodes[0].config_get("cluster-port")["cluster-port"]
        for n, node in enumerate(self.nodes):
            node.execute_command("CLUSTER", "SET-CONFIG-EPOCH", n + 1)
            node.execute_command("CLUSTER", "ADDSLOTSRANGE",
                                 SLOTS * n // count, SLOTS * (n + 1) // count - 1)
        for node in self.nodes[1:]:
            node.execute_command("CLUSTER", "MEET", "127.0.0.1", ports[0], bus)
        until(lambda: all("cluster_state:ok" in node.execute_command("CLUSTER", "INFO")
                          for node in self.nodes))

    def sql(self, statement: str) -> Any:
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None

    def commit(self, statement: str) -> None:
        self.sql(statement)
        if not self.sql("SELECT mlcache.wait_applied(mlcache.last_commit_version(), '1 min')"):
            sys.exit(f"not applied: {statement}")

    def prepare(self, statement: str) -> None:
        self.commit(statement)
        until(lambda: self.sql("SELECT bool_and(state = 'armed') FROM mlcache.stat_servers"))

    def cpu(self) -> float:
        """Microseconds of all threads of all Redis servers."""
        files = [file for pid in self.pids
                 for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
        return sum(int(file.read_text().split()[0]) for file in files) / 1000

    def counts(self) -> list[int]:
        stats = [node.info("stats") for node in self.nodes]
        return [sum(each[name] for each in stats)
                for name in ("total_commands_processed", "total_reads_processed")]

    def cost(self, work: Callable[[], object]) -> Cost:
        """Without the one INFO at each server that falls between the two readings."""
        counts, began = self.counts(), self.cpu()
        work()
        cpu = self.cpu() - began
        return *(now - was - len(self.nodes) for was, now in zip(counts, self.counts())), cpu

    def calls(self) -> Counter[str]:
        calls: Counter[str] = Counter()
        for node in self.nodes:
            for name, stats in node.info("commandstats").items():
                calls[name.removeprefix("cmdstat_")] += stats["calls"]
        return calls

    def commands(self, work: Callable[[], object]) -> Counter[str]:
        """The commands that cost() counts, by name."""
        before = self.calls()
        work()
        return self.calls() - before - Counter(info=len(self.nodes))


def table(name: str, rule: str) -> str:
    return f"""CREATE TABLE {name} (id int PRIMARY KEY, n int, kind int);
               INSERT INTO {name} SELECT id, 0, id % 100 FROM generate_series(1, {ROWS}) id;
               SELECT mlcache.{rule}"""


def keys(prefix: str, count: int) -> str:
    return f"ARRAY(SELECT '{prefix}:' || generate_series(1, {count}))"


@dataclass
class Case:
    """One row.  "$n" in its statement counts the repetitions."""

    title: str
    work: str | Callable[[Setup], object]
    before: str = ""
    after: str = ""
    writes: bool = True
    warm_up: float = 0      # seconds

    def run(self, setup: Setup, n: int) -> None:
        if callable(self.work):
            self.work(setup)
        elif self.writes:
            setup.commit(self.work.replace("$n", str(n)))
            time.sleep(SETTLE)
        else:
            setup.sql(self.work.replace("$n", str(n)))


def commit_under(title: str, name: str, options: str, rows: str = "id = $n",
                 warm_up: float = 0) -> Case:
    return Case(title, f"UPDATE {name} SET n = n + 1 WHERE {rows}",
                table(name, f"attach('{name}', {options})"),
                f"DROP TABLE {name}", warm_up=warm_up)


def read(title: str, work: str | Callable[[Setup], object], before: str = "") -> Case:
    return Case(title, work, before, writes=False)


def lock_as_program(setup: Setup) -> None:
    namespace = setup.sql("SELECT mlcache.lock_namespace()")
    key, node = f"mlc:lock:{namespace}", setup.redis
    if isinstance(node, redis.RedisCluster):
        node = node.get_redis_connection(node.get_node_from_key(key))
    for function, *more in ("mlc_lock", "X", 60000, 0), ("mlc_renew", 60000), ("mlc_unlock",):
        node.execute_command("FCALL", function, 1, key, namespace, "p", "program", *more)


OPERATIONS = [
    read("Hit: `get`", "SELECT mlcache.get('item:1')"),
    read("Hit: `fetch`", "SELECT mlcache.fetch('one', 'SELECT 1')"),
    read("Hit: `query`", "SELECT mlcache.query('SELECT n FROM seen WHERE id = 1')",
         table("seen", "watch('seen')")),
    read("Miss: `get`", "SELECT mlcache.get('item:' || 500 + $n)"),
    read("Miss: `get_or_load`", lambda setup: setup.cache.get_or_load(
        f"loaded:{time.monotonic_ns()}", "SELECT 1")),
    read("`mget`, 100 hits", f"SELECT count(value) FROM mlcache.mget({keys('item', 100)})"),
    read("`mget`, 100 misses", "SELECT count(value) FROM mlcache.mget("
         "ARRAY(SELECT 'item:' || 10000 + 100 * $n + generate_series(1, 100)))"),
    read("`get_many`, 100 hits",
         lambda setup: setup.cache.get_many([f"item:{n}" for n in range(1, 101)])),
    read("Lock and release",
         "SELECT mlcache.lock_acquire('l'); SELECT mlcache.lock_release('l')"),
    read("A program's lock, renewal and release", lock_as_program),
    Case("Commit: `invalidate`", "UPDATE item SET n = n + 1 WHERE id = $n"),
    Case("Commit: watched table, and a load", lambda setup: (
        setup.commit("UPDATE watched SET n = n + 1 WHERE id = 1"),
        setup.sql("SELECT mlcache.query('SELECT n FROM watched WHERE id = 1')"),
        time.sleep(SETTLE)),
         table("watched", "watch('watched')")),
    Case("Commit: document", "UPDATE part SET n = n + 1 WHERE id = $n",
         table("part", "attach_query('page:{id}', 'SELECT * FROM part WHERE id = {id}')"),
         "DROP TABLE part CASCADE"),
    commit_under("Commit: `update`", "upd", "'upd:{id}', action => 'update'"),
    commit_under("Commit: `replicate`", "rep", "'rep:{id}', action => 'replicate'", warm_up=1),
    commit_under("Commit: `refresh`", "ref", "'ref:{id}', action => 'refresh'"),
    commit_under("Commit: weak", "weak", "'weak:{id}', 'weak'"),
    commit_under("Commit: strong", "one", "'one:{id}', 'strong'"),
    commit_under("Commit: strong, 100 rows", "many", "'many:{id}', 'strong'", "id <= 100"),
    commit_under("Commit: tag `t:{id}`", "tagged", "tag => 't:{id}'", warm_up=3),
    Case("`set`", "SELECT mlcache.set('free:$n', 'x')"),
    Case("`invalidate`", "SELECT mlcache.invalidate('free:$n')"),
    Case("`invalidate_tag`", "SELECT mlcache.invalidate_tag('t:$n')"),
    Case("`invalidate_pattern`", "SELECT mlcache.invalidate_pattern('free:$n*')"),
    read("Audit, 1,000 keys", "SELECT count(*) FROM mlcache.audit('checked')",
         table("checked", "attach('checked', 'checked:{id}', action => 'replicate')")),
    Case("`merge`, flushed", lambda setup: (
        setup.sql("""SELECT mlcache.merge('sum:1', '{"n": 1}')"""),
        setup.commit("SELECT mlcache.flush('sums')"), time.sleep(SETTLE)),
         table("sums", """attach('sums', 'sum:{id}', merge => '{"n": "sum", "insert": true}')"""),
         "DROP TABLE sums"),
    Case("Commit: with the stream", "UPDATE item SET n = n + 1 WHERE id = $n",
         "ALTER SERVER redis OPTIONS (stream '1000')",
         "ALTER SERVER redis OPTIONS (DROP stream)", warm_up=1),
    commit_under("Commit: `delete`", "del", "'del:{id}', action => 'delete'"),
    Case("Commit: reach `part`", "UPDATE paged SET n = n + 1 WHERE id = $n",
         table("paged", "attach_query('kind:{k}:{p}', 'SELECT * FROM paged WHERE kind = {k} "
                        "ORDER BY id LIMIT 2 OFFSET 2 * {p}', 'delete')"),
         "DROP TABLE paged CASCADE"),
]

# The title, the table, the options of its rule, and whether commits wait.
LOADS = [("Commits that wait", "waiting", "", True),
         ("Commits that do not wait", "eventual", "", False),
         ("Strong commits", "strong", ", 'strong'", False),
         ("Commits that wait, under `delete`", "own", ", action => 'delete'", True)]


def medians(costs: Iterable[Cost]) -> Cost:
    return tuple(map(median, zip(*costs)))


def cell(cost: Iterable[float]) -> str:
    return "/".join(f"{figure:,.0f}" for figure in cost)


def print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def print_head(*cells: str) -> None:
    print()
    print_row(*cells)
    print("|---" * len(cells) + "|")


def measure(case: Case, setups: list[Setup],
            meter: Callable[[Setup, Callable[[], object]], Reading]) -> list[tuple[Reading, ...]]:
    """The readings of each setup.  The setups take turns, so each is quiet for most of the time."""
    for setup in setups:
        if case.before:
            setup.prepare(case.before)
        case.run(setup, 1)
    time.sleep(case.warm_up + SETTLE)
    turns = [[meter(setup, lambda: case.run(setup, 2 + n)) for setup in setups]
             for n in range(REPETITIONS)]
    for setup in setups:
        if case.after:
            setup.prepare(case.after)
    return list(zip(*turns))


def operations(setups: list[Setup]) -> None:
    print_head("Commands/round trips/µs of CPU", *(setup.title for setup in setups))
    if CASES.search("Idle second"):
        time.sleep(2)       # for what follows the first arming
        costs = [setup.cost(lambda: time.sleep(IDLE_SECONDS)) for setup in setups]
        print_row("Idle second", *(cell(each / IDLE_SECONDS for each in cost) for cost in costs))
    for case in OPERATIONS:
        if CASES.search(case.title):
            print_row(case.title, *map(cell, map(medians, measure(case, setups, Setup.cost))))


def by_name(runs: tuple[Counter[str], ...]) -> str:
    """The least count of each command, which leaves out what the relay sends by the clock."""
    least = {name: min(run[name] for run in runs) for name in sorted(runs[0])}
    return ", ".join(f"{name} {count}" for name, count in least.items() if count)


def commands(setups: list[Setup]) -> None:
    print_head("Commands", *(setup.title for setup in setups))
    for case in OPERATIONS:
        if CASES.search(case.title):
            print_row(case.title, *map(by_name, measure(case, setups, Setup.commands)))


def load(setup: Setup, name: str, waits: bool, seconds: int) -> Cost:
    """What a mean master does in a second.  The commits that were made in it follow."""
    script = f"\\set id random(1, {ROWS})\nUPDATE {name} SET n = n + 1 WHERE id = :id\n"
    command = [f"{os.environ['MLC_PG_BINDIR']}/pgbench", "-n", "-M", "prepared", "-c", "4",
               "-R", str(RATE), "-T", str(seconds), "-f", "-",
               f"{setup.conninfo} options='-c mlcache.synchronous_apply={waits}'"]
    made = f"SELECT sum(n) FROM {name}"
    before = setup.sql(made)
    cost = setup.cost(lambda: subprocess.run(command, input=script, text=True,
                                             capture_output=True, check=True))
    rate = (setup.sql(made) - before) / seconds
    return *(figure / seconds / len(setup.nodes) for figure in cost), rate


def steady(setups: list[Setup]) -> None:
    three, six = setups[1:]
    print_head(f"A master's second at {RATE:,} commits", three.title, six.title,
               "Ratio of CPU", "Lowest rate")
    for title, name, options, waits in LOADS:
        if not CASES.search(title):
            continue
        for setup in three, six:
            setup.prepare(table(name, f"attach('{name}', '{name}:{{id}}'{options})"))
            load(setup, name, waits, 1)
        turns = [(load(three, name, waits, TURN_SECONDS), load(six, name, waits, TURN_SECONDS))
                 for _ in range(TURNS)]
        print_row(title, *(cell(medians(runs)[:3]) for runs in zip(*turns)),
                  f"{median(b[2] / a[2] for a, b in turns):.2f}",
                  f"{min(run[3] for turn in turns for run in turn):,.0f}")


def main() -> None:
    known = {"operations": operations, "commands": commands, "steady": steady}
    parts = [known[name] for name in sys.argv[1:]]
    setups = [Setup(line) for line in os.environ["BENCH_SETUPS"].splitlines()]
    for part in parts or (operations, steady):
        part(setups)


main()
