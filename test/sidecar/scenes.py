"""One sidecar through the rules of src/delivery/remote/README.md.

A scene that names a rule also runs without it, and must fail.
"""
import contextlib
import os
import re
import signal
import subprocess
import unittest

import psycopg2
from mlctest import LONG, main, until
from world import PASSWORD, Network, Primary, Sidecar, cache, execute, fill, numbers


class Stale(AssertionError):
    """Keys are not as they should be.  A wait in vain is another failure."""


def rule(name):
    def decorate(scene):
        def both(self):
            scene(self)
            self.tearDown()
            self.setUp()
            self.switch(name)
            self.assertRaises(Stale, scene, self)

        return both

    return decorate


def setUpModule():
    global primary, network, sidecar
    primary = Primary()
    primary.sql("CREATE TABLE tick (id int PRIMARY KEY, n int); INSERT INTO tick VALUES (1, 0)")
    network = Network(primary)
    sidecar = Sidecar(network, "tick tick:{id}", "--mlcache.delete_delays=").healthy()


def stream_passes():
    fill("tick:1")
    until(
        lambda: not cache.exists("tick:1") or primary.sql("UPDATE tick SET n = n + 1"),
        "a deletion",
        pause=0.05,
    )


def settle():
    """Returns once a look and a batch that began after the call have reached Redis."""
    for _ in range(2):
        key = f"look{next(numbers)}"
        sidecar.sql("SELECT mlcache.attach('tick', %s, action => 'delete')", key)

        def is_followed():
            sidecar.sql("SELECT mlcache.wait_applied(mlcache.fill_version(), '1 min')")
            fill(key)
            stream_passes()
            return not cache.exists(key)

        until(is_followed, "a look")
        sidecar.sql("SELECT mlcache.detach('tick', %s)", key)
    assert sidecar.sql("SELECT mlcache.wait_applied(mlcache.fill_version(), '1 min')")


def finding(name):
    return (
        sidecar.sql("SELECT detail || advice FROM mlcache.health() WHERE finding = %s", name) or ""
    )


def sender():
    """One that has been replaced may be there for a while longer, without a slot."""
    query = "SELECT pid FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid"
    return until(lambda: primary.sql(query, user="postgres"), "a WAL sender")


@contextlib.contextmanager
def frozen_sender():
    pid = sender()
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


class Scenes(unittest.TestCase):
    def setUp(self):
        self.out = ()
        self.switch("remote-pause")
        self.switch("remote-late")  # or a stall of the machine would take keys that must stay
        primary.sql(
            "CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY, n int); INSERT INTO s.t VALUES"
            " (1, 0), (2, 0)"
        )
        sidecar.sql("CREATE SCHEMA s")

    def tearDown(self):
        sidecar.sql("DROP SCHEMA s CASCADE")
        sidecar.sql("DELETE FROM mlcache.attached_table WHERE key <> 'tick:{id}'")
        primary.sql("DROP SCHEMA s CASCADE")
        cache.delete("k", *cache.keys("k:*"))
        self.assertEqual(sidecar.sql("SELECT count(*) FROM mlcache.rule WHERE key LIKE 'k%'"), 0)
        self.assertNotRegex(sidecar.log.read_text(), "hush|terminated by signal")

    def switch(self, name):
        self.out += (name,)
        sidecar.switch(*self.out)

    def allow_late_purges(self):
        self.out = tuple(name for name in self.out if name != "remote-late")
        self.switch("remote-soon-late")

    def attach(self, table="s.t", columns="id int", template="k:{id}", confirmed=False):
        sidecar.attach(table, columns, template, confirmed)
        settle()

    def expect(self, gone, kept=()):
        settle()
        if (left := {key for key in (*gone, *kept) if cache.exists(key)}) != set(kept):
            raise Stale(f"left: {left}, expected: {kept}")

    def deletes(self, statement, gone, kept=()):
        fill(*gone, *kept, "tick:2")
        primary.sql(statement)
        self.expect(gone, (*kept, "tick:2"))

    def reconnect(self):
        reader = sidecar.reader()
        until(lambda: sidecar.reader() != reader or not reader or network.cut(), "the reader's end")
        until(lambda: not finding("primary not followed"), "its stream")

    @contextlib.contextmanager
    def held_at(self, point, cause=lambda: None):
        with contextlib.closing(sidecar.connect()) as holder:
            lock = "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock(%s)"
            execute(holder, lock, point)
            self.switch(f"{point}=wait")
            cause()
            until(
                lambda: sidecar.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), "the stop"
            )
            yield

    def test_writes(self):
        for template in "k:{id}:{en|de}", "k:all", "k:{id}":
            self.attach(template=template)
        self.deletes(
            "INSERT INTO s.t VALUES (3)", ["k:3", "k:3:en", "k:3:de", "k:all"], ["k:1", "k:3:fr"]
        )
        self.deletes(
            "UPDATE s.t SET id = 4 WHERE id = 3", ["k:3", "k:4", "k:3:de", "k:all"], ["k:1"]
        )
        self.deletes(
            (
                "BEGIN; DELETE FROM s.t WHERE id = 4; SAVEPOINT a; DELETE FROM s.t; ROLLBACK TO a;"
                " COMMIT"
            ),
            ["k:4"],
            ["k:1"],
        )
        self.deletes("BEGIN; DELETE FROM s.t WHERE id = 2; PREPARE TRANSACTION 'p'", [], ["k:2"])
        self.deletes("COMMIT PREPARED 'p'", ["k:2"], ["k:1"])
        self.deletes(r"SELECT pg_logical_emit_message(true, 'other', '\xff22'::bytea)", [], ["k:1"])
        self.deletes("VACUUM (FREEZE, ANALYZE) s.t", [], ["k:1"])
        self.assertGreater(
            sidecar.sql("SELECT events FROM mlcache.stat_rules WHERE key = 'k:{id}'"), 4
        )

    def test_start_reads_the_locks_once(self):
        self.attach()
        primary.sql("ALTER ROLE cache SET log_statement = 'all'", user="postgres")
        self.reconnect()
        primary.sql("ALTER ROLE cache RESET log_statement", user="postgres")
        # A stream that is slow gets a question that names pg_locks too, but does not read it.
        askers = re.findall(r"\[(\d+)\] LOG: .*pg_locks WHERE granted", primary.log.read_text())
        self.assertEqual(askers.count(askers[-1]), 1)

    def test_open_ddl_in_the_sidecar(self):
        self.attach()
        with contextlib.closing(sidecar.connect()) as session:
            execute(session, "BEGIN; ALTER FOREIGN TABLE s.t OPTIONS (ADD fetch_size '5')")
            settle()
            self.deletes("UPDATE s.t SET n = 1 WHERE id = 1", ["k:1"], ["k:2"])

    def test_odd_names_and_values(self):
        table = 's."a.b, \'c\' \\ ""*"" é"'
        primary.sql(
            f'CREATE TABLE {table} ("n""é" text, b bool, x numeric, PRIMARY KEY ("n""é", b, x))'
        )
        self.attach(
            table,
            """name text OPTIONS (column_name 'n"é'), b bool, x numeric""",
            "k:{name}:{b}:{x}",
            confirmed=True,
        )
        self.deletes(
            f"""INSERT INTO {table} VALUES (E'"\\\\\\n\\x01 é😀', true, 1.50),
                ('null', false, -1e30)""",
            ['k:"\\\n\x01 é😀:t:1.50', f"k:null:f:-{10 ** 30}"],
            ["k:a:t:1"],
        )
        self.deletes(f"INSERT INTO {table} VALUES ('', true, 'NaN')", ["k::t:NaN"])

    def test_spellings(self):
        primary.sql("CREATE TABLE s.v (code char(3), b bool, x numeric(5, 2), parent int);"
                    "ALTER TABLE s.v REPLICA IDENTITY FULL")
        self.attach("s.v", "code bpchar, b bool, x numeric, parent int",
                    "k:{code}:{b}:{x}:{parent}", confirmed=True)
        self.deletes("INSERT INTO s.v VALUES ('a', false, 1.5, NULL)",
                     ["k:a:False:1.5:None", "k:a  :f:1.50:"], ["k:a:True:1.5:None"])

    @rule("remote-formats")
    def test_formats(self):
        self.reconnect()
        primary.sql("CREATE TABLE s.d (day date, at timestamptz, PRIMARY KEY (day, at))")
        self.attach("s.d", "day date, at timestamptz", "k:{day}:{at}", confirmed=True)
        self.deletes(
            "INSERT INTO s.d VALUES ('2020-01-31', '2020-01-31 12:00+00')",
            ["k:2020-01-31:2020-01-31 12:00:00+00"],
        )

    @rule("remote-toast")
    def test_key_out_of_line(self):
        primary.sql(
            "ALTER TABLE s.t ADD name text, REPLICA IDENTITY FULL; ALTER TABLE s.t ALTER name SET"
            " STORAGE EXTERNAL;UPDATE s.t SET name = repeat(id::text, 9000)"
        )
        self.attach(columns="name text", template="k:{name}", confirmed=True)
        self.deletes("UPDATE s.t SET n = 1 WHERE id = 1", ["k:" + "1" * 9000], ["k:other"])

    def test_huge_row_and_key(self):
        primary.sql("ALTER TABLE s.t ADD name text, REPLICA IDENTITY FULL")
        self.attach(columns="id int, name text")
        self.attach(template="k:name:{name}", confirmed=True)
        self.deletes(
            f"UPDATE s.t SET name = repeat('x', {300 if LONG else 5}000000) WHERE id = 1",
            ["k:1", "k:name:a"],
            ["k:2"],
        )

    @rule("remote-fingerprint")
    def test_migrations(self):
        primary.sql("CREATE TYPE s.mood AS ENUM ('a'); ALTER TABLE s.t ADD mood s.mood")
        self.attach()
        for migration in (
            "ALTER TABLE s.t ALTER n TYPE bigint USING n + 1",
            "ALTER TYPE s.mood RENAME VALUE 'a' TO 'b'",
            "ALTER TABLE s.t RENAME mood TO temper",
            "TRUNCATE s.t; INSERT INTO s.t VALUES (1)",
            (
                "ALTER TABLE s.t DROP CONSTRAINT t_pkey; UPDATE s.t SET n = 5; ALTER TABLE s.t ADD"
                " PRIMARY KEY (id)"
            ),
            (
                "ALTER TABLE s.t RENAME TO old; CREATE TABLE s.t (n int, id int PRIMARY KEY)"
                " PARTITION BY LIST (id);CREATE TABLE s.one PARTITION OF s.t FOR VALUES IN (1);"
                " INSERT INTO s.t VALUES (0, 1)"
            ),
            "CREATE TABLE s.two PARTITION OF s.t FOR VALUES IN (2); INSERT INTO s.t VALUES (0, 2)",
            "ALTER TABLE s.t DETACH PARTITION s.two CONCURRENTLY",
        ):
            self.deletes(migration, ["k:2"], ["k:lock"])
            self.deletes("UPDATE s.t SET n = 7 WHERE id = 1", ["k:1"], ["k:2"])

    @rule("remote-bigint")
    def test_wider_key(self):
        self.attach()
        self.deletes("ALTER TABLE s.t ALTER id TYPE bigint", ["k:5000000000"])
        self.deletes("ALTER TABLE s.t ALTER id TYPE text", ["k:1"])
        self.assertIn("another type", sidecar.complaint())

    @rule("remote-unreadable")
    def test_key_leaves_identity(self):
        self.attach()
        self.deletes(
            "ALTER TABLE s.t DROP CONSTRAINT t_pkey, ADD other serial PRIMARY KEY", ["k:1"]
        )
        self.deletes("UPDATE s.t SET id = 3 WHERE id = 1", ["k:1", "k:3"])
        alter = re.search("ALTER TABLE .* USING INDEX", finding("table not followed"))[0]
        primary.sql(f"CREATE UNIQUE INDEX wide ON s.t (other, id); {alter} wide")
        until(lambda: not finding("table not followed"), "the end of the finding")

    def test_purges_wait_for_their_pause(self):
        primary.sql("ALTER TABLE s.t ADD x numeric, REPLICA IDENTITY FULL")
        settle()
        self.attach(columns="x numeric", template="k:{x}", confirmed=True)
        self.switch("remote-pause-clock")
        self.deletes("UPDATE s.t SET n = 1 WHERE id = 1", ["k:5"])
        self.deletes("UPDATE s.t SET n = 2 WHERE id = 1", [], ["k:5"])
        self.assertIn("stays until the rule's next purge", finding("table not followed"))
        sidecar.switch("remote-pause")
        self.expect(["k:5"])
        self.assertEqual(finding("table not followed"), "")

    def test_table_comes_and_goes(self):
        self.attach()
        for away, back, words in (
            ("t RENAME TO u", "u RENAME TO t", "no table s.t"),
            ("t SET UNLOGGED", "t SET LOGGED", "not in"),
            ("t RENAME id TO di", "t RENAME di TO id", "no stored column id"),
            ("t REPLICA IDENTITY NOTHING", "t REPLICA IDENTITY DEFAULT", "no replica identity"),
        ):
            self.deletes(f"ALTER TABLE s.{away}", ["k:1"])
            self.assertIn(words, finding("table not followed"))
            warnings = primary.log.read_text().count("no tuple identifier")
            self.deletes(f"UPDATE s.{back[0]} SET n = 1", [], ["k:9"])
            self.assertEqual(primary.log.read_text().count("no tuple identifier"), warnings)
            self.deletes(f"ALTER TABLE s.{back}", ["k:1"])
            self.assertEqual(finding("table not followed"), "")

    @rule("remote-first-purge")
    def test_outage(self):
        self.attach()
        primary.sql("ALTER ROLE cache NOLOGIN", user="postgres")
        network.cut()
        until(
            lambda: "not permitted to log in" in sidecar.complaint() and not primary.slots(),
            "the finding",
        )
        fill("k:1")
        primary.sql("UPDATE s.t SET n = 1; ALTER ROLE cache LOGIN", user="postgres")
        sidecar.healthy()
        self.expect(["k:1"])

    @rule("remote-visible")
    def test_commit_waits_for_standby(self):
        self.attach()
        fill("k:1")
        with primary.waiting_commit("UPDATE s.t SET n = 1"):
            end = primary.sql("SELECT pg_current_wal_flush_lsn()")
            until(
                lambda: primary.sql(
                    "SELECT bool_and(confirmed_flush_lsn >= %s) FROM pg_replication_slots", end
                ),
                "the change",
            )
            stream_passes()
            fill("k:1")
        self.expect(["k:1"])

    @rule("remote-writers")
    def test_commit_before_the_stream(self):
        settle()
        with primary.waiting_commit("UPDATE s.t SET n = 1"):
            end = primary.sql("SELECT pg_current_wal_flush_lsn()")
            until(
                lambda: primary.sql(
                    "SELECT bool_and(confirmed_flush_lsn >= %s) FROM pg_replication_slots", end
                ),
                "the slot",
            )
            self.attach()
            fill("k:1")
        self.expect(["k:1"])

    @rule("remote-copy")
    def test_change_while_the_tables_change(self):
        def attach_second():
            settle()
            sidecar.attach("s.u", "id int", "k:u:{id}")

        self.attach()
        primary.sql("CREATE TABLE s.u (id int PRIMARY KEY)")
        with self.held_at("remote-next-slot", attach_second):
            slots = primary.slots()
            fill("k:1", "k:2")
            primary.sql("UPDATE s.t SET n = 1 WHERE id = 1")
        until(lambda: not set(slots) & set(primary.slots()), "a new slot")
        self.expect(["k:1"], ["k:2"])

    @rule("remote-reconnect")
    def test_address_leads_elsewhere(self):
        self.attach()
        fill("k:1")
        network.primary = Primary(copy_of=primary)
        try:
            network.primary.sql("SELECT pg_promote()", user="postgres")
            network.primary.sql("UPDATE s.t SET n = 1")
            # A change of the options brings the next connection forward.
            sidecar.sql(
                "ALTER SERVER main OPTIONS (SET connect_timeout %s)", str(60 + next(numbers))
            )
            if "remote-reconnect" in self.out:
                self.expect(["k:1"])
            until(lambda: not cache.exists("k:1"), "the purge")
        finally:
            network.primary.stop()
            network.primary = primary
            self.reconnect()

    def test_role_without_replication(self):
        primary.sql("ALTER ROLE cache NOREPLICATION", user="postgres")
        network.cut()
        alter = until(
            lambda: re.search("ALTER ROLE [^,]*", finding("primary not followed")), "the advice"
        )
        primary.sql(alter[0].replace("...", "cache"), user="postgres")
        until(lambda: not finding("primary not followed"), "the end of the finding")

    def test_star_among_the_standbys(self):
        primary.set("synchronous_standby_names", "*")
        until(lambda: "Replace the *" in sidecar.complaint() and not primary.slots(), "the refusal")
        self.switch("remote-star")
        until(
            lambda: primary.sql(
                "SELECT bool_or(sync_state = 'sync') FROM pg_stat_replication", user="postgres"
            ),
            "the harm",
        )
        primary.set("synchronous_standby_names", "")
        sidecar.healthy()

    def test_limits(self):
        settle()
        self.switch("remote-soon-late")
        with frozen_sender():
            primary.sql("UPDATE tick SET n = 0")
            until(lambda: "stream is behind" in finding("primary not followed"), "the lag")
            primary.sql("INSERT INTO s.t SELECT generate_series(10, 20000)")
            self.switch("remote-low-limits")
            until(lambda: "too far behind" in sidecar.log.read_text(), "a new start")
        with self.held_at("remote-look"):
            until(
                lambda: not primary.slots() and finding("primary not followed"),
                "the end of a silent reader's slot",
            )
            sidecar.switch("remote-pause")
        self.reconnect()

    def purges_go_on(self, words):
        """The stream stands still, so only purges can take the key."""
        self.allow_late_purges()
        for _ in range(2):
            fill("k:1")
            primary.sql("UPDATE s.t SET n = n + 1 WHERE id = 1")
            until(lambda: not cache.exists("k:1"), "a purge")
        self.assertIn(words, finding("primary not followed"))

    def test_purges_while_the_sender_stands_still(self):
        self.attach()
        with frozen_sender():
            self.purges_go_on("Its WAL sender, process")
        sidecar.healthy()

    def test_purges_while_the_slot_waits(self):
        self.attach()
        with contextlib.closing(primary.connect()) as writer:
            execute(writer, "BEGIN; UPDATE s.t SET n = 1 WHERE id = 2")
            network.cut()
            words = f"now for process {writer.get_backend_pid()}."
            until(lambda: words in finding("primary not followed"), "the wait")
            self.purges_go_on(words)
        sidecar.healthy()

    def test_rewrite_costs_only_its_table(self):
        self.attach()
        with contextlib.closing(primary.connect()) as migration:
            self.switch("remote-locked")
            with frozen_sender():
                primary.sql("ALTER TABLE s.t ADD m int; UPDATE s.t SET m = n")
                execute(migration, "BEGIN; ALTER TABLE s.t ALTER n TYPE bigint")
            words = f"lock on s.t, which process {migration.get_backend_pid()} "
            until(lambda: words in finding("primary not followed"), "the stall")
            fill("k:1", "tick:2")
            sidecar.switch(*self.out[:2])
            self.out = self.out[:2]
            self.expect(["k:1"], ["tick:2"])
            self.assertIn("holds a lock on s.t", finding("table not followed"))
            fill("k:1")
            execute(migration, "ROLLBACK")
        self.expect(["k:1"], ["tick:2"])
        self.deletes("UPDATE s.t SET n = 1 WHERE id = 1", ["k:1"], ["k:2"])
        self.assertEqual(finding("table not followed"), "")

    @rule("remote-large")
    def test_large_transaction(self):
        self.attach()
        sidecar.set("mlcache.purge_threshold", "6000")
        self.addCleanup(sidecar.set, "mlcache.purge_threshold", "50000")
        self.deletes("INSERT INTO s.t SELECT generate_series(10, 7000)", ["k:1", "k:7000"])
        self.deletes("UPDATE s.t SET n = 1 WHERE id = 1", ["k:1"], ["k:2"])

    def test_slot_that_waits(self):
        with contextlib.closing(primary.connect()) as writer:
            execute(writer, "BEGIN; UPDATE s.t SET n = 1")
            slots = primary.slots()
            network.cut()
            until(
                lambda: "waits for the transactions" in sidecar.complaint()
                and not set(slots) & set(primary.slots())
            )
            slots = until(primary.slots)
            sidecar.attach("s.t", "id int", "k:{id}")
            primary.sql("CREATE INDEX CONCURRENTLY ON tick (n)")
            network.cut()
            until(
                lambda: not set(slots) & set(primary.slots()),
                "the end of a slot whose client has gone",
            )
        sidecar.healthy()

    def test_new_password_costs_no_purge(self):
        settle()
        fill("tick:2")
        mapping = "ALTER USER MAPPING FOR postgres SERVER main OPTIONS (SET password %s)"
        sidecar.sql(mapping, "hush")
        until(lambda: "password authentication failed" in primary.log.read_text(), "the refusal")
        stream_passes()
        sidecar.sql(mapping, PASSWORD)
        self.expect([], ["tick:2"])

    def test_preview_and_audit(self):
        primary.sql("INSERT INTO s.t SELECT generate_series(100, 20000); ANALYZE s.t")
        self.attach()
        keys = ["k:1", "k:7", "k:8", "k:9"]
        fill(*keys)
        self.assertEqual(
            sidecar.sql(
                "SELECT without_row FROM mlcache.preview('s.t', 'k:{id}', timeout => '1 min')"
            ),
            3,
        )
        self.assertEqual(
            sidecar.sql(
                "SELECT array_agg(key ORDER BY key) FROM mlcache.audit('s.t') WHERE class ="
                " 'orphan'"
            ),
            keys[1:],
        )
        until(
            lambda: primary.sql("SELECT idx_scan > 0 FROM pg_stat_user_tables WHERE relname = 't'"),
            "the use of the index",
        )
        self.assertEqual(
            primary.sql("SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 't'"), 0
        )

    def test_reader_reports_what_the_primary_lacks(self):
        primary.sql("CREATE TABLE s.f (x float PRIMARY KEY); CREATE VIEW s.v AS TABLE s.t")
        for table, column, words in (
            ("s.t", "n int", "USING INDEX"),
            ("s.f", "x float", "float or bytea"),
            ("s.v", "id int", "for a view"),
        ):
            sidecar.attach(table, column, f"k:{{{column.split()[0]}}}", confirmed=table == "s.f")
            until(lambda: words in sidecar.complaint(), words)

    def test_preview_reads_one_row_of_a_key(self):
        primary.sql(
            "CREATE TYPE s.mood AS ENUM ('a'); CREATE TABLE s.c (n int, x numeric, mood s.mood);"
            "INSERT INTO s.c SELECT g % 3, 1.50, 'a' FROM generate_series(1, 9000) g;"
            "CREATE INDEX ON s.c (n); ANALYZE s.c"
        )
        sidecar.sql("CREATE FOREIGN TABLE s.c (n bigint, x numeric, mood text) SERVER main")
        preview = "SELECT examples FROM mlcache.preview('s.c', %s, timeout => '1 min')"
        settle()  # or the purge of an earlier scene's rule could take these keys
        fill("k:0", "k:2", "k:7")
        self.assertEqual(sidecar.sql(preview, "k:{n}"), ["k:0", "k:2"])
        rows = "SELECT idx_tup_read FROM pg_stat_user_indexes WHERE relname = 'c'"
        self.assertLess(until(lambda: primary.sql(rows), "the statistics"), 10)
        fill("k:1.50:a", "k:1.5:a", "k:1.6:a", "k:1.50:it's")
        self.assertCountEqual(sidecar.sql(preview, "k:{x}:{mood}"), ["k:1.50:a", "k:1.5:a"])

    def test_refusals(self):
        self.attach(columns="id int, n int")
        attach = "SELECT mlcache.attach('s.{}', 'k:x:{{{}}}', action => 'delete' {})".format
        table = "CREATE FOREIGN TABLE s.{} SERVER main {};".format
        for statement, words in (
            ("SELECT mlcache.attach('s.t', 'k:x:{id}')", "action => 'delete'"),
            ("SELECT mlcache.attach('s.t', tag => 'a')", 'cannot use "tag"'),
            (
                (
                    "SELECT mlcache.attach_query('k:x:{id}', 'SELECT * FROM s.t WHERE id = {id}',"
                    " 'delete')"
                ),
                "subscriber",
            ),
            ("SELECT mlcache.alter_rule('s.t', action => 'invalidate')", "subscriber"),
            ("SELECT mlcache.alter_rule('s.t', filter => 'n > 0')", 'cannot use "filter"'),
            (table("w (name text)", "") + attach("w", "name", ""), "must be confirmed"),
            (
                "CREATE FOREIGN TABLE s.w (id int) SERVER main;"
                + attach("w", "id", "")
                + "; ALTER FOREIGN TABLE s.w ALTER id TYPE text",
                "must be confirmed",
            ),
            (attach("t", "id", ", columns => '{n}'"), 'cannot use "columns"'),
            (attach("t", "id", ", capture => 'trigger'"), 'cannot use "trigger"'),
            (attach("t", "id", ", consistency => 'strong'"), "cannot be strong"),
            (
                table("v (id int)", "OPTIONS (truncatable 'true')") + attach("v", "id", ""),
                "truncatable 'false'",
            ),
            (
                "CREATE ROLE r; ALTER TABLE s.t OWNER TO r; CREATE USER MAPPING FOR r SERVER main;"
                + attach("t", "id", ""),
                "password_required",
            ),
            (
                "CREATE TABLE s.p (id int, n int) PARTITION BY LIST (id); ALTER TABLE s.p ATTACH"
                " PARTITION s.t DEFAULT;"
                + attach("p", "id", ""),
                "not in WAL",
            ),
            ("TRUNCATE s.t", "does not allow"),
        ):
            with self.subTest(statement):
                self.assertRaisesRegex(psycopg2.Error, words, sidecar.sql, statement)

    def test_other_owner(self):
        self.attach()
        sidecar.sql("CREATE ROLE other SUPERUSER; ALTER TABLE s.t OWNER TO other")
        until(lambda: "user mapping not found" in sidecar.complaint(), "the finding")
        stream_passes()
        sidecar.sql(
            "CREATE USER MAPPING FOR other SERVER main OPTIONS (user 'cache', password %s)",
            PASSWORD,
        )
        sidecar.healthy()
        fill("k:1")
        primary.sql("UPDATE s.t SET n = 1")
        until(lambda: not cache.exists("k:1"), "the second reader")
        sidecar.sql("SELECT mlcache.detach('s.t')")
        until(lambda: len(primary.slots()) == 1, "its end")

    def test_dump(self):
        tools = f"{os.environ['MLC_PG_BINDIR']}/{{}} -h {sidecar.dir} -p 5432 -U postgres".format
        sidecar.sql("CREATE DATABASE restored")
        subprocess.run(
            f"{tools('pg_dump')} postgres | {tools('psql')} -Xq -v ON_ERROR_STOP=1 restored",
            shell=True,
            check=True,
            stdout=subprocess.DEVNULL,
        )
        until(
            lambda: sidecar.sql(
                "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache reader'"
            )
            == 2,
            "its reader",
        )
        sidecar.sql("DROP DATABASE restored")
        until(lambda: len(primary.slots()) == 1, "its end")

    def test_primary_shuts_down(self):
        primary.stop("fast")
        for option, words in ("wal_level=replica", "rds.logical_replication"), (
            "dynamic_library_path=/none",
            "needs the plugin",
        ):
            primary.start(f"--{option}")
            until(lambda: words in sidecar.complaint(), "the finding")
            primary.stop("fast")
        primary.start()
        sidecar.healthy()


main()
