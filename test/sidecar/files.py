"""A sidecar with a JSON file: its first start, its file, and the primaries that it refuses."""
import json
import re

from copies import GUIDE, GUIDES_RULES, SHOP, Case, query, rule, start_primary
from mlctest import PATIENCE, main, until
from world import cache, fill, readable_forms, unreadable_forms

BOOK, CATEGORY = "shop:book/1", "shop:category/8"
BOOKS, CATEGORIES = rule("book", "shop:book/{id}"), rule("category", "shop:category/{id}")


def setUpModule():
    Case.primary = start_primary()


class FirstStart(Case):
    def test_the_guide_from_the_first_message_to_leaving(self):
        self.sql(SHOP + """CREATE TABLE tagging (book_id int, tag text);
            CREATE TABLE tag (name text); CREATE VIEW shelf AS TABLE book""")
        rules = [*GUIDES_RULES, query("tags/{id}", "SELECT tag FROM tagging WHERE book_id = {id}")]
        self.sidecar = self.launch([*rules, query("shelf/{id}", "SELECT {id}::int FROM shelf")])
        self.assertRegex(self.complains("CREATE PUBLICATION"), "entry 6 .*no views")
        with self.away(rules):
            pass
        said = self.complains("CREATE PUBLICATION")
        self.assertIn(said.partition("\n")[2].splitlines()[-1], self.sidecar.log.read_text())
        tables, fix, statement = re.search(
            r"needs these tables: (.*)\n.*REFUSES UPDATE.*(ALTER TABLE .*)\n.*(CREATE PUB.*)\n$",
            said).groups()
        self.assertEqual(tables, "public.book, public.category, public.tagging")
        self.assertEqual(self.primary.slots(), [])

        self.sql(fix)
        until(lambda: "REFUSES" not in self.sidecar.complaint(), "new advice")
        self.sql(statement)
        self.deletes("INSERT INTO tagging VALUES (1, 'a'); DELETE FROM tagging", "tags/1", BOOK)

        self.sidecar.stop()
        until(lambda: not self.admin("SELECT bool_or(active) FROM pg_replication_slots"))
        self.admin(re.search(r"```sql\n(SELECT pg_drop.*?)```", GUIDE, re.S)[1])
        self.assertEqual(self.primary.slots(), [])

    def test_a_primary_that_the_slot_could_harm_has_none(self):
        self.follow([BOOKS])
        for setting, value, good in [("max_slot_wal_keep_size", "-1", "1GB"),
                                     ("synchronous_standby_names", "ANY 1 (*)", "")]:
            with self.subTest(setting), self.deleting(BOOK):
                self.primary.set(setting, value)
                try:
                    self.complains(setting)
                    until(lambda: not self.primary.slots(), "the slot to go")
                finally:
                    self.primary.set(setting, good)

    def test_a_table_whose_changes_may_not_all_come_is_named(self):
        self.follow([BOOKS])
        alter = "ALTER PUBLICATION mlcache"
        partitioned = ("CREATE TABLE t (id int PRIMARY KEY) PARTITION BY HASH (id);"
                       "CREATE TABLE p PARTITION OF t FOR VALUES WITH (MODULUS 1, REMAINDER 0);"
                       f"{alter} ADD TABLE t")
        cases = [
            ("ALTER TABLE book REPLICA IDENTITY NOTHING", "public.book has no replica identity",
             "ALTER TABLE book REPLICA IDENTITY DEFAULT"),
            ("ALTER TABLE book ENABLE ROW LEVEL SECURITY", "BYPASSRLS",
             "ALTER TABLE book DISABLE ROW LEVEL SECURITY"),
            ("REVOKE pg_read_all_data FROM cache", "public.book cannot be read",
             "GRANT pg_read_all_data TO cache"),
            ("CREATE TABLE t (PRIMARY KEY (id)) INHERITS (book)", "a child table", "DROP TABLE t"),
            (f"{partitioned}; ALTER TABLE p SET UNLOGGED", "is unlogged", "DROP TABLE t"),
            (f"{partitioned}, p", "public.p is a partition of another", "DROP TABLE t"),
            (f"{partitioned}; {alter} SET (publish_via_partition_root = false)",
             "needs publish_via_partition_root", "DROP TABLE t"),
            ("CREATE TABLE t (a int, b int GENERATED ALWAYS AS (a) STORED PRIMARY KEY);"
             f"{alter} ADD TABLE t", "has a generated column", "DROP TABLE t"),
            (f"{alter} SET (publish = 'insert')", "leaves out some changes",
             f"{alter} SET (publish = 'insert, update, delete, truncate')"),
            ("DROP PUBLICATION mlcache; CREATE PUBLICATION mlcache FOR ALL TABLES", "ALL TABLES",
             "DROP PUBLICATION mlcache; CREATE PUBLICATION mlcache FOR TABLE book"),
        ]
        if int(self.sql("SHOW server_version_num")) >= 150000:
            cases += [
                (f"{alter} SET TABLE book WHERE (id > 1)", "row filter", f"{alter} SET TABLE book"),
                (f"{alter} SET TABLE book (id)", "column list", f"{alter} SET TABLE book"),
                (f"{alter} ADD TABLES IN SCHEMA public", "has a schema", f"{alter} SET TABLE book"),
            ]
        for mistake, fragment, mend in cases:
            with self.subTest(fragment):
                self.forget_pause()
                self.admin(mistake)
                try:
                    self.assertIn(fragment, self.sidecar.complaint())
                finally:
                    self.admin(mend)
                self.sidecar.healthy()
        self.deletes("UPDATE book SET cost = 1", BOOK)

    def test_another_encoding_is_refused(self):
        self.use_database("TEMPLATE template0 ENCODING LATIN1")
        self.sql(SHOP)
        self.publish("book")
        self.sidecar = self.launch([BOOKS])
        self.complains("has the encoding LATIN1")


class File(Case):
    def test_a_file_with_a_mistake_is_refused_with_its_cause_and_deletes_nothing(self):
        self.follow([BOOKS, CATEGORIES])
        good = json.dumps(rule("book", "shop:other/{id}"))
        fill(BOOK, CATEGORY, "shop:other/1")
        self.sidecar.stop()
        for file, cause in [
            (f'[{good},\r\n{{"relation": "book",}}]', "not valid JSON.*line 2"),
            (f"// rules\n[{good}]", "not valid JSON.*line 1"),
            *[form[1:] for form in unreadable_forms(f'[{good},\n"é"]')],
            (good, "not a JSON array"),
            ("[]", "has no rule"),
            (json.dumps([query("k", "TABLE book", search_path='"$user", public')]), "of .user"),
            (f'[{good}, 1, {{"key": "k"}}, {good[:-1]}, "key": "k"}}, {{"relation": "book",'
             f' "key": "k"}}, {good[:-1]}, "servers": ["pages"]}}]',
             'entry 2: it is not a JSON object.*entry 3 .*neither "relation" nor "query".*'
             'entry 4 .*"key" twice.*entry 5 .*"action": "delete".*entry 6 .*Leave out "servers"'),
        ]:
            with self.subTest(cause):
                self.assertEqual(self.sidecar.start(file).process.wait(PATIENCE), 1)
                self.assertRegex(self.sidecar.log.read_text(), "(?s)" + cause)

        self.sidecar.start(json.dumps([json.loads(good), rule("bok", "b/{title}")]))
        self.assertIn("entry 2 ('b/{title}'): field \"relation\": relation \"bok\" does not",
                      self.complains("the file is not taken"))
        fill("shop:book/2")
        self.sql("UPDATE book SET cost = 1 WHERE id = 2")
        until(lambda: not cache.exists("shop:book/2"), "the rule of the previous file")
        self.assertEqual(cache.exists(BOOK, CATEGORY, "shop:other/1"), 3)

    def test_files_as_people_save_them(self):
        """Each gives the rule of the clean file, so none purges it."""
        text = "[\n" + json.dumps(rule("book", "café/{id}"), ensure_ascii=False) + "\n]\n"
        self.follow(text)
        for name, content in readable_forms(text):
            with self.subTest(name), self.deleting("", "café/1"):
                self.sidecar.stop()
                self.sidecar.start(content)
        self.deletes("UPDATE book SET cost = 1", "café/1")

    def test_a_new_file_purges_what_it_changes(self):
        self.follow([BOOKS, CATEGORIES])
        other = query("other/{id}", "SELECT * FROM book WHERE id = {id}", capture="trigger",
                      servers=["redis"])
        with self.deleting(f"{BOOK} other/1", CATEGORY), self.away([CATEGORIES, other]):
            pass
        for cost in 1, 2:
            self.deletes(f"UPDATE book SET cost = {cost}", "other/1", BOOK)

        with self.subTest("it names a column that comes with it"):
            with self.away([CATEGORIES, rule("book", "isbn/{isbn}")]):
                self.sql("ALTER TABLE book ADD isbn int DEFAULT 5")
            self.sidecar.healthy()
            self.assertEqual(self.sidecar.sql("SELECT min(isbn::text) FROM book"), "5")
            self.assertNotIn("rules of public.book are purged", self.sidecar.log.read_text())

        with self.subTest("it names a column that is gone, which costs only that entry"):
            self.deletes("ALTER TABLE book DROP cost", "isbn/5")
            with self.away([rule("book", "cost/{cost}"), CATEGORIES]):
                pass
            self.assertRegex(self.complains("does not exist"), "^[^\n]*entry 1 .*cost.*\n$")
            fill(CATEGORY)
            self.sql("DELETE FROM category")
            until(lambda: not cache.exists(CATEGORY), "the other entry")

        with self.subTest("it has two queries for one key"):
            with self.away([other, {**other, "query": "SELECT * FROM category WHERE id = {id}"}]):
                pass
            self.complains("entry 2 repeats")

    def test_only_the_first_schema_of_todays_search_path_counts(self):
        page = query("page/{id}", "SELECT * FROM book WHERE id = {id}")
        self.follow([{**page, "search_path": "acme, public"}], "book, category, acme.book",
                    SHOP + "CREATE SCHEMA acme CREATE TABLE book (id int PRIMARY KEY)")
        self.deletes("UPDATE book SET cost = 1", "", "page/1")
        with self.away([page]):
            pass
        self.deletes("UPDATE book SET cost = 2", "page/1")

        # The primary may have an unpublished acme.category.
        with self.away([query("c/{id}", "SELECT * FROM category WHERE id = {id}",
                              search_path="acme, public")]):
            pass
        self.complains('relation "category" does not exist')

    def test_a_table_that_is_swapped_costs_only_its_rules(self):
        self.follow([BOOKS, CATEGORIES])
        self.sql("ALTER TABLE book RENAME TO old; CREATE TABLE book (LIKE old INCLUDING ALL)")
        self.complains("entry 1 ('shop:book/{id}'): field \"relation\": relation \"book\" does not")
        fill(CATEGORY)
        self.sql("DELETE FROM category")
        until(lambda: not cache.exists(CATEGORY), "the other entry")
        fill(BOOK)
        self.sql("ALTER PUBLICATION mlcache ADD TABLE book")
        self.sidecar.healthy()
        self.assertFalse(cache.exists(BOOK))

    def test_an_entry_is_attached_once_redis_can_be_used(self):
        self.sql(SHOP)
        self.publish("book")
        cache.execute_command("ACL SETUSER late on >p ~* &* +@all -fcall_ro")
        self.addCleanup(cache.execute_command, "ACL DELUSER late")
        url = f"unix://late:p@{cache.get_connection_kwargs()['path']}?timeout={PATIENCE}000"
        self.sidecar = self.launch([BOOKS], MLCACHE_REDIS_URL=url)
        self.complains("cannot be used")
        cache.execute_command("ACL SETUSER late +fcall_ro")
        self.sidecar.healthy()
        with self.deleting(BOOK):
            self.sql("UPDATE book SET title = 'Persuasion' WHERE id = 1")


class Confirmation(Case):
    def assert_only_entry_2_needs_the_word(self):
        """The first entry is CATEGORIES."""
        self.assertRegex(self.complains("must be confirmed"),
                         '^[^\n]*entry 2 .*give the entry "confirmed": true.\n$')
        fill(CATEGORY)
        self.sql("UPDATE category SET name = name WHERE id = 8")
        until(lambda: not cache.exists(CATEGORY), "the other entry")

    def confirm(self, entry):
        with self.away([CATEGORIES, {**entry, "confirmed": True}]):
            pass
        self.sidecar.healthy()

    def test_a_broad_entry_needs_the_word_and_costs_only_itself(self):
        named, login = rule("book", "user/{title}"), "user/session/9f8e"
        self.sql(SHOP)
        fill(login)
        self.sidecar = self.launch([CATEGORIES, named])
        self.assertRegex(self.complains("CREATE PUBLICATION"), 'entry 2 .*"confirmed": true')
        self.sidecar.stop()
        self.publish("book, category")
        for entry in query("user/{rest}", "SELECT {rest}::text FROM book"), named:
            self.sidecar.start(json.dumps([CATEGORIES, entry]))
            self.assert_only_entry_2_needs_the_word()
            self.assertTrue(cache.exists(login))
            self.sidecar.stop()
        self.confirm(named)
        self.assertFalse(cache.exists(login))
        self.deletes("TRUNCATE book", "user/Emma")

    def test_keys_without_a_row_need_no_word(self):
        gone = [f"shop:book/{number}" for number in range(900, 905)]
        fill(*gone, "shop:book/import_lock")
        self.follow([BOOKS])
        self.assertEqual(cache.keys("shop:*"), ["shop:book/import_lock"])

    def test_a_key_column_that_becomes_a_text_needs_the_word(self):
        """No other test has these keys, since its claim in Redis would spare them in the purge."""
        members, login = rule("book", "member/{id}"), "member/session/9f8e"
        self.follow([CATEGORIES, members])
        fill("member/1", login)
        self.sql("ALTER TABLE book ALTER id TYPE text")
        self.assert_only_entry_2_needs_the_word()
        until(lambda: not cache.exists("member/1"), "the purge with the old type")
        self.assertTrue(cache.exists(login))
        self.confirm(members)
        self.deletes("INSERT INTO book VALUES ('emma')", "member/emma", "member/1")

    def test_a_rule_that_an_older_release_left_unconfirmed_keeps_its_logins(self):
        users = rule("book", "user/{id}")
        self.follow([CATEGORIES, users])
        self.sidecar.sql("INSERT INTO mlcache.held_rule SELECT id, 'redis', 'keys have no row'"
                         " FROM mlcache.rules WHERE key = 'user/{id}'")
        for release in "the one that stored the rule", "the next":
            with self.away():
                fill("user/900")
                (self.sidecar.dir / "sidecar-data/purpose").write_text(release)
            self.assert_only_entry_2_needs_the_word()
            self.assertTrue(cache.exists("user/900"))
        self.confirm(users)
        self.assertFalse(cache.exists("user/900"))


main()
