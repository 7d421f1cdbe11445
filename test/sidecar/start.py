"""The start script as docs/sidecar.md uses it, with default settings."""
import contextlib
import os
import pathlib
import re
import shutil
import socket
import subprocess
import unittest
import urllib.parse

from copies import GUIDES_FILE, sidecars_major
from mlctest import LONG, PATIENCE, main, until
from world import PASSWORD, WORK, Network, OddNetwork, Pooler, Primary, Sidecar
from world import cache, execute, fill, readable_forms, unreadable_forms

RULES = re.search(r"```text\n(# table.*?)```", pathlib.Path("sidecar.md").read_text("utf-8"), re.S)[
    1
]
NO_DEADLINES = "--mlctest.deadlines=none"


def setUpModule():
    global primary
    primary = Primary()
    primary.sql(
        """CREATE TABLE product (id int PRIMARY KEY, price int); INSERT INTO product VALUES (1, 5);
        CREATE SCHEMA billing; CREATE TYPE tier AS ENUM ('gold');
        CREATE TABLE billing."Plan" (name tier PRIMARY KEY)"""
    )


def is_deleted_alone(statement, key, other, **options):
    """The purge of a start is repeated, so this may take some tries."""
    fill(key, other)
    primary.sql(statement, **options)
    until(lambda: not cache.exists(key), key)
    return cache.exists(other)


def is_connected(user):
    return user in [client["user"] for client in cache.client_list()]


class Start(unittest.TestCase):
    def start(self, *arguments, **options):
        sidecar = Sidecar(*arguments, **options)
        self.addCleanup(lambda: self.assertNotIn("hush", sidecar.log.read_text()))
        self.addCleanup(sidecar.stop)
        return sidecar

    def test_manual(self):
        cache.execute_command("ACL", "SETUSER", "cache", "on", ">hush/hush", "~*", "&*", "+@all")
        url = os.environ["MLC_REDIS_URL"].replace(
            "://", f"://cache:{urllib.parse.quote('hush/hush', safe='')}@"
        )
        fill("shop:product/1", "shop:plan/gone", "shop:product/lock")
        sidecar = self.start(
            primary,
            "\ufeff" + RULES.replace("\n", "\r\n"),
            "--log_statement=all",
            MLCACHE_REDIS_URL=url,
        ).healthy()
        until(lambda: cache.keys("shop:*") == ["shop:product/lock"], "the purge")
        until(
            lambda: is_deleted_alone(
                "UPDATE product SET price = 6", "shop:product/1", "shop:product/2"
            )
        )
        until(lambda: is_connected("cache"), "the login")
        self.assertEqual(sidecar.stop(), 0)
        self.assertEqual(list(sidecar.dir.iterdir()), [])
        until(lambda: not primary.slots(), "the end of the slot")

    @unittest.skipIf(sidecars_major() >= 18, "a JSON file works with this PostgreSQL")
    def test_a_json_file_needs_postgres_18(self):
        sidecar = self.start(primary, GUIDES_FILE)
        self.assertEqual(sidecar.process.wait(PATIENCE), 1)
        self.assertIn("needs PostgreSQL 18 or later", sidecar.log.read_text())

    def test_a_heading_is_a_malformed_line_and_no_json(self):
        for heading in "[products]", "[1. products]":
            sidecar = self.start(primary, f"{heading}\nproduct shop:product/{{id}}")
            until(lambda: "could not attach line 1" in sidecar.complaint(), heading, pause=0.1)
            sidecar.stop()

    def assert_log_ends_with(self, sidecar, words):
        until(lambda: re.search(f"{words}.*\n$", sidecar.log.read_text()), words)

    def assert_is_told(self, sidecar, words):
        """The log tells of a finding only when that has lasted for some seconds."""
        until(lambda: re.search(words, sidecar.complaint()), words, pause=0.1)
        if LONG:
            self.assert_log_ends_with(sidecar, words)

    def test_errors_that_end_it(self):
        for rules, variables, words in (
            (RULES, {"MLCACHE_REDIS_URL": ""}, "set MLCACHE_REDIS_URL"),
            (RULES, {"MLCACHE_REDIS_URL_FILE": "/none"}, "only one of"),
            (RULES, {"MLCACHE_REDIS_PASSWORD_FILE": "/none"}, "cannot read"),
            *([("# none", {}, "has no rule")] if LONG else []),
            (
                RULES,
                {"MLCACHE_PRIMARY_URL": f"postgres://cache:{PASSWORD}@{primary.host}/shop"},
                "write / as %2F",
            ),
            ("product\nproduct a:{id", {}, "line 1: a rule is.*\n.*line 2: invalid key template"),
        ):
            sidecar = self.start(primary, rules, **variables)
            self.assertEqual(sidecar.process.wait(PATIENCE), 1)
            self.assert_log_ends_with(sidecar, words)

    def test_lines_as_people_type_them(self):
        lines = [
            ("product a#{id} confirmed", "a#{id}", None),
            ("product 'it's {id}'", "it's {id}", None),
            ('product "b # {id}" confirmed', "b # {id}", None),
            ("product c:{id};", "c:{id};", "the ; at the end"),
            ("product \u201cd:{id}\u201d", "\u201cd:{id}\u201d", "the quotes in"),
            ("product e:{id}\u00a0", None, "invisible"),
            ("\tProduct\tf:{id}\t# it's a note ", "f:{id}", None),
            ("product 'g {id}' Confirmed #note", "g {id}", None),
            ('product "h#{id}" # was "h{id}"', None, "ends at the quote"),
            ("product f:{id}", None, "repeats line 7"),
            ("product # i:{id}", None, "a rule is a table"),
            ("product 'j # {id}", None, "straight quotes"),
            ("product \u201ck {id}\u201d", None, "straight quotes"),
            ("a-b l:{id}", None, "double quotes"),
            ("product m:*", None, "a pattern.*Retype.*really have that text, end the rule's line"),
        ]
        sidecar = self.start(primary, "\r".join(line for line, _, _ in lines))
        until((sidecar.dir / "sidecar-data/started").exists, "the first round")
        self.assertEqual(
            sidecar.sql("SELECT array_agg(key ORDER BY id) FROM mlcache.rules"),
            [template for _, template, _ in lines if template],
        )
        self.assertEqual(
            sidecar.sql("SELECT array_agg(number ORDER BY number) FROM sidecar.line"
                        " WHERE is_confirmed"),
            [1, 3, 8],
        )
        log = sidecar.log.read_text()
        for number, (_, _, words) in enumerate(lines, 1):
            if words:
                self.assertRegex(log, f"line {number}: .*{words}")

    def test_files_as_people_save_them(self):
        text = "# table and template\nproduct café:{id}\n"
        for name, content in readable_forms(text):
            with self.subTest(name):
                sidecar = self.start(primary, content)
                until((sidecar.dir / "sidecar-data/started").exists, "the first round")
                templates = sidecar.sql("SELECT array_agg(template) FROM sidecar.line")
                self.assertEqual(templates, ["café:{id}"])
                sidecar.stop()
        for name, content, refusal in unreadable_forms(text):
            with self.subTest(name):
                sidecar = self.start(primary, content)
                self.assertEqual(sidecar.process.wait(PATIENCE), 1)
                self.assertRegex(sidecar.log.read_text(), refusal)

    def test_urls_as_people_type_them(self):
        cache.execute_command("ACL", "SETUSER", "raw", "on", ">hush%ab", "~*", "&*", "+@all")
        (WORK / "password").write_text(f"{PASSWORD}\r\n")
        url = os.environ["MLC_REDIS_URL"].replace("://", "://raw:hush%ab@")
        (WORK / "url").write_text(f"{url}\n")
        host = f"{primary.host}:{primary.port}"
        sidecar = self.start(
            primary,
            "product p:{id}",
            MLCACHE_PRIMARY_URL=f'"postgres://cache@{host},{host}/shop"\r',
            MLCACHE_PRIMARY_PASSWORD_FILE=str(WORK / "password"),
            MLCACHE_REDIS_URL="",
            MLCACHE_REDIS_URL_FILE=str(WORK / "url"),
        )
        sidecar.healthy()
        until(lambda: is_connected("raw"), "the login")
        options = sidecar.sql("SELECT srvoptions FROM pg_foreign_server WHERE srvname = 'main'")
        self.assertIn("connect_timeout=4", options)

    def test_first_host_says_nothing(self):
        fill("quiet:1")
        with socket.create_server((primary.host, 0)) as silent:
            hosts = f"{primary.host}:{silent.getsockname()[1]},{primary.host}:{primary.port}"
            self.start(
                primary,
                "product quiet:{id}",
                MLCACHE_PRIMARY_URL=f"postgres://cache@{hosts}/shop",
                MLCACHE_PRIMARY_PASSWORD=PASSWORD,
            ).healthy()
            self.assertFalse(cache.exists("quiet:1"))

    @unittest.skipUnless(shutil.which("pgbouncer"), "there is no pgbouncer")
    def test_pooler_keeps_its_session(self):
        cache.execute_command("ACL", "SETUSER", "named", "on", ">hush", "~*", "&*", "+@all")
        pooler = Pooler(primary)
        self.addCleanup(pooler.stop)
        before = pooler.session()
        sidecar = self.start(
            primary,
            "product pooled:{id}",
            NO_DEADLINES,
            MLCACHE_PRIMARY_URL=pooler.url,
            MLCACHE_REDIS_URL=os.environ["MLC_REDIS_URL"] + "?username=named&password=hush",
        )
        if pooler.passes_replication:
            sidecar.healthy()
        else:
            self.assert_is_told(sidecar, "past any pooler")
        until(lambda: is_connected("named"), "the login")
        preview = "SELECT without_row FROM mlcache.preview('product', 'other:{id}')"
        fill("other:1", "other:2")
        self.assertEqual(sidecar.sql(preview), 1)
        self.assertEqual(pooler.session(), before)

    def test_nameless_user_and_read_only_root(self):
        volume = WORK / "volume"
        volume.mkdir()
        container = [
            *"unshare --map-root-user --mount sh -c".split(),
            (
                'mount --bind "$0" /var/lib/postgresql && mount -o remount,bind,ro / &&'
                ' exec unshare --map-user=54321 --map-group=0 "$@"'
            ),
            volume,
        ]
        if subprocess.run([*container, "true"], capture_output=True).returncode:
            self.skipTest("user namespaces are not allowed")
        self.start(
            primary,
            "product p:{id}",
            runner=container,
            MLCACHE_SIDECAR_DIR="",
            TMPDIR="/usr",
            HOME="/root",
        ).healthy()
        self.assertTrue((volume / "mlcache-sidecar/sidecar-data").exists())
        until(lambda: is_deleted_alone("UPDATE product SET price = 7", "p:1", "p:2"))

    def test_start_before_the_primary_is_ready(self):
        """Each fix is the log's last line, and is all that it takes.  One WAL sender is enough."""
        other = Primary()
        other.stop()
        other.start("--wal_level=replica")
        other.sql("ALTER ROLE cache NOLOGIN", user="postgres")
        fill("n:1", "n:lock", "shop/7")
        sidecar = self.start(other, "n n:{id}\nn shop/{shop} confirmed", NO_DEADLINES)
        self.assert_is_told(sidecar, "line 1, line 2: .*not permitted to log in")
        other.sql("ALTER ROLE cache LOGIN", user="postgres")
        self.assert_is_told(sidecar, "line 2: the primary has no table public.n")
        other.sql("CREATE TABLE n (id int PRIMARY KEY); INSERT INTO n VALUES (1), (2)")
        self.assert_log_ends_with(sidecar, "wal_level = logical")
        other.stop()
        other.start("--max_wal_senders=1 --max_replication_slots=2")
        self.assert_is_told(sidecar, 'line 2: column "shop"')
        other.sql("ALTER TABLE n ADD shop int DEFAULT 7")
        self.assert_is_told(sidecar, "line 2: table not followed.*USING INDEX")
        reader = sidecar.reader()
        other.sql("ALTER TABLE n REPLICA IDENTITY NOTHING")
        self.assert_is_told(sidecar, "no replica identity")
        other.sql("ALTER TABLE n REPLICA IDENTITY FULL")
        self.assertEqual(sidecar.healthy().reader(), reader)
        until(lambda: not cache.exists("n:1", "shop/7"), "the purges")
        self.assertTrue(cache.delete("n:lock"))

        fill("shop/x")
        other.sql("ALTER TABLE n ALTER shop TYPE text USING 'x'")
        until(lambda: not cache.exists("shop/x"), "a purge with the new type")
        sidecar.healthy()

    def assert_needs_the_word(self, sidecar, line, template):
        refusal = (
            f"could not attach line {line}: key template '{re.escape(template)}' must be confirmed"
            '.* end the rule\'s line with "confirmed"'
        )
        self.assert_is_told(sidecar, refusal)
        self.assertEqual(sidecar.complaint().count("could not attach"), 1)

    def test_broad_line_needs_the_word_and_costs_only_itself(self):
        primary.sql("CREATE TABLE m (id int, name text, PRIMARY KEY (id, name))")
        fill("m:7", "nick:gone", "user_session")
        rules = "m nick:{name} confirmed\nm m:{id}\nm user_{name}"
        sidecar = self.start(primary, rules)
        self.assert_needs_the_word(sidecar, 3, "user_{name}")
        until(lambda: not cache.exists("m:7", "nick:gone"), "the purges of the other lines")
        self.assertTrue(cache.exists("user_session"))

        sidecar.stop()
        sidecar.start(rules + " confirmed").healthy()
        until(lambda: not cache.exists("user_session"), "the purge of the confirmed line")

    def test_key_column_that_becomes_a_text_needs_the_word(self):
        primary.sql("CREATE TABLE member (id int, club int, PRIMARY KEY (id, club))")
        rules = "member club:{club}\nmember member:{id}"
        sidecar = self.start(primary, rules).healthy()
        fill("member:1", "member:session:9f8e")
        primary.sql("ALTER TABLE member ALTER id TYPE text")
        self.assert_needs_the_word(sidecar, 2, "member:{id}")
        until(lambda: not cache.exists("member:1"), "the purge with the old type")
        change = "DELETE FROM member; INSERT INTO member VALUES ('ann', 1)"
        until(lambda: is_deleted_alone(change, "club:1", "club:2"), "the other line")
        self.assertTrue(cache.exists("member:session:9f8e"))

        sidecar.stop()
        fill("member:ann")
        sidecar.start(rules + " confirmed").healthy()
        until(lambda: not cache.exists("member:ann"), "the purge with the new type")

    def test_bad_line_and_bad_bytes_cost_their_rule(self):
        primary.sql(
            "CREATE DATABASE raw OWNER app ENCODING SQL_ASCII TEMPLATE template0", user="postgres"
        )
        primary.sql("CREATE TABLE t (name text PRIMARY KEY)", dbname="raw")
        sidecar = self.start(
            primary,
            "later later:{id}\nt 'the {name}' confirmed",
            "--mlcache.delete_delays=",
            database="raw",
        )
        until(lambda: "not followed until now" in sidecar.log.read_text(), "the good rule")
        until(
            lambda: is_deleted_alone(
                "DELETE FROM t; INSERT INTO t VALUES ('a')", "the a", "the b", dbname="raw"
            )
        )
        reader = sidecar.reader()
        primary.sql(r"INSERT INTO t VALUES (E'\xff')", dbname="raw")
        until(
            lambda: not cache.exists("the b")
            and "does not fit the encoding" in sidecar.log.read_text(),
            "the purge",
        )
        self.assertIn("not all rules", sidecar.complaint())
        primary.sql("CREATE TABLE later (id int PRIMARY KEY)", dbname="raw")
        self.assertEqual(sidecar.healthy().reader(), reader)

    @unittest.skipUnless(LONG, "these warnings are those of attach")
    def test_templates_of_other_languages_and_coverage(self):
        sidecar = self.start(primary, "product items/* confirmed\nproduct c/{id}").healthy()
        self.assertNotIn("matches 'c/", sidecar.log.read_text())

        def is_logged():
            fill("items/1")
            return "rule matches nothing: items/*" in sidecar.log.read_text()

        def is_covered():
            fill("c/1")
            return "covered" in str(
                sidecar.sql("SELECT status FROM mlcache.coverage() WHERE family = 'c/#'")
            )

        until(is_logged, "the finding")
        until(is_covered, "a covered family")

    def test_made_up_process_id_and_refused_setting(self):
        network = OddNetwork(primary)
        url = f"postgres://cache@{network.host}:{network.port}/shop?sslmode=disable"
        sidecar = self.start(network, "product p:{id}", MLCACHE_PRIMARY_URL=url).healthy()
        self.assertIn('parameter "client_connection_check_interval"', primary.log.read_text())
        with contextlib.closing(primary.connect()) as writer:
            execute(writer, "BEGIN; UPDATE product SET price = price")
            network.cut()
            words = f"now for process {writer.get_backend_pid()}."
            until(lambda: words in sidecar.complaint(), "the writer that the new slot waits for")

    def test_wrong_database_number_and_growing_pauses(self):
        network = Network(primary)
        fill("p:1")
        cache.move("p:1", 3)
        sidecar = self.start(network, 'product "p:{id}"', NO_DEADLINES).healthy()
        self.assertRegex(sidecar.log.read_text(), "(?s)matches 'p:{id}'.*the Redis database 3")
        for pause in (1, 2, 4) if LONG else (1, 2):
            sidecar.healthy()
            primary.sql("ALTER ROLE cache NOREPLICATION", user="postgres")
            network.cut()
            until(
                lambda: re.search(
                    f"(?s)at least {pause} s after.*rds_replication", sidecar.complaint()
                ),
                "the pause",
            )
            primary.sql("ALTER ROLE cache REPLICATION", user="postgres")


main()
