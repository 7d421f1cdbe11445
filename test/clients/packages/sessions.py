"""A hit is what its own session would get: on each driver, directly and behind PgBouncer.

MLC_SEED chooses the random walk.  Scenarios are blocking code, on a greenlet for asyncio.
"""
import base64
import contextlib
import decimal
import functools
import itertools
import json
import os
import random
import select
import signal
import unittest
import uuid
from typing import Any, Callable, Iterator

import asyncpg
import psycopg
import psycopg2.extras
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.util import await_only, greenlet_spawn

import mlcache.sqlalchemy
from recorded import OPTIONS, URL, Case, entries
from mlctest import PATIENCE, main, quiesce, until
from rig import REDIS, applied, sql

POOLER = os.environ.get("MLC_POOLER", "")
SEED = int(os.environ.get("MLC_SEED", "1"))
STEPS = 600 if os.environ.get("MLC_LONG") else 50
NAME = "SELECT name FROM item WHERE id = 1"

applied("""
    CREATE EXTENSION pg_trgm;
    CREATE TABLE fact AS SELECT 'shoes' AS word, timestamptz '2026-01-01 20:00Z' AS at,
                                '1.10'::jsonb AS doc;
    CREATE TABLE visit (name text, value text, local bool);
    CREATE FUNCTION claim(name text) RETURNS text STABLE LANGUAGE plpgsql
        AS $$BEGIN RETURN current_setting('app.' || name, true); END$$;
    CREATE FUNCTION put(text, text, bool) RETURNS text STABLE LANGUAGE plpgsql
        AS $$BEGIN RETURN set_config(lower($1), $2, $3); END$$;
    CREATE FUNCTION run(text) RETURNS int LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; RETURN 1; END';
    CREATE PROCEDURE perform(text) LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; END';
    CREATE PROCEDURE commits(text) LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; COMMIT; END';
    CREATE FUNCTION visited() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN PERFORM set_config(NEW.name, NEW.value, NEW.local); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER visited AFTER INSERT ON visit INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION visited();
    GRANT USAGE ON SCHEMA other TO clerk;
    GRANT ALL ON fact, visit, item, maker, other.item TO clerk;
    SELECT mlcache.watch('fact')""")

READS = [NAME, "SELECT string_agg(body, ',' ORDER BY body) FROM note", *(
    f"SELECT {value} FROM fact" for value in (
        "current_setting('app.tenant', true)", "claim('tenant')", "at::text || 0.1::float4::float8",
        "current_user || ' ' || session_user", "similarity_op(word, 'shop')",
        "current_setting('application_name')"))]
VALUES = {"app.tenant": ["1", "2", ""], "role": ["clerk", "none"], "extra_float_digits": ["0", "1"],
          "session_authorization": ["clerk", sql("SELECT session_user")],
          "search_path": ["other, public", "public"], "timezone": ["Asia/Tokyo", "UTC"],
          "pg_trgm.similarity_threshold": ["0.1", "0.9"], "application_name": ["web", "job"],
          "datestyle": ["ISO, DMY", "ISO, MDY"]}
SETTERS = ["SET {scope} {name} = {list}", "RESET {name}", "SELECT set_config({arguments})",
           "SELECT put({arguments}) FROM fact", "INSERT INTO visit VALUES ({arguments})",
           "UPDATE maker SET name = name RETURNING put({arguments})"]
LOCKS = ["SELECT pg_advisory_xact_lock(1)::text", "LOCK item IN ROW SHARE MODE", "LOCK maker",
         "SELECT pg_try_advisory_xact_lock_shared(1, 2)", "SELECT 1 FROM maker FOR KEY SHARE",
         "SELECT 1 FROM maker WHERE id = 9 FOR UPDATE", "DELETE FROM maker WHERE id = 9",
         "UPDATE public.item SET name = md5(name)"]
CARRIERS = ["{}", "{}", "SELECT run($q${}$q$) FROM fact", "CALL perform($q${}$q$)",
            "DO $$BEGIN EXECUTE $q${}$q$; END$$"]


def walk(chance: random.Random) -> Iterator[tuple[str, bool]]:
    """Statements, and whether each gives its session a view of its own."""
    def setter() -> tuple[str, bool]:
        name, local = chance.choice([*VALUES, "app.tenant"]), chance.random() < 0.4
        value = chance.choice(VALUES[name])
        return chance.choice(CARRIERS).format(chance.choice(SETTERS).format(
            scope="LOCAL" if local else "", name=name, arguments=f"'{name}', '{value}', {local}",
            list=value if name == "search_path" else f"'{value}'")), False

    while True:
        yield setter()
        snapshot = chance.random() < 0.15
        yield "BEGIN" + " ISOLATION LEVEL REPEATABLE READ" * snapshot, snapshot
        yield from (setter(), ("SAVEPOINT s", snapshot), setter())
        if chance.random() < 0.6:
            yield chance.choice(CARRIERS).format(chance.choice(LOCKS)), True
        yield chance.choice(["RELEASE s", "ROLLBACK TO s"]), snapshot
        yield chance.choice(["COMMIT", "ROLLBACK"]), False
        yield from chance.choice([
            [], [("RESET ALL", False)], [("DISCARD ALL", False)], [("", False)],
            [("SELECT pg_advisory_lock(2)::text", True), ("SELECT pg_advisory_unlock(2)", False)],
            [("CREATE TEMP TABLE item AS TABLE other.item", True), ("DISCARD TEMP", False)]])


@contextlib.contextmanager
def relay_stopped() -> Iterator[None]:
    pid = sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache relay'"
              " AND datname = current_database()")
    until(lambda: sql("SELECT wait_event FROM pg_stat_activity WHERE pid = %s", pid) == "Extension")
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def scenario(function: Callable[[Any], None]) -> Any:
    @functools.wraps(function)
    async def test(self: Any) -> None:
        await greenlet_spawn(function, self)
    return test


class Keeping(asyncpg.Connection):
    def _maybe_gc_stmt(self, _: object) -> None:
        """asyncpg closes old statements between Parse and Bind, where a pooler changes sessions."""


class Engines(Case):
    driver, is_async, host = "psycopg", False, ""

    @contextlib.contextmanager
    def connected(self, database: str = "", prepares: bool = False,
                  **options: Any) -> Iterator[Any]:
        """Behind the pooler, "one" has one session, and "hasty" several that barely wait."""
        arguments: dict[str, Any] = {}
        if self.driver == "psycopg":
            arguments = {"prepare_threshold": 0 if prepares else None}
        elif self.driver == "asyncpg" and not prepares:
            arguments = {"prepared_statement_cache_size": 0, "statement_cache_size": 0,
                         "prepared_statement_name_func": lambda: uuid.uuid4().hex,
                         "connection_class": Keeping}
        engine = (create_async_engine if self.is_async else sa.create_engine)(
            f"postgresql+{self.driver}:///" + (self.host and f"{database or 'one'}?host={POOLER}"),
            poolclass=sa.NullPool, isolation_level="AUTOCOMMIT", connect_args=arguments, **options)
        self.cache = mlcache.sqlalchemy.install(engine, URL, OPTIONS)
        (self.addAsyncCleanup if self.is_async else self.addCleanup)(self.cache.close)
        with getattr(engine, "sync_engine", engine).connect() as self.connection:
            if self.host and not database:
                self.ask("DISCARD ALL")
            elif database and not self.host:
                self.ask("SET mlcache.synchronous_apply_timeout = 1")
            yield self.connection.connection.driver_connection

    def ask(self, text: str, **options: Any) -> Any:
        result = self.connection.exec_driver_sql(text, execution_options=options)
        return result.scalar() if result.returns_rows else None

    def hits(self) -> int:
        return int(self.cache.stats()["hits"])

    def cached(self, text: str = NAME) -> Any:
        before, values = self.hits(), []

        def is_hit() -> bool:
            values.append(self.ask(text))
            return self.hits() > before

        until(is_hit)
        return values[-1]


class Psycopg(Engines):
    @scenario
    def test_a_random_walk(self) -> None:
        chance, done = random.Random(f"{SEED} {type(self).__name__}"), []
        with self.connected():
            for _, (step, is_own) in zip(range(STEPS), walk(chance)):
                done.append(step)
                before = self.hits()
                if step:
                    self.ask(step)
                else:       # a new connection
                    self.connection.invalidate()
                    self.connection.rollback()
                self.assertEqual(self.hits(), before, step)
                if chance.random() < 0.5:
                    quiesce(sql)
                for read in chance.sample(READS, 4):
                    self.assertEqual(self.ask(read), self.ask(read, mlcache=False),
                                     (SEED, read, done[-20:]))
                self.assertFalse(is_own and self.hits() > before, (SEED, done[-20:]))
            self.ask("ROLLBACK")
            self.ask("DISCARD ALL")
        self.assertGreater(self.hits(), STEPS / 10)

    @scenario
    def test_a_recording_leaves_no_prepared_statement(self) -> None:
        if not self.host:
            with self.connected(prepares=True):
                self.cached()
                self.assertEqual(self.ask("SELECT count(*) FROM pg_prepared_statements"
                                          " WHERE statement ~ '[*]mlcache'"), 0)

    @scenario
    def test_a_commit_that_gives_up_is_seen_and_told_once(self) -> None:
        change = "UPDATE item SET name = name || '!'"
        with self.connected("hasty"), self.assertLogs("mlcache") as logs:
            for steps in ([change], [f"CALL commits($${change}$$)"], ["BEGIN", change, "COMMIT"],
                          ["SET DateStyle = 'ISO, DMY'", change],
                          ["BEGIN", change, "PREPARE TRANSACTION 'a'", "COMMIT PREPARED 'a'"]):
                old = self.cached()
                with relay_stopped():
                    for step in steps:
                        self.ask(step)
                    self.assertEqual(self.ask(NAME), old + "!", steps)
        self.assertEqual(["gave up" in line for line in logs.output], [True])

    @scenario
    def test_after_a_collision_the_other_row_is_found(self) -> None:
        insert = "INSERT INTO maker VALUES (1, 'Max')"
        with self.connected("hasty"):
            for step in (insert, insert + " ON CONFLICT DO NOTHING", "DELETE FROM item WHERE false",
                         f"DO $$BEGIN {insert}; EXCEPTION WHEN unique_violation THEN END$$"):
                old = self.cached()
                with relay_stopped():
                    sql("UPDATE item SET name = name || '!'")
                    with (self.assertRaises(sa.exc.IntegrityError) if step == insert
                          else contextlib.nullcontext()):
                        self.ask(step)
                    self.assertEqual(self.ask(NAME), old + "!", step)

    @scenario
    def test_after_a_notification_its_rows_are_found(self) -> None:
        if self.host:
            return      # LISTEN needs a session
        with self.connected(), self.connection.engine.connect() as other:
            listener, heard = other.connection.driver_connection, []
            if self.driver == "asyncpg":
                await_only(listener.add_listener("jobs", lambda *_: heard.append(1)))
            else:
                other.exec_driver_sql("LISTEN jobs")
            self.cached()
            with relay_stopped():
                sql("UPDATE item SET name = 'pump'; NOTIFY jobs")
                if self.driver == "asyncpg":
                    until(lambda: self.ask("SELECT 1") and heard)
                elif self.driver == "psycopg2":
                    listener.notifies = []
                    until(lambda: listener.poll() or listener.notifies)
                elif self.is_async:
                    await_only(anext(listener.notifies()))
                else:
                    select.select([listener], [], [], PATIENCE)
                    self.assertEqual(other.exec_driver_sql(NAME).scalar(), "pump")
                self.assertEqual(self.ask(NAME), "pump")

    @scenario
    def test_another_decoder_has_other_entries(self) -> None:
        for kind in float, decimal.Decimal, str:
            loads = functools.partial(json.loads, parse_float=kind)
            with self.connected() as driver:
                if self.driver == "asyncpg":
                    await_only(driver.set_type_codec(
                        "jsonb", schema="pg_catalog", encoder=str, decoder=loads))
                elif self.driver == "psycopg2":
                    psycopg2.extras.register_default_jsonb(driver, loads=loads)
                else:
                    psycopg.types.json.set_json_loads(loads, driver)
                self.assertIs(type(self.cached("SELECT doc FROM fact")), kind)


class Psycopg2(Psycopg):
    driver = "psycopg2"


class AsyncPsycopg(Psycopg):
    is_async = True


class Asyncpg(Psycopg):
    driver, is_async = "asyncpg", True


for direct in (Psycopg, Psycopg2, AsyncPsycopg, Asyncpg) if POOLER else ():
    globals()["Pooled" + direct.__name__] = type(
        "Pooled" + direct.__name__, (direct,), {"host": POOLER})
    del direct


class Statements(Engines):
    """What does not depend on the driver."""

    def round_trips(self, driver: Any, text: str) -> int:
        with open(os.environ["MLC_WORK"] + "/trace", "w+") as trace:
            driver.pgconn.trace(os.dup(trace.fileno()))
            self.ask(text)
            driver.pgconn.untrace()
            trace.seek(0)
            return trace.read().count("ReadyForQuery")

    def test_a_statement_is_stored_when_it_repeats_in_one_round_trip(self) -> None:
        with self.connected() as driver:
            self.ask("SELECT 1")
            self.assertEqual([(self.round_trips(driver, NAME), len(entries())) for _ in range(3)],
                             [(1, 0), (1, 1), (0, 1)])

    def test_comments_and_unread_settings_split_nothing(self) -> None:
        with self.connected():
            self.cached()
            self.ask("SET app.request = 7; SET statement_timeout = '1 h'")
            with self.outcomes(redis=2):
                self.ask(f"/* a */ {NAME} /*traceparent='1'*/;")
                self.ask(f"{NAME}; /* b */ /* c */")
            for word in "ab":
                self.assertEqual(self.cached(f"SELECT (SELECT '' FROM fact) || '/* {word}' -- */"),
                                 "/* " + word)

    def test_a_library_that_is_not_loaded_and_a_setting_that_is_not_set(self) -> None:
        for read, setting in ((READS[6], "pg_trgm.similarity_threshold = 0.9"),
                              (READS[2], "app.tenant = ''"), (READS[3], "app.tenant = ''")):
            with self.connected():
                usual = self.cached(read)
                self.connection.invalidate()
                self.connection.rollback()
                self.ask("SET " + setting)
                self.assertNotEqual(self.ask(read), usual)

    def test_what_a_hit_would_skip_is_not_cached(self) -> None:
        with self.connected():
            for text in ("SELECT 1 AS ok", f"{NAME}; {NAME}", f"{NAME}; SET app.a = 1",
                         "SELECT set_config('app.a', '1', true) FROM fact",
                         "SELECT current_setting('transaction_read_only') FROM fact"):
                with self.outcomes(not_stored=1, uncacheable=2):
                    for _ in range(3):
                        self.ask(text)

    def test_each_lock_ends_the_hits_of_its_transaction(self) -> None:
        with self.connected():
            for lock, carrier in itertools.product(LOCKS, CARRIERS[1:3]):
                self.ask("BEGIN")
                self.cached()
                self.ask(carrier.format(lock))
                with self.outcomes(transaction=1):
                    self.ask(NAME)
                self.ask("ROLLBACK")

    def test_hits_do_not_leave_a_transaction_idle(self) -> None:
        with self.connected():
            self.cached()
            self.ask("BEGIN; SET LOCAL idle_in_transaction_session_timeout = '8 s'")
            until(lambda: self.ask(NAME) and "transaction" in self.cache.stats()["reasons"])
            self.ask("COMMIT")

    @unittest.skipUnless(POOLER, "needs PgBouncer")
    def test_a_setting_that_a_pooler_loses(self) -> None:
        self.host = POOLER
        with self.connected(), psycopg.connect(host=POOLER, dbname="one", autocommit=True) as other:
            self.ask("SET search_path = other")
            self.assertEqual(self.cached(), "other shoe")
            self.ask("RESET search_path")
            self.ask("SET search_path = other")
            other.execute("DISCARD ALL")
            self.assertEqual(self.ask(NAME), "shoe")

    @unittest.skipUnless(POOLER, "needs PgBouncer")
    async def test_a_pool_of_asyncpg_resets_the_encoding_that_a_pooler_sets(self) -> None:
        async with asyncpg.create_pool(host=POOLER, database="one", min_size=1, max_size=1,
                                       statement_cache_size=0) as pool:
            async with mlcache.AsyncCache(URL, pool, OPTIONS) as cache:
                @cache.memoize()
                async def name() -> Any:
                    return await pool.fetchval(NAME)

                for _ in range(4):      # a new session, and settings that the key has yet to get
                    await name()
                with self.outcomes(cache, redis=2):
                    self.assertEqual([await name(), await name()], ["shoe"] * 2)

    def test_a_transaction_waits_for_no_lease(self) -> None:
        with self.connected():
            self.cached()
            key, = entries()
            applied("UPDATE item SET name = 'pump'")
            REDIS.fcall("mlc_get", 1, key, "other", PATIENCE * 500, key.split(":")[1])
            self.ask("BEGIN")
            with self.outcomes(busy=1):
                self.assertEqual(self.ask(NAME), "pump")
            REDIS.fcall("mlc_get", 1, key, "other", 1, key.split(":")[1])

    def test_writes_that_pass_execute_by(self) -> None:
        def copy(driver: Any) -> None:
            with driver.cursor().copy("COPY item (id) FROM STDIN") as rows:
                rows.write_row([3])

        def commit(driver: Any) -> None:
            with driver:
                driver.cursor().executemany("INSERT INTO item VALUES (%s)", [[4]])

        self.host, count = POOLER, "SELECT count(*) FROM item"
        for self.driver, write in ("psycopg", copy), ("psycopg2", commit):
            with self.connected("hasty") as driver, self.connection.engine.connect() as other:
                before = self.cached(count)
                with relay_stopped(), self.assertLogs("mlcache"):
                    write(driver)
                    self.assertEqual(other.exec_driver_sql(count).scalar(), before + 1)

    def test_a_proxy_or_a_cursor_of_the_applications(self) -> None:
        class Proxy:
            def __init__(self, name: str) -> None:
                vars(self)[name] = vars(self)["inner"] = psycopg.connect(autocommit=True)

            def __getattr__(self, name: str) -> Any:
                return getattr(self.inner, name)

        class Cursor(psycopg.Cursor[Any]):
            def execute(self, *args: Any, **kwargs: Any) -> Any:
                super().execute("SET app.tenant = 1")
                return super().execute(*args, **kwargs)

        with self.connected(creator=lambda: Proxy("__wrapped__"), use_native_hstore=False):
            self.assertEqual(self.cached(), "shoe")
        for creator in lambda: Proxy("hidden"), lambda: psycopg.connect(cursor_factory=Cursor):
            with self.assertLogs("mlcache") as logs, self.connected(
                    creator=creator, use_native_hstore=False), self.outcomes(unavailable=3):
                self.assertEqual([self.ask(NAME) for _ in range(3)], ["shoe"] * 3)
            self.assertEqual(len(logs.output), 1)


class Protocol(Case):
    """As docs/protocol.md has it, without the client."""

    def connect(self, **options: Any) -> Any:
        connection = self.enterContext(
            psycopg.connect(autocommit=True, prepare_threshold=None, **options))
        self.assertIsNone(connection.info.parameter_status("mlcache"))
        connection.execute("SELECT set_config('mlcache.report', %s, true)",
                           [f"{connection.info.backend_pid} wait"])
        return connection

    def told(self, connection: Any, kind: str) -> str:
        status = connection.info.parameter_status
        count = int(status("mlcache").split()[3 + "sa".index(kind)])
        return "".join(status(f"mlcache_{kind}{n}") for n in range(count))

    def comment(self, claims: list[str], kind: str = "statement", holder: str = "") -> str:
        namespace = sql("SELECT 'db' || oid FROM pg_database WHERE datname = current_database()")
        fields = "\0".join([namespace, holder, "", "", "", "", kind, "name", *claims, ""])
        return f"\n/*mlcache {base64.b64encode(fields.encode()).decode()} */"

    def test_answers(self) -> None:
        connection = self.connect()
        state = self.told(connection, "s").split()
        usual, function = self.comment(state), self.comment(state, "function")
        for text, answer in [
                (NAME + usual, "fill [0-9a-f]{24}$"), (NAME + usual + " /*a='b'*/;", "fill"),
                (READS[2] + usual, "needs app.tenant$"), (READS[3] + usual, r"needs \*$"),
                (NAME + self.comment([*state, "app.tenant:00"]), "state"),
                (NAME + self.comment([*state, "app.tenant=7"], "function"), "state"),
                (READS[2] + self.comment([*state, "app.tenant:"], "function"), "state"),
                (NAME + self.comment(state, holder="other"), "state"),
                (NAME + self.comment(state[1:]), "never"), (NAME + "\n/*mlcache ?= */", "never"),
                (NAME + self.comment([*state, "data_directory=/"]), "never"),
                ("SELECT 1" + function, "empty"), (f"BEGIN; {NAME}; COMMIT" + function, "fill"),
                (f"{NAME}; TABLE unwatched; {NAME}" + function, "never"),
                (f"BEGIN ISOLATION LEVEL SERIALIZABLE; {NAME}; END" + function, "later"),
                *((text + self.comment([*state, "app.b:"], "function"), "never")
                  for text in ("SELECT set_config('app.b', '', true)", "SET app.b = 1")),
                (f"SET app.a = 1; SELECT '{usual} /*' /* a */", "$")]:
            connection.execute(text)
            self.assertRegex(self.told(connection, "a"), "^" + answer, text)

    @unittest.skipUnless(POOLER, "needs PgBouncer")
    def test_a_poolers_next_client_has_not_asked(self) -> None:
        asking = self.connect(host=POOLER, dbname="one")
        other = self.enterContext(psycopg.connect(host=POOLER, dbname="one", autocommit=True))
        for size in range(3600, 4100, 25):      # reports cross the end of the pooler's buffer
            head = asking.info.parameter_status("mlcache")
            self.assertEqual(asking.execute(
                f"SELECT current_setting('DateStyle'), repeat('x', {size})").fetchone()[0],
                "ISO, MDY")
            self.assertNotIn(asking.info.parameter_status("mlcache"), (head, ""))
            other.execute(f"SELECT {size}")
            self.assertIsNone(other.info.parameter_status("mlcache"))
        self.assertEqual([each.execute("SHOW mlcache.synchronous_apply").fetchone()
                          for each in (asking, other, asking)], [("on",), ("off",), ("on",)])


main()
