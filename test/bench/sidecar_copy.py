"""test/sidecar/run sidecar_copy [ROWS...]: the sidecar with a JSON file, beside a file of lines.

Each contender has a primary of its own, which it reads over TLS.  ROWS are the sizes of the first
copy.  The sidecar needs PostgreSQL 18 or later.
"""
import contextlib
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from mlctest import PATIENCE, until
from sidecar import delays
from world import WORK, Primary, Sidecar, cache, fill, tool

TURNS = int(os.environ.get("BENCH_REPETITIONS", "3"))
PARTS = os.environ.get("BENCH_PARTS", "following start")
SIZES = sorted(map(int, sys.argv[1:])) or [100_000, 1_000_000]
TABLES = ["t", *(f"t{number}" for number in range(2, 31))]
ROWS = 10_000                   # of the table "t"; the others are empty
IDLE_SECONDS = 30
COMMITS, RATE = 5000, 1000      # of the load; the rate is per second
MB = 1 << 20

NONE, LINES, JSON = "No sidecar", "File of lines", "JSON file"
# One contender's repeated deletions must not reach the keys of the next.
PREFIXES = {NONE: "none:", LINES: "lines:", JSON: "json:"}
BOOK_LINES = "book book/{id}\ncategory category/{id}"
BOOK_JSON = [
    {"relation": "book", "key": "book/{id}"},
    {"relation": "category", "key": "category/{id}"},
    {"relation": "book", "key": "list/{category_id}"},
    {"key": "page/{id}",
     "query": "SELECT b.*, c.name FROM book b JOIN category c ON c.id = b.category_id"
              " WHERE b.id = {id}"},
]


# The processes, as /proc shows them

def read_proc(pid, name):
    """Returns an empty text if the process has ended."""
    try:
        return pathlib.Path(f"/proc/{pid}/{name}").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def family(pid):
    """Returns the process and all its descendants."""
    children = read_proc(pid, f"task/{pid}/children").split()
    return [pid, *(member for child in children for member in family(child))]


def cpu_ms(primary):
    """Returns the CPU time of all processes of the primary, including those that have ended."""
    postmaster = (primary.dir / "postmaster.pid").read_text().split()[0]
    while True:
        members = family(postmaster)
        living = [read_proc(pid, "schedstat") for pid in members]
        cutime, cstime = read_proc(postmaster, "stat").rpartition(")")[2].split()[13:15]

        # A process that has ended meanwhile could be counted twice, or not at all.
        if all(living) and family(postmaster) == members:
            ended_ms = 1000 * (int(cutime) + int(cstime)) / os.sysconf("SC_CLK_TCK")
            return ended_ms + sum(int(text.split()[0]) for text in living) / 1e6


def private_bytes(sidecar):
    """Returns the sum of RssAnon, which leaves out shared buffers and the kernel's page cache."""
    statuses = "".join(read_proc(pid, "status") for pid in family(sidecar.process.pid))
    return 1024 * sum(map(int, re.findall(r"RssAnon:\s*(\d+)", statuses)))


def disk_bytes(sidecar):
    """Files vanish while du runs, so its exit status is ignored."""
    du = subprocess.run(["du", "-sB1", sidecar.dir], capture_output=True, text=True)
    return int(du.stdout.split()[0]) if du.stdout else 0


# The servers

def start_primary():
    primary = Primary()
    if primary.sql("SELECT current_setting('output_plugin_libraries', true)", user="postgres"):
        primary.sql("ALTER SYSTEM SET output_plugin_libraries = pgoutput, wal2json",
                    user="postgres")
    primary.set("autovacuum", "off")
    primary.set("max_slot_wal_keep_size", "2GB")
    return primary


def publish(primary, tables):
    primary.sql(f"CREATE PUBLICATION mlcache FOR TABLE {', '.join(tables)}"
                " WITH (publish_via_partition_root = true)")


def json_file(rules):
    return json.dumps([{**rule, "action": "delete"} for rule in rules])


def start_with_tables():
    primary = start_primary()
    columns = ", ".join(f"c{number} text" for number in range(3, 21))
    for table in TABLES:
        primary.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, {columns})")
    primary.sql("INSERT INTO t SELECT i, 0, md5(i::text) FROM generate_series(1, %s) i", ROWS)
    primary.sql("VACUUM ANALYZE", user="postgres")
    return primary


def await_last_purge(sidecar, key):
    """The purge at the start is repeated two seconds later, so a key must outlast that."""
    def key_stays():
        fill(key)
        time.sleep(3)
        return cache.delete(key)

    sidecar.healthy()
    until(key_stays, "the end of the purges")


# The measurements

def idle_ms(primaries):
    """All primaries are idle during the same seconds."""
    before = {name: cpu_ms(primary) for name, primary in primaries.items()}
    time.sleep(IDLE_SECONDS)
    return {name: cpu_ms(primary) - before[name] for name, primary in primaries.items()}


def load_ms(primary, prefix):
    """Returns the primary's CPU time for the load, until the key of its last change has gone."""
    script = WORK / "load.sql"
    script.write_text(f"\\set id random(1, {ROWS - 1})\n"
                      "UPDATE t SET n = n + 1 WHERE id = :id;\n")
    unchanged, last = f"{prefix}t:0", f"{prefix}t:{ROWS}"
    fill(unchanged, last)
    before = cpu_ms(primary)
    tool("pgbench", "-h", primary.dir, "-f", script,
         *f"-p {primary.port} -U app -n -M prepared -t {COMMITS} -R {RATE} shop".split())
    primary.sql("UPDATE t SET n = n + 1 WHERE id = %s", ROWS)
    if prefix != PREFIXES[NONE]:
        until(lambda: not cache.exists(last), "the last deletion")
    took = cpu_ms(primary) - before
    assert cache.delete(unchanged), "the rule was purged"
    return took


def first_start(primary, rules):
    """Returns a new sidecar, its seconds until health, and its peaks of disk and memory."""
    def peak(measure, pause):
        largest = 0
        while is_starting:
            largest = max(largest, measure(sidecar))
            time.sleep(pause)
        return largest

    began, is_starting = time.monotonic(), True
    sidecar = Sidecar(primary, rules)
    with ThreadPoolExecutor() as pool:
        disk, memory = pool.submit(peak, disk_bytes, 0.2), pool.submit(peak, private_bytes, 0.02)
        try:
            until(lambda: not sidecar.complaint(), "the first copy", 10 * PATIENCE, pause=0.1)
            seconds = time.monotonic() - began
        finally:
            is_starting = False
    return sidecar, seconds, disk.result(), memory.result()


def print_row(title, cells):
    print(f"| {title} | {' | '.join(cells.get(name, '') for name in (NONE, LINES, JSON))} |",
          flush=True)


def measure_following():
    primaries = {name: start_with_tables() for name in (NONE, LINES, JSON)}
    publish(primaries[JSON], TABLES)
    files = {
        LINES: "\n".join(f"{table} {PREFIXES[LINES]}{table}:{{id}}" for table in TABLES),
        JSON: json_file({"relation": table, "key": f"{PREFIXES[JSON]}{table}:{{id}}"}
                        for table in TABLES),
    }
    sidecars = {name: Sidecar(primaries[name], rules) for name, rules in files.items()}
    for name, sidecar in sidecars.items():
        await_last_purge(sidecar, f"{PREFIXES[name]}t:1")
    idle = idle_ms(primaries)

    waits, loads = {name: [] for name in sidecars}, {name: [] for name in primaries}
    for _ in range(TURNS):
        for name, primary in primaries.items():
            if name in sidecars:
                with contextlib.closing(primary.connect()) as session:
                    waits[name] += delays(session, f"{PREFIXES[name]}t")
            loads[name].append(load_ms(primary, PREFIXES[name]))
    for sidecar in sidecars.values():
        assert not sidecar.complaint()
    for server in *sidecars.values(), *primaries.values():
        server.stop()

    print_row("From commit to deletion, median and 99th percentile", {
        name: f"{statistics.median(ms):.1f} ms, {statistics.quantiles(ms, n=100)[-1]:.1f} ms"
        for name, ms in waits.items()})
    print_row(f"The primary's CPU time in {IDLE_SECONDS} idle seconds",
              {name: f"{ms:.0f} ms" for name, ms in idle.items()})
    print_row(f"The primary's CPU time for {COMMITS:,} commits",
              {name: f"{statistics.median(ms):.0f} ms" for name, ms in loads.items()})


def measure_first_starts():
    primary = start_primary()
    primary.sql("""
        CREATE TABLE category (id int PRIMARY KEY, name text);
        INSERT INTO category SELECT i, md5(i::text) FROM generate_series(0, 4999) i;
        CREATE TABLE book (id int PRIMARY KEY, category_id int, title text, cost int, blurb text);
        CREATE INDEX ON book (category_id)""")
    publish(primary, ["book", "category"])
    notes = []
    for had, rows in zip([0, *SIZES], SIZES):
        primary.sql("INSERT INTO book SELECT i, mod(i, 5000), md5(i::text), i,"
                    " repeat(md5(i::text), 10) FROM generate_series(%s, %s) i", had + 1, rows)
        primary.sql("VACUUM ANALYZE", user="postgres")
        primary.sql("CHECKPOINT", user="postgres")
        cells = {}
        for name, rules in (LINES, BOOK_LINES), (JSON, json_file(BOOK_JSON)):
            sidecar, seconds, disk, memory = first_start(primary, rules)
            cells[name] = f"{seconds:.1f} s, {disk / MB:.0f} MB, {memory / MB:.0f} MB"
            if name == JSON:
                assert sidecar.sql("SELECT count(*) FROM book") == rows
                size = f"SELECT pg_total_relation_size('book') / {MB}"
                notes.append(f"{rows:,} rows take {primary.sql(size)} MB with their indexes,"
                             f" and {sidecar.sql(size)} MB in the copy.")
            sidecar.stop()
        print_row(f"First start at {rows:,} rows: time, disk, memory", cells)
    print("", *notes, sep="\n")


def version_of(variable):
    command = [f"{os.environ[variable]}/postgres", "--version"]
    return re.findall(r"\d[\w.]*", subprocess.check_output(command, text=True))[0]


def main():
    own, primary = version_of("MLC_PG_BINDIR"), version_of("MLC_PRIMARY_BINDIR")
    if int(re.match(r"\d+", own)[0]) < 18:
        sys.exit(f"A sidecar with a JSON file needs PostgreSQL 18 or later, and this is {own}.")
    print(f"The sidecars run on PostgreSQL {own}, and the primaries on {primary}.\n")
    print(f"| | {NONE} | {LINES} | {JSON} |\n|---|---|---|---|", flush=True)
    if "following" in PARTS:
        measure_following()
    if "start" in PARTS:
        measure_first_starts()


main()
