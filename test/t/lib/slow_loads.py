"""slow_loads.py CONNINFO CACHE: the cases of 044_slow_loads.pl, as a line of JSON each."""
import json
import os
import random
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg2

from mlctest import until

CONNINFO, CACHE = sys.argv[1:]
LONG = bool(os.environ.get("MLC_LONG"))
HITS = ("L1", "L2")
QUERY = "SELECT public.report(sales, seconds) AS sales FROM public.shop WHERE id = $1"
WAYS = {
    "get": "mlcache.get('report:{0}')",
    "mget": "(SELECT min(value) FROM mlcache.mget(ARRAY['report:{0}']))",
    "fetch": "mlcache.fetch('r', '{1}', ARRAY['{0}'], tags => ARRAY['t{0}'])->0->>'sales'",
    "query": "mlcache.query('{1}', ARRAY['{0}'])->0->>'sales'",
}
if CACHE == "stamps":
    del WAYS["get"], WAYS["mget"]
GATES = "SET mlcache.fault_points = 'get-snapshot=wait, fetch-before-run=wait'"
STOPPED_CLOCK = "SET mlctest.deadlines = none"
GATE_LOCKS = ("SELECT pg_advisory_lock(classid, objid) FROM unnest("
              "'{get-snapshot, fetch-before-run}'::text[]) name, mlcache.fault_lock(name)")
BUSY_LOCK = "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('get-busy')"
pool = ThreadPoolExecutor(64)
ids = iter(range(1, 100))


class Session:
    def __init__(self, *setup):
        self.connection = psycopg2.connect(CONNINFO)
        self.connection.autocommit = True
        self.pid = self.connection.get_backend_pid()
        for sql in ("SET statement_timeout = '100 s'", *setup):
            self(sql)

    def __call__(self, sql):
        cursor = self.connection.cursor()
        cursor.execute(sql)
        return cursor.description and cursor.fetchone()[0]

    def read(self, way, row):
        """The value, and where it came from."""
        value = int(self("SELECT " + WAYS[way].format(row, QUERY)))
        return value, self("SELECT source FROM mlcache.last_read()")

    def start(self, way, row, waits_for):
        """Begins a read, and returns its future once it waits in this way."""
        return self.await_state(pool.submit(self.read, way, row), waits_for)

    def await_state(self, future, waits_for):
        until(lambda: future.done() or admin(
            f"SELECT wait_event_type FROM pg_stat_activity WHERE pid = {self.pid}") == waits_for,
            f"a wait of the type {waits_for}")
        return future


def check(name, ok, seen):
    print(json.dumps({"name": name, "ok": bool(ok), "seen": repr(seen)}), flush=True)


def change(row, columns="sales = sales + 1"):
    """Returns the row's sales, once no cache has older ones."""
    sales = admin(f"UPDATE shop SET {columns} WHERE id = {row} RETURNING sales")
    admin(f"SELECT mlcache.invalidate_tag('t{row}')")
    if CACHE != "stamps":
        assert admin("SELECT mlcache.wait_applied(mlcache.last_commit_version(), '100 s')")
    return sales


def new_row(seconds=0):
    change(row := next(ids), f"seconds = {seconds}")
    return row


def set_up():
    admin("""
        CREATE EXTENSION IF NOT EXISTS mlcache;
        CREATE TABLE shop (id int PRIMARY KEY, sales int, seconds float8);
        INSERT INTO shop SELECT n, 0, 0 FROM generate_series(1, 100) n;
        CREATE FUNCTION report(int, float8) RETURNS text STABLE LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_sleep($2); RETURN $1; END';
        CREATE TABLE quick (id int PRIMARY KEY)""")
    admin("SELECT mlcache.watch('shop')")
    if CACHE != "stamps":
        admin(f"SELECT mlcache.attach('shop', 'report:{{id}}', loader => '{QUERY}')")
        admin("SELECT mlcache.attach('quick', 'quick:{id}')")
    for way in WAYS:
        until(lambda: admin.read(way, 100)[1] in HITS, f"a hit of {way}")


def stampedes(seconds):
    """All ways at once, each on a row of its own.  With a clock, a stall would end the waiting."""
    rows = {way: new_row(seconds) for way in WAYS}
    readers = {way: [Session(STOPPED_CLOCK) for _ in range(16)] for way in WAYS}
    first = {way: pool.submit(readers[way][0].read, way, rows[way]) for way in WAYS}
    for way in WAYS:
        source = first[way].result()[1]
        check(f"{way} caches a first load of {seconds} s", source == "load", source)
    for row in rows.values():
        change(row)
    reads = {way: [pool.submit(each.read, way, rows[way]) for each in readers[way]] for way in WAYS}
    for way in WAYS:
        seen = [read.result() for read in reads[way]]
        check(f"16 readers by {way} cause at most two loads of {seconds} s",
              {value for value, _ in seen} == {1}
              and sum(source not in HITS for _, source in seen) <= 2, seen)
    return rows


def waits_follow_loads(rows):
    """The rows' loads have taken a second.  Now they take no time, but one hangs."""
    keeper, reads = Session(GATE_LOCKS), {}
    for row in rows.values():
        change(row, "seconds = 0")
    for way, row in rows.items():
        loading = Session(GATES).start(way, row, "Lock")
        reads[way] = loading, pool.submit(Session("SET statement_timeout = '1 s'").read, way, row)
    for way, (_, waiting) in reads.items():
        seen = waiting.exception()
        check(f"{way}: a reader waits for as long as loads have taken",
              isinstance(seen, psycopg2.errors.QueryCanceled), seen)
    keeper.connection.close()
    for loading, _ in reads.values():
        loading.result()


def overtaken(way, point):
    """Without Redis.  One reader has missed, and another loads the key before it goes on."""
    def source(*switches):
        row = new_row()
        keeper = Session("SELECT pg_advisory_lock(classid, objid)"
                         f" FROM mlcache.fault_lock('{point}')")
        points = ", ".join((f"{point}=wait", *switches))
        late = Session(f"SET mlcache.fault_points = '{points}'").start(way, row, "Lock")
        until(lambda: keeper.read(way, row)[1] in HITS, "a hit of the other reader")
        keeper.connection.close()
        return late.result()[1]

    seen = source(), source("lease-second-look=skip")
    check(f"{way}: a reader takes what came after its miss, by a second look, at {point}",
          seen[0] in HITS and seen[1] not in HITS, seen)


def gated(way, *settings):
    """A row, a session that holds the gate, and a loader that waits there with its future."""
    row, keeper, loader = new_row(), Session(GATE_LOCKS), Session(GATES, *settings)
    return row, keeper, loader, loader.start(way, row, "Lock")


def patient():
    return Session("SET mlcache.lease_wait = '1 h'")


def without(safeguard):
    return f"{GATES[:-1]}, {safeguard}=skip'"


def would_wait(reader, call):
    """Would the reader wait for the load of another?"""
    reader("SET mlcache.fault_points = 'get-busy=error'")
    error = pool.submit(reader, f"SELECT {call}").exception()
    assert error is None or "get-busy" in str(error), error
    return error is not None


def endings(way):
    for ending in ("cancel", "terminate"):
        row, keeper, loader, _ = gated(way, "SET mlcache.lease_timeout = '1 h'")
        waiting = patient().start(way, row, "Extension")
        admin(f"SELECT pg_{ending}_backend({loader.pid})")
        seen = waiting.result()
        check(f"{way}: a waiter takes over after pg_{ending}_backend()", seen == (0, "load"), seen)
        keeper.connection.close()

    row, keeper, _, loading = gated(way, "SET mlcache.lease_timeout = '1 h'")
    waiter = patient()
    waiter("SET statement_timeout = '200 ms'")
    seen = pool.submit(waiter.read, way, row).exception()
    check(f"{way}: a wait ends at statement_timeout",
          isinstance(seen, psycopg2.errors.QueryCanceled), seen)
    keeper("SET mlcache.lease_wait = '1 h'")
    seen = keeper.read(way, row)
    check(f"{way}: the holder of a lock that the loader needs does not wait", seen[0] == 0, seen)
    keeper.connection.close()
    loading.result()

    row, keeper, _, loading = gated(way, "SET mlcache.lease_timeout = '1 h'")
    seen = [Session(*setting).read(way, row) for setting in (["SET mlcache.lease_wait = 0"], [])]
    check(f"{way}: nobody waits for ever for a load that hangs",
          not loading.done() and seen[0][0] == seen[1][0] == 0, seen)
    keeper.connection.close()


def endings_without_safeguards():
    row, keeper, loader, _ = gated("fetch", without("lease-exit"),
                                   "SET mlcache.lease_timeout = '1 h'")
    reader = Session()    # a later one could get the loader's PGPROC, and take the load for its own
    assert admin(f"SELECT pg_terminate_backend({loader.pid}, 100000)")
    keeper.connection.close()
    seen = would_wait(reader, WAYS["fetch"].format(row, QUERY))
    check("without the callback at exit, a loader that has died is waited for", seen, seen)
    Session("SET mlcache.lease_wait = 0").read("fetch", row)    # uses up the ticket that is kept

    row, keeper, _, loading = gated("fetch", "SET mlcache.lease_timeout = '1 h'")
    keeper(f"{without('lease-deadlock')}; SET mlcache.lease_wait = '1 h';"
           "SET statement_timeout = '500 ms'")
    seen = pool.submit(keeper.read, "fetch", row).exception()
    check("without a look at its locks, a reader waits for the loader that waits for it",
          isinstance(seen, psycopg2.errors.QueryCanceled), seen)
    keeper.connection.close()
    loading.result()


def change_ends_lease():
    row, keeper, _, loading = gated("get")
    waiting = patient().start("get", row, "Extension")
    change(row)
    seen = [waiting.result()[0]]
    keeper.connection.close()
    seen += [loading.result()[0], admin.read("get", row)[0]]
    check("a change frees the waiters, and keeps the old load out", seen == [1, 0, 1], seen)


def lease_is_kept():
    def among_quick_ones(*settings):
        row, keeper, _, loading = gated("get", *settings)
        admin(f"SELECT count(mlcache.get('quick:' || {row} * 10000 + n))"
              " FROM generate_series(1, 10000) n")
        keeper.connection.close()
        return [loading.result(), admin.read("get", row)]

    seen = among_quick_ones()
    check("a slow load keeps its ticket among many quick ones",
          seen == [(0, "load"), (0, "L1")], seen)
    seen = among_quick_ones(without("lease-keep-ticket"))
    check("and would lose it otherwise", seen == [(0, "load"), (0, "load")], seen)


def waiting_for(sessions, *events):
    pids = admin("SELECT coalesce(array_agg(pid), '{}') FROM pg_stat_activity"
                 f" WHERE wait_event = ANY (ARRAY{list(events)})")
    return [session for session in sessions if session.pid in pids]


def loading_now(sessions):
    return waiting_for(sessions, "PgSleep")


def end_all(sessions):
    for session in sessions:
        admin(f"SELECT pg_terminate_backend({session.pid})")


def behind_endless_load(way, *settings):
    """A row, its loader and four waiters."""
    row, loader = new_row(1000), Session("SET mlcache.lease_timeout = '1 h'")
    loader.start(way, row, "Timeout")
    waiters = [Session("SET mlcache.fault_points = 'get-busy=wait'", *settings) for _ in range(4)]
    keeper = Session(BUSY_LOCK)
    for waiter in waiters:
        waiter.start(way, row, "Lock")
    keeper.connection.close()
    return row, loader, waiters


def two_loads_only(way):
    """The other ways may notice a change only when the load ends."""
    for ending in ["cancel"] + ["change"] * (way in ("get", "mget")):
        row, loader, waiters = behind_endless_load(way, "SET mlcache.lease_timeout = '1 h'")
        everybody, loading = [loader, *waiters], [loader]
        for expected, claim in (1, "one waiter loads"), (3, "nobody waits for a third load"):
            if ending == "cancel":
                admin(f"SELECT pg_cancel_backend({loading[0].pid})")
            else:
                change(row)
            loading = settled(waiters, expected)
            check(f"{way}: after a {ending}, {claim}", len(loading) == expected, len(loading))
            waiters = [waiter for waiter in waiters if waiter not in loading]
        end_all(everybody)


def settled(waiters, least):
    """Those that load, once so many do and each of the others has chosen to wait on twice."""
    until(lambda: len(loading_now(waiters)) >= least, f"{least} loads at once")
    for _ in range(2):
        keeper = Session(BUSY_LOCK)
        until(lambda: len(waiting_for(waiters, "PgSleep", "advisory")) == len(waiters), "a pause")
        keeper.connection.close()
    return loading_now(waiters)


def stampede_with_a_write(way):
    row = new_row(0.1)
    first, *others = (Session("SET mlcache.lease_timeout = '1 h'") for _ in range(16))
    keeper = Session(GATE_LOCKS)
    first(GATES)
    reads = [first.start(way, row, "Lock")]
    for other in others:
        other(STOPPED_CLOCK)
        reads.append(other.start(way, row, "Extension"))
    if CACHE == "stamps":   # There invalidate_tag() counts as DDL, so no earlier call can store.
        admin(f"UPDATE shop SET sales = sales + 1 WHERE id = {row}")
    else:
        change(row)
    keeper.connection.close()
    seen = [read.result() for read in reads]
    check(f"16 readers by {way} and one write cause at most three loads",
          sum(source not in HITS for _, source in seen) <= 3, seen)


def lock_timeouts(way):
    row, keeper, _, loading = gated(way, "SET mlcache.lease_timeout = '1 h'")
    waiter = Session(GATES, "SET mlcache.lease_wait = '1 h'; SET lock_timeout = 10")
    seen = pool.submit(waiter.read, way, row).exception()
    check(f"{way}: behind a loader that waits for a lock, lock_timeout counts",
          isinstance(seen, psycopg2.errors.LockNotAvailable), seen)
    keeper.connection.close()
    loading.result()


def await_age(session, seconds):
    until(lambda: admin(f"SELECT now() - query_start > '{seconds} s' FROM pg_stat_activity"
                        f" WHERE pid = {session.pid}"), f"a load of {seconds} s", pause=0.1)


def first_slow_loads():
    """The key's loads so far were quick."""
    row, loader = new_row(), Session()
    waiters = [Session("SET lock_timeout = '3 s'") for _ in range(3)]
    loader.read("fetch", row)
    change(row, "seconds = 1000")
    loader.start("fetch", row, "Timeout")
    for waiter in waiters:
        pool.submit(waiter.read, "fetch", row)
    await_age(loader, 3.5)
    seen = len(loading_now(waiters))
    check("one reader joins a load that takes unusually long, and the others wait", seen == 1, seen)
    end_all([loader, *waiters])


def stale_throughout():
    admin(f"SELECT mlcache.attach('shop', 'kept:{{id}}', loader => '{QUERY}', stale => '1 h')")
    row, loader, reader = new_row(), Session(), Session("SET mlcache.fault_points = "
                                                        "'get-snapshot=error'")
    read = f"SELECT mlcache.get('kept:{row}')"
    until(lambda: admin(read) and admin("SELECT source FROM mlcache.last_read()") in HITS)
    change(row, "seconds = 1000, sales = 1")
    loader.await_state(pool.submit(loader, read), "Timeout")
    await_age(loader, 5.2)
    reading = pool.submit(reader, read)
    seen = reading.exception() or reading.result()
    check("stale serves every reader while a session's load is overdue", seen == "0", seen)
    end_all([loader])


def other_keys_of_a_batch():
    def outcome(*settings):
        slow, quick = new_row(1000), new_row()
        loader = Session("SET mlcache.lease_timeout = '1 h'", *settings)
        batch = f"SELECT count(*) FROM mlcache.mget('{{report:{slow}, report:{quick}}}')"
        loader.await_state(pool.submit(loader, batch), "Timeout")
        reader = Session(*["SET statement_timeout = '1.5 s'"] * len(settings))
        error = pool.submit(reader.read, "get", quick).exception()
        end_all([loader])
        return error

    seen = outcome(), outcome("SET mlcache.fault_points = 'lease-park=skip'")
    check("a reader does not wait for another key of an mget, since its own is parked",
          seen[0] is None and isinstance(seen[1], psycopg2.errors.QueryCanceled), seen)


def deadlines():
    """Two loads take longer than the default lease, and one's session has set just that."""
    sessions = Session(), Session("SET mlcache.lease_timeout = '5 s'")
    rows = [new_row(5.2) for _ in sessions]
    reads = [pool.submit(session.read, "get", row) for session, row in zip(sessions, rows)]
    seen = [read.result()[1] for read in reads]
    check("a load outlasts its deadline unless lease_timeout is set", seen == ["load", "row"], seen)


def crossed_mgets():
    rows = [new_row(0.3) for _ in range(4)]
    misses = "SELECT sum(misses) FROM mlcache.stat_rules"
    before = admin(misses)

    def read(session):
        keys = [f"report:{row}" for row in random.sample(rows, len(rows))]
        return session(f"SELECT count(value) FROM mlcache.mget(ARRAY{keys})")

    seen = list(pool.map(read, [Session(STOPPED_CLOCK) for _ in range(8)])), admin(misses) - before
    check("mgets of the same keys in any order share their loads",
          seen[0] == [4] * 8 and 4 <= seen[1] <= 8, seen)


def history():
    """No read may show less than what had been applied when it began."""
    row, floor, stale, hits = new_row(0.02), [0], [], []
    ways, is_over = list(WAYS), False

    def read(number):
        while not is_over:
            try:
                session = Session()
                while not is_over:
                    least = floor[0]
                    value, source = session.read(ways[number % len(ways)], row)
                    stale.extend([(value, least, source)] * (value < least))
                    hits.extend([value] * (source in HITS))
                    time.sleep(0.005)
            except (psycopg2.OperationalError, psycopg2.InterfaceError):
                continue
            except psycopg2.DatabaseError:
                assert session.connection.closed

    readers = [pool.submit(read, number) for number in range(8)]
    try:
        for turn in range(500 if LONG else 25):
            floor[0] = change(row)
            time.sleep(random.uniform(0, 0.04))
            admin(f"SELECT count(pg_{random.choice(['cancel', 'terminate'])}_backend(pid))"
                  " FROM (SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' LIMIT 1) s")
            if turn % 5 == 0:
                until(lambda: floor[0] in hits, "a hit of the latest value")
    finally:
        is_over = True
    for reader in readers:
        reader.result()
    check("slow loads, kills and writes give no stale read", not stale, stale[:10])


def crash():
    """Comes last, since it ends all sessions."""
    row, keeper, loader, _ = gated("get", "SET mlcache.lease_timeout = '1 h'")
    sleeping = pool.submit(keeper, "SELECT pg_sleep(100)")
    os.kill(loader.pid, signal.SIGKILL)
    assert sleeping.exception()
    seen = until(lambda: (read := Session().read("get", row))[1] in HITS and read,
                 "a hit after the crash", despite=(psycopg2.OperationalError,))
    check("a lease of an hour ends with kill -9", seen[0] == 0, seen)


admin = Session()
set_up()
for each_way in WAYS:
    endings(each_way)
    two_loads_only(each_way)
    stampede_with_a_write(each_way)
    lock_timeouts(each_way)
if CACHE != "cluster":
    first_slow_loads()
endings_without_safeguards()
history()
stampedes(0.03)
waits_follow_loads(stampedes(1))
if LONG:
    stampedes(10)
if CACHE in ("l1", "stamps"):
    for each_way in WAYS:
        overtaken(each_way, "lease-before-try")
        if CACHE == "l1":
            overtaken(each_way, "lease-before-ticket")
if CACHE != "stamps":
    change_ends_lease()
    crossed_mgets()
    other_keys_of_a_batch()
if CACHE == "l1":
    lease_is_kept()
if CACHE == "redis":
    deadlines()
    stale_throughout()
    crash()
