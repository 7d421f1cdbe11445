"""What the tests of a sidecar with a JSON file share.

Its health check passes only once Redis has had the deletions of all earlier commits.  So these
tests wait for that check, and then look at the keys once.
"""
import contextlib
import itertools
import json
import pathlib
import re
import subprocess
import unittest

from mlctest import until
from world import SCRIPT, Primary, Sidecar, cache, fill

GUIDE = pathlib.Path("sidecar.md").read_text("utf-8")
GUIDES_FILE, GUIDES_PREFIX = re.findall(r"```json\n(.*?)```", GUIDE, re.S)
GUIDES_RULES = [*json.loads(GUIDES_FILE), json.loads(GUIDES_PREFIX)]
NO_REPEATS = "--mlcache.delete_delays="
SHOP = """
    CREATE TABLE category (id int PRIMARY KEY, name text);
    CREATE TABLE book (id int PRIMARY KEY, category_id int, title text, cost int);
    CREATE INDEX ON book (category_id);
    INSERT INTO category VALUES (7, 'Novels'), (8, 'Poems');
    INSERT INTO book VALUES (1, 7, 'Emma', 25), (2, 8, 'Odes', 9);"""
databases = itertools.count(1)


def sidecars_major():
    version = subprocess.check_output([pathlib.Path(SCRIPT).with_name("pg_config"), "--version"])
    return int(re.search(rb"\d+", version)[0])


def start_primary():
    assert sidecars_major() >= 18, "a JSON file needs PostgreSQL 18: use test/platforms/conda 18"
    primary = Primary()
    primary.set("max_slot_wal_keep_size", "1GB")
    return primary


def rule(relation, key, **more):
    return {"relation": relation, "key": key, "action": "delete", **more}


def query(key, text, **more):
    return {"key": key, "query": text, "action": "delete", **more}


class Case(unittest.TestCase):
    """Each test has a database of its own on the primary."""

    primary = None

    def setUp(self):
        cache.flushall()
        self.use_database()

    def use_database(self, options=""):
        self.database = f"shop{next(databases)}"
        self.primary.sql(f"CREATE DATABASE {self.database} OWNER app {options}", user="postgres")
        self.addCleanup(until, self.has_dropped_slots, "the end of the slots")

    def has_dropped_slots(self):
        self.admin("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
                   " WHERE NOT active")
        return not self.primary.slots()

    def sql(self, text, *values):
        return self.primary.sql(text, *values, dbname=self.database)

    def admin(self, text, *values):
        return self.primary.sql(text, *values, dbname=self.database, user="postgres")

    def publish(self, tables):
        self.sql(f"CREATE PUBLICATION mlcache FOR TABLE {tables}"
                 " WITH (publish_via_partition_root = true)")

    def launch(self, rules, options=(NO_REPEATS,), **variables):
        text = rules if isinstance(rules, (str, bytes)) else json.dumps(rules)
        sidecar = Sidecar(self.primary, text, *options, database=self.database, **variables)
        self.addCleanup(sidecar.stop)
        return sidecar

    def follow(self, rules, tables="book, category", schema=SHOP, **options):
        self.sql(schema)
        self.publish(tables)
        self.sidecar = self.launch(rules, **options).healthy()

    @contextlib.contextmanager
    def away(self, rules=None):
        self.sidecar.stop()
        yield
        self.sidecar.start(rules and json.dumps(rules))

    def complains(self, fragment, sidecar=None):
        said = []

        def has_said():
            said[:] = [(sidecar or self.sidecar).complaint()]
            if fragment not in said[0]:
                raise UserWarning(said[0])
            return said[0]

        return until(has_said, fragment, despite=(UserWarning,), pause=0.1)

    @contextlib.contextmanager
    def deleting(self, gone, staying=""):
        """The keys are cached before the block.  Afterwards the sidecar gets healthy."""
        keys = gone.split() + staying.split()
        self.sidecar.healthy()
        fill(*keys)
        yield
        self.sidecar.healthy()
        self.assertEqual([key for key in keys if cache.exists(key)], staying.split())

    def deletes(self, statement, gone, staying=""):
        with self.deleting(gone, staying):
            self.sql(statement)

    def forget_pause(self):
        """A test makes more copies in a row than the pauses between them are meant for."""
        self.sidecar.sql("UPDATE sidecar.state SET pause = '0'")
