"""Tenants, replicas and PgBouncer.  MLC_STANDBY and MLC_POOLER name their sockets' directories."""
import os
import unittest

from common import PATIENT, TWO_LINES, Case, Session, manage, start
from mlctest import PATIENCE, main, until

STANDBY, POOLER = os.environ["MLC_STANDBY"], os.environ.get("MLC_POOLER")
Case.session = sql = start("sessions", f"""
main = DATABASES["default"]
DATABASES["replica"] = dict(main, HOST="{STANDBY}")
DATABASES["tenants"] = dict(main, ENGINE="tenants")
DATABASES["connecting"] = dict(main, ENGINE="connecting")
DATABASES["wrapping"] = dict(main, ENGINE="wrapping")
DATABASES["pooling"] = dict(main, ENGINE="pooling")
DATABASES["apart"] = dict(main)
DATABASES["clerk"] = dict(main, USER="clerk")
if {bool(POOLER)}:
    DATABASES["pooled"] = dict(main, HOST="{POOLER}", DISABLE_SERVER_SIDE_CURSORS=True)
""")

if True:    # models can be imported only now
    from asgiref.sync import async_to_sync, sync_to_async
    from django.conf import settings
    from django.db import connection, connections, transaction
    from django.db.backends.signals import connection_created
    from django.db.models.functions import Now
    from django.test import override_settings
    from mlcache import Cache, Options
    from mlcache.django import get_cache, memoize, stats
    from shop.models import Maker, Tag

sql.applied("""
    CREATE ROLE clerk LOGIN;
    GRANT SELECT ON shop_tag TO clerk;
    INSERT INTO shop_tag (name) VALUES ('a'), ('b');
    ALTER TABLE shop_tag ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON shop_tag USING (name = current_setting('app.tenant', true))""")


def makers(alias):
    return list(Maker.objects.using(alias).values_list("name", flat=True))


class Tenants(Case):
    def tags(self):
        return list(Tag.objects.using("clerk").values_list("name", flat=True))

    def setUp(self):
        connections.close_all()

    def turns(self, read):
        """Has each tenant read in turn, until each gets hits."""
        for _ in range(4):
            hits = stats()["hits"]
            for tenant in "ab":
                self.assertEqual(read(tenant), [tenant])
        self.assertEqual(stats()["hits"], hits + 2)

    def test_a_schema_for_each(self):
        for tenant in "ab":
            sql.applied(f"""
                CREATE SCHEMA {tenant};
                CREATE TABLE {tenant}.shop_maker AS SELECT 1 AS id, '{tenant}' AS name;
                SELECT mlcache.watch_schema('{tenant}')""")

        for alias in "tenants", "connecting", "wrapping":
            for read in makers, memoize(using=alias)(makers), get_cache(alias).memoize()(makers):
                def visit(tenant):
                    connections[alias].schema_name = tenant
                    return read(alias)

                self.assertEqual([visit(tenant)[0] for tenant in "bbbba"], list("bbbba"))
                if (alias, read) == ("wrapping", makers):   # a hit would skip its cursor
                    continue
                self.turns(visit)
                self.turns(lambda tenant: connections[alias].close() or visit(tenant))

    def test_a_schema_set_for_each_connection_that_a_pool_lends(self):
        def greet(connection, **_):
            connection.cursor().execute(f"SET search_path = lent_{connection.tenant}")

        def visit(tenant):
            connections["pooling"].close()
            connections["pooling"].tenant = tenant
            return read("pooling")

        for tenant in "ab":
            sql.applied(f"""
                CREATE SCHEMA lent_{tenant};
                CREATE TABLE lent_{tenant}.shop_maker AS SELECT 1 AS id, '{tenant}' AS name;
                SELECT mlcache.watch_schema('lent_{tenant}')""")
        read = get_cache("pooling").memoize()(makers)
        connection_created.connect(greet, type(connections["pooling"]))
        self.assertEqual([visit(tenant)[0] for tenant in "abab"], list("abab"))
        self.assertEqual(get_cache("pooling").stats()["reasons"].get("redis"), 2)

    def test_a_coroutine_of_another_cache_that_reads_in_its_callers_thread(self):
        def read():
            with connections["apart"].cursor() as cursor:
                cursor.execute("SELECT name FROM shop_tag ORDER BY name")
                return [name for name, in cursor.fetchall()]

        async def read_async():
            return await sync_to_async(read)()

        def check():
            db.close()
            self.assertEqual([read(), tags(), tags()], [["a", "b"]] * 3)
            with transaction.atomic("apart"), db.cursor() as cursor:
                cursor.execute("SET LOCAL ROLE clerk")
                self.assertEqual(tags(), [])

        own = (db := connections["apart"]).get_new_connection(db.get_connection_params())
        own.autocommit = True
        own.cursor().execute(f"SET timezone = '{db.timezone_name}'")
        options = Options(tenant=None, user=None, timeout=PATIENCE)
        cache = self.enterContext(Cache(os.environ["MLC_REDIS_URL"], own, options))
        cache.track(db)
        tags = async_to_sync(cache.memoize()(read_async))
        check()
        self.assertEqual(cache.stats()["hits"], 1, cache.uncached())
        self.cached(lambda: makers("apart"))    # Django's own cache adopts the next connection
        check()

    def test_another_alias_counts_only_by_its_writes(self):
        read = memoize()(lambda: Tag.objects.uncached().count())
        self.assertEqual(self.tags(), [])       # under another role
        self.assertEqual(self.cached(read), 2)
        with transaction.atomic("apart"):
            Maker.objects.using("apart").create(name="uncommitted")
            self.assertEqual(self.not_cached(read), 2)
            transaction.set_rollback(True, "apart")

    def test_row_security_set_for_a_transaction(self):
        def visit(tenant):
            with transaction.atomic("clerk"), connections["clerk"].cursor() as cursor:
                cursor.execute("SELECT set_config('app.tenant', %s, true)", [tenant])
                return self.tags()

        self.turns(visit)
        self.assertEqual(self.tags(), [])

    def test_row_security_set_by_a_wrapper(self):
        def visit(tenant):
            def wrapper(execute, statement, params, many, context):
                execute("SET app.tenant = %s", [tenant], False, context)
                return execute(statement, params, many, context)

            with connections["clerk"].execute_wrapper(wrapper):
                memoized = memoize(using="clerk")(lambda: self.tags())()
                self.assertEqual(memoized, [tenant])
                return self.tags()

        for tenant in "ababab":
            self.assertEqual(visit(tenant), [tenant])

    def test_row_security_set_for_a_new_connection(self):
        def visit(tenant):
            def greet(connection, **_):
                connection.cursor().execute("SET app.tenant = %s", [tenant])

            connections["clerk"].close()
            connection_created.connect(greet)
            try:
                return self.tags()
            finally:
                connection_created.disconnect(greet)

        self.turns(visit)


class OtherHooks(Case):
    def test_a_hook_on_the_compiler_runs_for_each_query(self):
        program = ("import guard, mlcache.django, shop.models as m\n"
                   "for _ in range(4): m.Maker.objects.count()\n"
                   "print(len(guard.seen), mlcache.django.stats()['hits'] > 0)")
        sql.applied()
        for place, hits in (0, False), (99, True):
            apps = f"INSTALLED_APPS.insert({place}, 'guard')"
            site = manage("sessions", TWO_LINES + PATIENT + apps, "shell", "-c", program)
            self.assertEqual(site.stdout.splitlines()[-1:], [f"4 {hits}"], site.stderr)
            self.assertEqual("INSTALLED_APPS" in site.stderr, not hits)


class Replicas(Case):
    def setUp(self):
        self.standby = Session("postgres", STANDBY)
        Maker.objects.all().delete()
        Maker.objects.create(name="old")
        position = sql("SELECT pg_current_wal_lsn()::text")
        until(lambda: self.standby("SELECT pg_last_wal_replay_lsn() >= %s::pg_lsn", position))
        self.standby("SELECT pg_wal_replay_pause()")
        self.addCleanup(self.standby, "SELECT pg_wal_replay_resume()")
        until(lambda: self.standby("SELECT pg_get_wal_replay_pause_state()") == "paused")

    def test_misses_are_loaded_on_the_primary(self):
        for read in makers, memoize()(makers):
            Maker.objects.update(name=read.__module__ + str(id(read)))
            makers("replica")       # the first time, it stays on the replica
            self.assertEqual(self.cached(lambda: read("replica")), makers("default"))
        self.assertEqual(Maker.objects.using("replica").get()._state.db, "replica")

    def test_the_rest_stays_on_the_replica(self):
        Maker.objects.update(name="new")
        replica = Maker.objects.using("replica").values_list("name", flat=True)
        self.assertEqual(replica.uncached().get(), "old")
        # The primary is tried until the statement is known to be uncacheable.
        self.assertIn("old", [replica.annotate(now=Now()).order_by("now").get() for _ in range(9)])
        with transaction.atomic():
            Maker.objects.update(name="uncommitted")
            self.assertEqual(replica.get(), "old")
            transaction.set_rollback(True)
        self.assertEqual(replica.get(), "old")
        self.assertEqual(self.cached(replica.get), "new")

    def test_with_its_own_result_cache_a_replica_keeps_its_reads(self):
        self.standby("SELECT pg_wal_replay_resume()")
        there = Session("sessions", STANDBY)
        for is_on, check in (True, self.not_cached), (False, self.cached):
            sql("SELECT mlcache.cache_results(%s)", is_on)
            until(lambda: there("SELECT active FROM mlcache.stat_result_totals") == is_on)
            connections["replica"].close()
            self.assertEqual(check(lambda: makers("replica")), ["old"])

    def test_a_replica_fills_nothing(self):
        Maker.objects.update(name="new")
        with override_settings(MLCACHE={**settings.MLCACHE, "LOAD_ON_PRIMARY": False}):
            self.assertEqual(self.not_cached(lambda: makers("replica")), ["old"])
            self.assertEqual(self.not_cached(lambda: memoize()(makers)("replica")), ["old"])
            self.assertEqual(makers("default"), ["new"])


@unittest.skipUnless(POOLER, "there is no pgbouncer")
class Pooler(Case):
    def test_a_write_waits_on_whichever_connection_it_gets(self):
        rename = Maker.objects.using("pooled").update
        Maker.objects.all().delete()
        Maker.objects.create()
        for name, write in ("a", rename), ("b", transaction.atomic("pooled")(rename)):
            hits = stats()["hits"]
            until(lambda: makers("pooled") and stats()["hits"] > hits)
            self.assertEqual(self.ahead_of_the_relay(lambda: write(name=name) and makers("pooled")),
                             [name])


connection.close()
main()
