"""A sidecar with a JSON file, by the rule and the facts of contrib/sidecar/copy/README.md."""
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

from copies import GUIDES_RULES, SHOP, Case, query, rule, start_primary
from mlctest import PATIENCE, main, until
from world import PASSWORD, Primary, cache, execute, fill

RULES = [*GUIDES_RULES, rule("category", "shop:category/{id}")]
BOOK, PAGE, CATEGORY = "shop:book/1", "shop:book_page/1", "shop:category/8"
ADVANCE_SLOT = "pg_replication_slot_advance(slot_name, pg_current_wal_lsn())"
SALES = """
    CREATE TABLE sale (id int, day int, shop int, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
    CREATE TABLE early PARTITION OF sale FOR VALUES FROM (0) TO (10);
    INSERT INTO sale VALUES (1, 1, 1);
    CREATE TABLE late (LIKE sale); INSERT INTO late VALUES (2, 15, 2);"""
ATTACH_LATE = "ALTER TABLE sale ATTACH PARTITION late FOR VALUES FROM (10) TO (20)"


def setUpModule():
    Case.primary = start_primary()


class Following(Case):
    def test_the_rules_of_the_guide_delete_their_keys_and_no_others(self):
        self.follow(RULES)
        self.deletes("UPDATE book SET cost = 30 WHERE id = 1",
                     f"{BOOK} {PAGE} shop:category/7/books shop:search/?q=emma",
                     "shop:book/2 shop:book/import_lock shop:category/8/books shop:searches")
        self.deletes("UPDATE category SET name = 'Tales' WHERE id = 7",
                     PAGE, f"{BOOK} shop:book_page/2")
        self.deletes("UPDATE book SET category_id = 9 WHERE id = 1",
                     "shop:category/7/books shop:category/9/books", "shop:category/8/books")
        self.assertEqual(self.sidecar.sql("SELECT book::text FROM book WHERE id = 1"),
                         '(1,9,"","")', "title and cost are not kept")

        with self.subTest("a restart, a crash and a restart of the primary keep the cache"):
            for end in self.sidecar.stop, self.sidecar.crash:
                with self.deleting("shop:book/5 shop:book_page/2", "shop:category/3"):
                    end()
                    self.sql("UPDATE category SET name = name || '!' WHERE id = 8;"
                             "INSERT INTO book VALUES (5, 6); DELETE FROM book WHERE id = 5")
                    # Kubernetes does this to a volume.
                    self.sidecar.dir.joinpath("sidecar-data").chmod(0o2770)
                    self.sidecar.start()
            with self.deleting(BOOK, CATEGORY):
                self.primary.stop()
                self.complains("could not look at the primary")
                self.primary.start()
                self.sql("UPDATE book SET cost = 1 WHERE id = 1")
        self.assertNotIn(PASSWORD[:4], self.sidecar.log.read_text())

        with self.subTest("it ends although a process of its server hangs"):
            os.kill(self.sidecar.sql("SELECT pid FROM pg_stat_activity"
                                     " WHERE backend_type = 'checkpointer'"), signal.SIGSTOP)
            self.assertEqual(self.sidecar.stop(), 0)

    def test_rules_for_tags_give_the_events_that_a_worker_needs(self):
        def events_of(statement):
            [(before, _)] = cache.xrevrange("mlc:events", count=1)
            self.sql(statement)
            self.sidecar.healthy()
            return [event for _, event in cache.xrange("mlc:events", f"({before}")]

        self.follow([rule("book", "tag:category-{category_id}")], MLCACHE_REDIS_URL=(
            f"{os.environ['MLC_REDIS_URL']}?stream=1000&timeout={PATIENCE}000"))
        moved = events_of("UPDATE book SET category_id = 9 WHERE id = 1")
        self.assertEqual({event.get("key") for event in moved},
                         {"tag:category-7", "tag:category-9"})
        self.assertIn("truncate", [event["op"] for event in events_of("TRUNCATE book")])

    def test_a_change_of_other_columns_purges_only_their_table(self):
        self.follow(RULES, schema=SHOP + """
            CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE review AS (moods mood[]);
            ALTER TABLE book ADD verdict review""")
        for migration in ["ALTER TABLE book ADD isbn text; UPDATE book SET isbn = '' WHERE id = 2",
                          "ALTER TABLE book RENAME cost TO price; UPDATE book SET price = 1"
                          " WHERE id = 2",
                          "ALTER TABLE book DROP title",
                          "ALTER TYPE mood RENAME VALUE 'sad' TO 'grave'",
                          "GRANT SELECT ON book TO PUBLIC"]:
            with self.subTest(migration):
                self.deletes(migration, f"{BOOK} {PAGE}", CATEGORY)
        self.deletes("CREATE INDEX ON book (price); ANALYZE", "", f"{BOOK} {PAGE}")
        self.deletes("UPDATE book SET isbn = 'x' WHERE id = 1", BOOK, "shop:book/2")

    def test_a_fact_that_changes_while_it_is_away_leads_to_a_new_copy(self):
        self.follow(RULES, "book, category, twin", SHOP + """
            CREATE TABLE twin (LIKE book INCLUDING ALL);
            ALTER TABLE book ADD shelf int DEFAULT 3; ALTER TABLE twin ADD shelf int""")
        move = "UPDATE book SET category_id = category_id + 10 WHERE id = 1"
        swap = ("ALTER TABLE book RENAME TO x; ALTER TABLE twin RENAME TO book;"
                "ALTER TABLE x RENAME TO twin")
        publish = "ALTER PUBLICATION mlcache SET (publish = 'insert, update, delete, truncate')"
        for statements in [
            ["ALTER TABLE book ALTER cost TYPE int USING cost + 1"],
            ["ALTER PUBLICATION mlcache SET (publish = 'insert')", move, publish],
            ["ALTER PUBLICATION mlcache DROP TABLE book", move,
             "ALTER PUBLICATION mlcache ADD TABLE book"],
            ["ALTER SCHEMA public RENAME TO blue", "ALTER SCHEMA blue RENAME TO public"],
            [swap, "INSERT INTO twin VALUES (3, 7)", swap],
            ["ALTER TABLE book RENAME category_id TO x; ALTER TABLE book RENAME shelf TO"
             " category_id; ALTER TABLE book RENAME x TO shelf"],
        ]:
            self.forget_pause()
            with self.subTest(statements[0]):
                with self.deleting(f"{BOOK} {CATEGORY}", "shop:book/import_lock"), self.away():
                    for statement in statements:
                        self.sql(statement)
                self.assertIn("a table or a kept column has changed", self.sidecar.log.read_text())
                rows = "SELECT array_agg(ARRAY[id, category_id] ORDER BY id) FROM book"
                self.assertEqual(self.sidecar.sql(rows), self.sql(rows))

    def miss_a_change(self, call_on_slot):
        until(lambda: not self.admin("SELECT bool_or(active) FROM pg_replication_slots"))
        self.sql("UPDATE book SET category_id = category_id + 1 WHERE id = 1")
        self.admin(f"SELECT {call_on_slot} FROM pg_replication_slots")

    def test_a_subscription_that_has_missed_something_leads_to_a_new_copy(self):
        self.follow(RULES)

        def pass_a_column():
            self.sql("ALTER TABLE book ADD passing int; UPDATE book SET passing = 1 WHERE id = 2")
            self.sql("ALTER TABLE book DROP passing")

        for reason, miss in [
            ("the slot is lost", lambda: self.miss_a_change("pg_drop_replication_slot(slot_name)")),
            ("may have missed changes", lambda: self.miss_a_change(ADVANCE_SLOT)),
            ("a change does not fit", pass_a_column),
        ]:
            self.forget_pause()
            with self.subTest(reason):
                with self.deleting(f"{BOOK} {CATEGORY}"), self.away():
                    miss()
                self.assertIn(reason, self.sidecar.log.read_text())
        self.sidecar.sql("DELETE FROM book WHERE id = 1")
        self.sql("UPDATE book SET cost = 2 WHERE id = 1")
        until(lambda: "the copy lacks a row" in self.sidecar.log.read_text(), "a new copy")
        self.deletes("UPDATE book SET cost = 3 WHERE id = 1", BOOK, CATEGORY)

        with self.subTest("the volume is lost"), self.deleting(f"{BOOK} {CATEGORY}"), self.away():
            shutil.rmtree(self.sidecar.dir)
        self.assertEqual(len(self.primary.slots()), 1)

    def test_a_health_check_fails_if_the_copy_is_dropped_while_it_waits(self):
        def is_waiting():
            return self.sidecar.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event ="
                                    " 'Extension' AND query = 'SELECT sidecar.health()'")

        # A gap in the stream counts only once the copy is some seconds old.
        def shift_copy(interval):
            self.sidecar.sql("UPDATE sidecar.state SET copied_at = now() + %s::interval", interval)

        self.follow(RULES)
        shift_copy("1 h")
        with self.away():
            self.miss_a_change(ADVANCE_SLOT)
        self.complains("Redis has not had all deletions")
        with ThreadPoolExecutor() as pool:
            check = pool.submit(self.sidecar.complaint)
            until(is_waiting, "the check's wait for the missed change")
            shift_copy("-1 h")
            self.assertNotEqual(check.result(), "")
        self.deletes("UPDATE book SET cost = 2 WHERE id = 1", BOOK, CATEGORY)

    def test_the_health_check_sees_a_failover_while_the_old_primary_goes_on(self):
        self.sql(SHOP)
        self.publish("book, category")
        standby = Primary(copy_of=self.primary)
        self.addCleanup(standby.stop)
        link = standby.dir.with_suffix(".link")
        link.symlink_to(self.primary.dir)
        url = f"postgres://cache@/{self.database}?host={link}&port={standby.port}"
        self.sidecar = self.launch(RULES, MLCACHE_PRIMARY_URL=url)
        with self.deleting(BOOK):
            standby.sql("SELECT pg_promote()", user="postgres")
            standby.sql("UPDATE book SET cost = 1", dbname=self.database)
            link.unlink()
            link.symlink_to(standby.dir)

    def test_partitions(self):
        self.follow([rule("sale", "sales/{shop}")], "sale", SALES)
        self.deletes("UPDATE sale SET shop = 3", "sales/1 sales/3")
        with self.subTest("one comes and goes between two looks"):
            with self.deleting("sales/2"):
                self.sql(f"{ATTACH_LATE}; ALTER TABLE sale DETACH PARTITION late")
                count = "SELECT pg_stat_get_tuples_deleted('pg_inherits'::regclass)"
                until(lambda: self.sql(count), "the primary's statistics")
        with self.subTest("it may have done so while the sidecar was away"):
            with self.deleting("sales/2"), self.away():
                pass
        with self.subTest("one changes while it is detached"):
            with self.away():
                self.sql("ALTER TABLE sale DETACH PARTITION early; UPDATE early SET shop = 4;"
                         "ALTER TABLE sale ATTACH PARTITION early FOR VALUES FROM (0) TO (10)")
            self.deletes("DELETE FROM sale", "sales/4")
            self.assertIn("a table or a kept column has changed", self.sidecar.log.read_text())
        self.deletes(ATTACH_LATE, "sales/2")
        self.deletes("TRUNCATE late", "sales/2")

    def test_a_commit_that_waits_for_a_standby_is_followed_by_a_purge(self):
        self.follow(RULES)
        self.addCleanup(self.primary.set, "synchronous_commit", "on")
        wait = "UPDATE book SET cost = cost + 1 WHERE id = 1"
        self.primary.login = {**Primary.login, "dbname": self.database}
        self.addCleanup(delattr, self.primary, "login")

        def cache_the_old_row():
            until(lambda: not cache.exists(BOOK), "the first deletion")
            fill(BOOK)

        with self.subTest("the role cannot see it"), self.deleting(BOOK):
            with self.primary.waiting_commit(wait):
                self.complains("grant pg_read_all_stats")
                cache_the_old_row()
        self.admin("GRANT pg_read_all_stats TO cache")
        self.addCleanup(self.admin, "REVOKE pg_read_all_stats FROM cache")
        with self.subTest("it is seen"), self.deleting(BOOK), self.primary.waiting_commit(wait):
            cache_the_old_row()
            self.complains("waiting for a standby")

        # The limit holds only for ordinary connections, so the subscription goes on.
        self.primary.set("synchronous_standby_names", "absent")
        with self.subTest("the primary has no connection left"), self.deleting(BOOK):
            self.admin("ALTER ROLE cache CONNECTION LIMIT 0")
            self.complains("too many connections")
            with self.primary.waiting_commit(wait):
                cache_the_old_row()
                absence = "SELECT looked_at < now() - interval '3 s' FROM sidecar.round"
                until(lambda: self.sidecar.sql(absence), "a time without a look")
            self.admin("ALTER ROLE cache CONNECTION LIMIT -1")

    def test_only_one_of_two_sidecars_follows(self):
        self.follow(RULES)
        slots = self.primary.slots()
        second = self.launch(RULES)
        self.complains("another sidecar uses this publication", second)
        self.deletes("UPDATE book SET cost = 1 WHERE id = 1", BOOK)
        self.assertEqual(self.primary.slots(), slots)
        until(lambda: "another sidecar" in second.log.read_text(), "the second one's log")
        self.sidecar.stop()
        self.sidecar = second
        self.deletes("UPDATE book SET cost = 2 WHERE id = 1", BOOK, CATEGORY)

    def test_a_rule_that_is_attached_while_the_copy_is_behind_misses_no_change(self):
        self.follow([rule("book", "shop:book/{id}")])
        sender = self.admin("SELECT active_pid FROM pg_replication_slots WHERE NOT temporary")
        is_done = "SELECT status = 'attached' AND NOT is_purge_owed FROM sidecar.entry"
        os.kill(sender, signal.SIGSTOP)
        try:
            self.sql("UPDATE book SET cost = 1 WHERE id = 1")
            self.sidecar.sql("SELECT mlcache.detach('book');"
                             "UPDATE sidecar.entry SET status = 'due'")
            until(lambda: self.sidecar.sql(is_done), "the new rule")
            until(lambda: self.sidecar.sql(
                "SELECT mlcache.wait_applied(mlcache.fill_version(), '1 s')"), "its purges")
            fill(BOOK, "shop:book/2")
        finally:
            os.kill(sender, signal.SIGCONT)
        self.sidecar.healthy()
        self.assertEqual(cache.keys("shop:book/*"), ["shop:book/2"])

    def test_a_slow_reader_is_covered_when_a_rule_is_attached(self):
        self.follow(RULES[:1], options=["--mlcache.delete_delays=15s"])
        fill(BOOK)
        until(lambda: not cache.exists(BOOK), "a second purge")


class Meaning(Case):
    def test_types_and_collations(self):
        self.admin("CREATE EXTENSION citext; CREATE EXTENSION ltree")
        odd = '"My S"."T%x"'
        self.follow([
            rule(odd, "t/{I d}/{mood}/{path}/{at}", confirmed=True),
            query("low/{m}", f"SELECT * FROM {odd} WHERE mail = {{m}}", confirmed=True),
            query("tag/{t}", f"SELECT * FROM {odd} WHERE {{t}} = ANY (tags) AND mood < 'a''$$'",
                  confirmed=True),
            query("invites/{id}", f'SELECT i.* FROM {odd} a JOIN public.guest i USING (mail)'
                                  ' WHERE "I d" = {id}', search_path='"My S"'),
            rule("invite", "invite/{code}", confirmed=True),
            rule("invite", "invited/{mail}", confirmed=True),
            rule("invite", "seat/{seat}", confirmed=True),
        ], f"{odd}, guest, invite", f"""
            CREATE TYPE mood AS ENUM ('z', 'a''$$'); CREATE DOMAIN whole AS int;
            CREATE DOMAIN serial_number AS whole; CREATE SCHEMA "My S";
            CREATE COLLATION own (provider = libc, locale = 'C');
            CREATE TABLE {odd} ("I d" serial_number PRIMARY KEY, mood mood, mail citext, path ltree,
                at date, tags text[], twice int GENERATED ALWAYS AS ("I d" * 2) STORED);
            INSERT INTO {odd} VALUES (1, 'z', 'Ann@b', 'a.b', '2020-01-31', '{{u,v}}');
            CREATE TABLE invite (mail citext, code text COLLATE own, extra json, spot point,
                                 source regclass, length interval, share float8, seat bpchar);
            ALTER TABLE invite REPLICA IDENTITY FULL;
            INSERT INTO invite SELECT mail, 'c', '{{}}', '(1,1)', 'invite', '-1 day 1 s', 0.1
            FROM unnest(ARRAY['Bob', 'bob', 'bob']) mail;
            CREATE TABLE guest (mail citext PRIMARY KEY); INSERT INTO guest VALUES ('ann@b')""")
        self.deletes("DELETE FROM guest", "invites/1", "invites/2")
        self.deletes("UPDATE invite SET code = 'd' WHERE mail::text = 'bob'",
                     "invite/c invite/d invited/bob", "invited/Bob")
        self.sql("INSERT INTO invite (seat) VALUES ('a '), ('a')")
        self.deletes("DELETE FROM invite WHERE octet_length(seat) = 1", "seat/a")
        self.deletes(f"UPDATE {odd} SET tags = '{{w}}'",
                     "t/1/z/a.b/2020-01-31 low/ANN@b tag/u tag/w", "tag/x")
        self.deletes(f"TRUNCATE {odd}", "t/2/z/a/2020-01-31", "t/lock/z/a/2020-01-31")

        refused = {
            "SELECT 1 FROM invite WHERE code = {x}": "operator does not exist",
            "SELECT 1 FROM invite WHERE code::text = {x}": "the query compares code",
            f"SELECT 1 FROM {odd} t(a, b) WHERE a = {{x}}": "by their positions",
        }
        with self.away([*(query(f"no{n}/{{x}}", text, confirmed=True)
                          for n, text in enumerate(refused)),
                        rule("invite", "invite/{code}", confirmed=True)]):
            pass
        self.complains("by their positions")
        for number, fragment in enumerate(refused.values(), 1):
            self.assertRegex(self.sidecar.complaint(), f"entry {number} .*{fragment}")
        fill("invite/d")
        self.sql("DELETE FROM invite")
        until(lambda: not cache.exists("invite/d"), "the rule that is right")

    def test_the_locale_and_the_settings_are_the_primarys(self):
        self.use_database("TEMPLATE template0 LOCALE 'C.utf8'")
        self.follow([query("who/{m}", "SELECT * FROM who WHERE lower(mail) = {m}"
                                      " AND born < '02.01.2020 00:00'", confirmed=True)], "who", """
            CREATE TABLE who (id int PRIMARY KEY, mail text, born timestamptz, age int);
            INSERT INTO who VALUES (1, 'Émile', '2020-01-01 14:00Z'),
                                   (2, 'Ann', '2020-01-01 16:00Z')""")
        self.deletes("UPDATE who SET age = 3", "who/émile", "who/ann")
        with self.deleting("who/bob"):
            self.sql(f"ALTER DATABASE {self.database} SET TimeZone = 'UTC'")
        self.deletes("UPDATE who SET age = 4", "who/émile who/ann", "who/bob")


class Copying(Case):
    def hold(self, statement):
        connection = self.primary.connect(dbname=self.database)
        self.addCleanup(connection.close)
        execute(connection, f"BEGIN; {statement}")
        return connection

    def is_blocking(self, connection):
        return self.admin("SELECT count(*) FROM pg_stat_activity WHERE usename = 'cache'"
                          " AND %s = ANY (pg_blocking_pids(pid))", connection.get_backend_pid())

    def start_while(self, rules, statement):
        """A new slot waits for two generations of transactions.  The third stays open."""
        first = self.hold("SELECT txid_current()")
        self.sidecar = self.launch(rules)
        for text in "SELECT txid_current()", statement:
            until(lambda: self.is_blocking(first), "the slot's wait")
            first, last = self.hold(text), first
            execute(last, "COMMIT")
        until(lambda: self.is_blocking(first), "the copy's wait")
        return first

    def test_a_rewrite_during_the_copy_leads_to_another(self):
        self.sql(SHOP)
        self.publish("book, category")
        migration = self.start_while(RULES, "ALTER TABLE book ALTER cost TYPE bigint")
        until(lambda: "waits for a lock on public.book" in self.sidecar.log.read_text(), "the log")
        self.assertIn("being copied", self.sidecar.complaint())
        execute(migration, "COMMIT")
        self.deletes("UPDATE category SET name = '' WHERE id = 7", PAGE, "shop:book_page/2")

    def test_a_migration_does_not_deadlock_with_the_copy_and_all_pieces_arrive(self):
        self.sql(f"""{SALES} {ATTACH_LATE}; ALTER TABLE sale ADD filler text;
            ALTER TABLE sale ALTER filler SET STORAGE PLAIN;
            INSERT INTO sale SELECT g, CASE WHEN g < 100 THEN 1 ELSE 11 END, g, repeat('x', 7000)
            FROM generate_series(3, 5000) g""")
        self.publish("sale")
        rules = [rule("sale", "sales/{shop}")]

        # The copy holds the table's lock while it waits for that of the index.
        migration = self.start_while(rules, "ALTER INDEX late_pkey SET TABLESPACE pg_default")
        execute(migration, "LOCK sale; COMMIT")
        self.sidecar.healthy()
        rows = "SELECT ARRAY[count(*), sum(shop)] FROM sale"
        self.assertEqual(self.sidecar.sql(rows), self.sql(rows))
        log = self.sidecar.log.read_text()
        self.assertIn("copying public.sale: 100 %, 5000 rows", log)
        self.assertNotRegex(log, "could not copy.*")

    def test_copies_that_fail_have_growing_pauses(self):
        right = "EXECUTE ON FUNCTION pg_copy_logical_replication_slot(name, name, boolean)"
        self.admin(f"REVOKE {right} FROM PUBLIC")
        self.sql(SHOP)
        self.publish("book, category")
        self.sidecar = self.launch(RULES)
        self.complains("permission denied for function pg_copy_logical_replication_slot")
        until(lambda: self.sidecar.sql("SELECT pause >= '1 s' FROM sidecar.state"), "a pause")
        self.admin(f"GRANT {right} TO PUBLIC")
        self.deletes("UPDATE book SET cost = 1 WHERE id = 1", BOOK, CATEGORY)


main()
