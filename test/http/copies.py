"""A copy of a database leaves the HTTP caches of its original alone; a successor does not."""
import glob
import os
import subprocess
import unittest
from contextlib import closing

import psycopg2

from apis import EVERYTHING
from cdns import Cdn
from world import applied, change, sql, until

FINDING = "HTTP cache of another database"
OTHER = os.environ["MLC_OTHER_REDIS_URL"]


def run(program, *arguments):
    return subprocess.run([f"{os.environ['MLC_PG_BINDIR']}/{program}", *arguments],
                          check=True, capture_output=True, text=True)


class Database:
    def __init__(self, **where):
        self.where = where

    def sql(self, query):
        with closing(psycopg2.connect(**self.where)) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(query)
            return (cursor.fetchone() or [None])[0] if cursor.description else None

    def use_redis(self, number):
        self.sql(f"ALTER SERVER redis OPTIONS (SET url '{OTHER}?db={number}',"
                 f" ADD namespace 'copy{number}')")

    def setup_is_ok(self):
        return self.sql("SELECT ok FROM mlcache.check_setup() WHERE item = 'server edge'")

    def is_armed(self):
        return self.sql("SELECT bool_and(state = 'armed') FROM mlcache.stat_servers")

    def advice(self):
        return self.sql(f"SELECT advice FROM mlcache.health() WHERE finding = '{FINDING}'")


class Copies(Cdn, unittest.TestCase):
    kind = "fastly"

    def database(self, name, options=""):
        sql(f"CREATE DATABASE {name} {options}")
        self.addCleanup(sql, f"DROP DATABASE {name} WITH (FORCE)")
        return Database(dbname=name)

    def assert_waits_for_a_word(self, copy):
        until("the copy's Redis", lambda: copy.sql(
            "SELECT state = 'armed' FROM mlcache.stat_servers WHERE server = 'redis'"))
        copy.sql("UPDATE product SET n = n + 1 WHERE id = 7")
        advice = until("the finding", copy.advice)
        self.assertFalse(copy.setup_is_ok())
        self.assertEqual(self.account.calls, [])
        self.assertTrue(copy.sql(advice.split("other: ")[1]))
        until("the purge", lambda: [EVERYTHING] in self.account.calls and not copy.advice())
        self.assertFalse(copy.sql("SELECT mlcache.take_over('edge')"))

    def test_a_dump_and_a_template(self):
        run("pg_dump", "-Fc", "-f", "dump")
        copy = self.database("restored")
        self.assertIn("take_over('edge')", run("pg_restore", "-v", "-d", "restored", "dump").stderr)
        copy.use_redis(1)
        self.assert_waits_for_a_word(copy)

        trial = self.database("trial", "TEMPLATE restored")
        trial.sql("ALTER SERVER redis OPTIONS (DROP namespace)")
        trial.use_redis(2)
        until("the finding", trial.advice)
        self.assertEqual(trial.sql("SELECT batches FROM mlcache.stat_servers"
                                   " WHERE server = 'edge'"), 0)

        # A url of its own needs no word.
        own = self.url
        self.define()
        alter = until("the finding", trial.advice).split("own: ")[1].partition(";")[0]
        trial.sql(alter.replace("...", self.url))
        until("the purge", lambda: [EVERYTHING] in self.account.calls and not trial.advice())
        trial.sql(f"ALTER SERVER edge OPTIONS (SET url '{own}')")
        until("the finding", trial.advice)

    def test_a_dump_of_the_schema_or_the_data_alone(self):
        run("pg_dump", "--schema-only", "-f", "schema.sql")
        run("pg_dump", "--data-only", "-f", "data.sql")
        copy = self.database("bare")
        self.assertIn("is not purged", run("psql", "-X", "-d", "bare", "-f", "schema.sql").stderr)
        self.assertTrue(copy.sql("SELECT mlcache.take_over('edge')"))
        copy.sql("SET check_function_bodies = off; SET row_security = off; CREATE SERVER twin"
                 f" FOREIGN DATA WRAPPER mlcache OPTIONS (kind 'fastly', url '{self.url}')")
        self.assertFalse(copy.sql("SELECT mlcache.take_over('edge')"))
        self.assertIn("is not purged", run("psql", "-X", "-d", "bare", "-f", "data.sql").stderr)

    def base_backup(self, name, change_files=len):
        run("pg_basebackup", "-D", name, "--checkpoint=fast", "--no-sync")
        change_files(name)
        run("pg_ctl", "-D", name, "-l", f"{name}.log", "-t", "90", "-o", "-p 5999", "start")
        self.addCleanup(run, "pg_ctl", "-D", name, "-m", "immediate", "stop")
        return Database(port=5999)

    def test_a_base_backup(self):
        def keep_relay_off(name):
            with open(f"{name}/postgresql.conf", "a", encoding="utf-8") as file:
                file.write("mlcache.relay_enabled = off\n")

        copy = self.base_backup("backup", keep_relay_off)
        copy.use_redis(5)
        copy.sql("ALTER SYSTEM SET mlcache.relay_enabled = on")
        copy.sql("SELECT pg_reload_conf()")
        self.assert_waits_for_a_word(copy)

    def test_a_standby_that_is_older_than_the_server(self):
        copy = self.base_backup("standby", lambda name: [
            os.remove(path) for path in glob.glob(f"{name}/pg_stat/mlcache.http.*")])
        until("Redis to refuse it", lambda: "belong" in (copy.sql(
            "SELECT last_error FROM mlcache.stat_servers WHERE server = 'redis'") or ""))
        until("the relay to note that", lambda: glob.glob("standby/pg_stat/*.holder"))
        self.assertFalse(copy.setup_is_ok())
        copy.use_redis(3)
        self.assert_waits_for_a_word(copy)

    def test_a_successor_goes_on(self):
        successor = self.base_backup("successor")
        successor.sql("SELECT mlcache.take_over('redis')")
        self.addCleanup(lambda: applied(change(1), "redis"))
        self.addCleanup(sql, "SELECT mlcache.take_over('redis')")
        until("the successor", successor.is_armed)

        # Its first purge is one of all pages, which may answer for the first changes.
        until("the key", lambda: successor.sql("UPDATE product SET n = n + 1 WHERE id = 8")
              or "product:8" in self.purged())
        self.assertIsNone(successor.advice())
