"""The start script as docs/sidecar.md uses it, with default settings."""
import os
import pathlib
import re
import unittest
import urllib.parse

from mlctest import PATIENCE, main, until
from world import PASSWORD, Network, Primary, Sidecar, cache, fill

RULES = re.search(r"```text\n(# table.*?)```", pathlib.Path("sidecar.md").read_text("utf-8"), re.S)[
    1
]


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
        self.assertIn("cache", [client["user"] for client in cache.client_list()])
        self.assertEqual(sidecar.stop(), 0)
        self.assertEqual(list(sidecar.dir.iterdir()), [])
        until(lambda: not primary.slots(), "the end of the slot")

    def test_errors(self):
        fill("user_session")
        for rules, variables, words in (
            (RULES, {"MLCACHE_REDIS_URL": ""}, ["set MLCACHE_REDIS_URL"]),
            ("# none", {}, ["has no rule"]),
            (
                RULES,
                {"MLCACHE_PRIMARY_URL": f"postgres://cache:{PASSWORD}@{primary.host}/shop"},
                ["write / as %2F"],
            ),
            (
                (
                    'product\nproduct a:{id} # note\ngone a:{id}\nproduct a:{price}\nbilling."Plan"'
                    " user_{name}"
                ),
                {},
                [
                    "a line of its own",
                    "no table public.gone",
                    "USING INDEX",
                    'have no row\nHINT: .*"confirmed"',
                ],
            ),
        ):
            sidecar = self.start(primary, rules, **variables)
            self.assertEqual(sidecar.process.wait(PATIENCE), 1)
            for word in words:
                self.assertRegex(sidecar.log.read_text(), word)
        self.assertTrue(cache.exists("user_session"))

    def test_bad_line_and_bad_bytes_cost_their_rule(self):
        primary.sql(
            "CREATE DATABASE raw OWNER app ENCODING SQL_ASCII TEMPLATE template0", user="postgres"
        )
        primary.sql("CREATE TABLE t (name text PRIMARY KEY)", dbname="raw")
        sidecar = self.start(
            primary, "later later:{id}\nt 'the {name}'", "--mlcache.delete_delays=", database="raw"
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

    def test_wrong_database_number_and_growing_pauses(self):
        network = Network(primary)
        fill("p:1")
        cache.move("p:1", 3)
        sidecar = self.start(network, 'product "p:{id}"').healthy()
        self.assertIn("'p:{id}' are only in the Redis databases {3}", sidecar.log.read_text())
        for pause in 1, 2, 4:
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
