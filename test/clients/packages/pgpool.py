"""Behind a pgpool that sends reads to a standby, misses are stored all the same."""
import contextlib
import os

import django
import psycopg
from django.conf import settings
from django.db import connection, models, transaction

import mlcache
from mlctest import PATIENCE, main, until
from recorded import OPTIONS, URL, Case
from rig import applied, sql

PGPOOL = os.environ["MLC_PGPOOL"]
WHERE = "SELECT current_setting('in_hot_standby')"

settings.configure(
    USE_TZ=True, INSTALLED_APPS=["mlcache.django"],
    MLCACHE={"URL": URL, "MODELS": ["*"], "OPTIONS": {"timeout": PATIENCE, "lease": PATIENCE}},
    DATABASES={"default": {
        "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": PGPOOL}})
django.setup()


class Item(models.Model):
    name = models.TextField()

    class Meta:
        app_label, db_table = "shop", "item"


class Balanced(Case):
    def setUp(self):
        super().setUp()
        position = sql("SELECT pg_current_wal_lsn()")
        with psycopg.connect(host=os.environ["MLC_STANDBY"], autocommit=True) as standby:
            until(lambda: standby.execute(
                "SELECT pg_last_wal_replay_lsn() >= %s", [position]).fetchone()[0])

    def test_querysets(self):
        self.cache = mlcache.django.get_cache()
        for number, around in (1, contextlib.nullcontext), (2, transaction.atomic):
            connection.close()
            connection.cursor().execute("SELECT pg_is_in_recovery()")   # stays on the primary
            with around(), connection.cursor() as cursor:
                for _ in range(2):
                    cursor.execute(WHERE)
                    self.assertEqual(cursor.fetchone(), ("on",))
                with self.outcomes(not_stored=1, miss=1, redis=1):
                    for _ in range(3):
                        Item.objects.get(pk=number)
        connection.close()

    def test_a_function(self):
        own = self.enterContext(psycopg.connect(host=PGPOOL, autocommit=True))
        self.cache = self.enterContext(mlcache.Cache(URL, own, OPTIONS))
        read = self.cache.memoize()(
            lambda: own.execute("SELECT name FROM item WHERE id = 1").fetchone()[0])
        for name in "ab":
            applied("UPDATE item SET name = %s", name)
            self.assertEqual(own.execute(WHERE).fetchone(), ("on",))
            with self.outcomes(miss=1, redis=1):
                self.assertEqual([read(), read()], [name] * 2)


main()
