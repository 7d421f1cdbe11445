"""The reads of the ORM, in a site that has only the manual's two lines and a few more models."""
import asyncio
import datetime
import decimal
import functools
import json
import os
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import django
import mlcache
import redis
from asgiref.sync import async_to_sync, sync_to_async
from common import MANUAL, URL, Case, Session, new_database, start
from mlctest import PATIENCE, main, until

REPEATABLE_READ = 3 if django.VERSION >= (4, 2) else 2      # in psycopg 3, and in 2
Case.session = sql = start("querysets", f"""
MLCACHE["MODELS"] += ["!shop.Tag"]
MLCACHE["WATCH"] = ["shop.Tag", "blog.Post"]
DATABASES["light"] = dict(ENGINE="django.db.backends.sqlite3", NAME=":memory:")
DATABASES["other"] = dict(DATABASES["default"], NAME="querysets_other")
DATABASES["snapshot"] = dict(DATABASES["default"], OPTIONS=dict(isolation_level={REPEATABLE_READ}))
""")

if True:    # models can be imported only now
    from blog.models import Draft, Featured, Post
    from django.conf import settings
    from django.contrib.postgres.aggregates import ArrayAgg
    from django.core.exceptions import SynchronousOnlyOperation
    from django.core.management import call_command
    from django.db import connection, connections, transaction
    from django.db.backends.utils import CursorWrapper
    from django.db.models import Avg, Count, F, Func, Max, TextField
    from django.db.models.functions import Now, TruncDate
    from django.db.transaction import TransactionManagementError
    from django.http import HttpResponse
    from django.test import AsyncClient, Client, RequestFactory, override_settings
    from django.test.utils import CaptureQueriesContext
    from django.urls import path
    from django.utils import timezone, translation
    from mlcache.django import memoize, stats, uncached
    from shop.models import Book, Maker, Product, Sample, Tag


def names():
    return list(Product.objects.order_by("name").values_list("name", flat=True))


def raw(statement, *params):
    with connection.cursor() as cursor:
        cursor.execute(statement, params)


class Shop(Case):
    def setUp(self):
        connection.close()
        with transaction.atomic():
            Maker.objects.all().delete()
            Product.objects.all().delete()
            self.maker = Maker.objects.create(name="acme")
            self.shoe = Product.objects.create(name="shoe", price="17.50", maker=self.maker)
            self.shoe.tags.add(Tag.objects.create(name="red"))


class Reads(Shop):
    def test_each_kind_of_read(self):
        Book.objects.create(name="novel")
        products, pk = Product.objects.order_by("pk"), self.shoe.pk
        for number, read in enumerate([
                lambda: [vars(each) | {"_state": each._state.db} for each in products.all()],
                lambda: products.get(pk=pk).price,
                lambda: products.filter(name="none").first(),
                products.count, products[:1].count, products.exists, products.last,
                lambda: products.aggregate(Max("added"), Avg("price"), n=ArrayAgg("name")),
                lambda: list(products.values("maker").annotate(n=Count("tags"))),
                lambda: products.get(pk=pk).maker.name,
                lambda: products.select_related("maker").get(pk=pk).maker.name,
                lambda: list(self.maker.product_set.all()),
                lambda: [list(maker.product_set.all())
                         for maker in Maker.objects.prefetch_related("product_set")],
                lambda: list(Product.tags.through.objects.values_list("product")),
                lambda: products.only("name").get(pk=pk).price,
                lambda: products.in_bulk([pk]),
                lambda: list(products.values("name").distinct().order_by("price")),
                lambda: sorted(Product.objects.values_list("name").union(
                    Maker.objects.values_list("name"))),
                lambda: list(products.filter(maker__in=Maker.objects.all())),
                lambda: list(products.filter(pk__in=[])),
                lambda: [(book.name, book.pages) for book in Book.objects.all()],
                lambda: list(Featured.objects.order_by("pk"))]):
            with self.subTest(number):
                with uncached():
                    expected = read()
                self.assertEqual(repr(self.cached(read)), repr(expected))

    def test_each_type_of_field(self):
        moment = datetime.datetime(2026, 3, 29, 1, 30, 0, 7, datetime.timezone.utc)
        values = dict(
            binary=b"\0\xff", boolean=False, date=moment.date(), moment=moment,
            decimal=decimal.Decimal("1.10"), duration=datetime.timedelta(-3, 5, 7), file="a/b.png",
            float=float("inf"), big=-2**63, address="::1", json={"a": [1.0, None, "é"]},
            text="'\\%s\U0001f600", time=datetime.time(1, 2, 3, 4), uuid=uuid.uuid4(),
            grid=[[1, None], [3, 4]], uuids=[uuid.uuid4()], addresses=["10.0.0.1"],
            store={"a": None, "b": "c"}, integers=(1, None),
            decimals=(decimal.Decimal("0.5"), decimal.Decimal(2)),
            dates=(moment.date(), None), moments=(None, moment))
        Sample.objects.bulk_create([Sample(**values), Sample()])

        def described(samples):
            return [{name: (type(value), bytes(value) if type(value) is memoryview else repr(value))
                     for name, value in row.items()} for row in samples.order_by("pk").values()]

        self.assertEqual(self.cached(lambda: described(Sample.objects.all())),
                         described(Sample.objects.uncached()))
        values["moment"] = moment = moment.replace(microsecond=0)
        Sample.objects.filter(big__lt=0).update(moment=moment, moments=(None, moment))
        for name, value in (values | {"moments": (None, moment)}).items():
            with self.subTest(name):
                self.assertEqual(self.cached(Sample.objects.filter(**{name: value}).count), 1)

    def test_a_new_connection_gets_hits_after_its_health_check(self):
        self.cached(names)
        connection.close()
        hits = stats()["hits"]
        self.assertEqual((names(), stats()["hits"]), (["shoe"], hits + 1))
        if django.VERSION >= (4, 1):
            sql("SELECT pg_terminate_backend(%s, 60000)", connection.connection.info.backend_pid)
            connection.health_check_enabled, connection.health_check_done = True, False
            self.assertEqual(Product.objects.filter(name="healthy").count(), 0)

    def test_a_hit_gives_new_objects(self):
        pk = Sample.objects.create(grid=[[1]]).pk
        self.addCleanup(Sample.objects.all().delete)
        for _ in range(3):
            grid = Sample.objects.get(pk=pk).grid
            self.assertEqual(grid, [[1]])
            grid[0].append(2)

    def test_opting_out_and_in(self):
        self.not_cached(lambda: list(Product.objects.uncached().filter(price__gt=1)))
        self.not_cached(Product.objects.uncached()[:5].count)
        self.not_cached(self.maker.product_set.uncached().count)
        self.not_cached(uncached()(names))
        self.not_cached(Tag.objects.count)
        self.cached(Tag.objects.cached().count)
        self.cached(Post.objects.uncached().cached()[:5].count)
        self.not_cached(Draft.objects.cached().count)       # its table is not watched
        self.assertRaises(ValueError, Product.objects.cached, ttl=0)

    def test_a_join_with_a_table_that_is_not_watched(self):
        def read():
            return Product.objects.filter(name__in=Draft.objects.values("title")).count()

        self.assertEqual(self.not_cached(read), 0)
        sql("INSERT INTO blog_draft (title) VALUES ('shoe')")
        self.assertEqual(read(), 1)

    def test_what_differs_in_each_call(self):
        self.not_cached(lambda: list(Product.objects.order_by("?")))
        clock = Product.objects.annotate(now=Now()).values_list("now")
        self.assertNotEqual(self.not_cached(clock.get), clock.get())
        self.cached(Product.objects.filter(added__lte=Now()).cached(ttl=PATIENCE).count)
        self.not_cached(Product.objects.explain)
        self.not_cached(lambda: list(Product.objects.iterator()))
        self.not_cached(lambda: list(Product.objects.raw("TABLE shop_product")))

    def test_parameters_that_never_repeat_do_not_flood(self):
        client = redis.Redis.from_url(URL)
        before = len(client.keys("#r:*"))
        for _ in range(5):
            Product.objects.filter(added__lte=timezone.now()).exists()
            Product.objects.filter(name__startswith=uuid.uuid4().hex).exists()
        self.assertLessEqual(len(client.keys("#r:*")), before)

    def test_time_zones(self):
        Product.objects.update(added="2026-01-01 20:00Z")
        day = Product.objects.annotate(day=TruncDate("added")).values_list("day", flat=True)
        for zone, expected in ("UTC", 1), ("Asia/Tokyo", 2):
            with timezone.override(zone):
                self.assertEqual(self.cached(day.get).day, expected)
        for zone, hour in ("Asia/Tokyo", 5), ("America/Lima", 15):
            with override_settings(USE_TZ=False, TIME_ZONE=zone):
                connection.close()
                added = self.cached(Product.objects.get).added
                self.assertEqual((added.hour, added.tzinfo), (hour, None))
        connection.close()
        self.assertEqual(self.cached(Product.objects.get).added.hour, 20)

    def test_hits_count_as_queries(self):
        with CaptureQueriesContext(connection) as queries:
            self.cached(lambda: Product.objects.filter(name="100%").count())
        _, miss, hit = queries
        self.assertEqual(hit, {"sql": miss["sql"], "time": hit["time"], "mlcache": "hit"})
        self.assertNotIn("mlcache", miss)
        self.assertRegex(miss["sql"], "^SELECT COUNT.*'100%'$")

    def test_wrappers_see_hits_and_may_add_comments(self):
        seen = []

        def comment(execute, statement, *rest):
            seen.append(statement)
            return execute(f"{statement} /* call {len(seen)} */", *rest)

        def rewrite(execute, statement, *rest):
            return execute(statement + " LIMIT 0", *rest)

        with connection.execute_wrapper(comment):
            self.assertEqual(self.cached(names), ["shoe"])
        self.assertEqual(len(seen), 3)
        with connection.execute_wrapper(rewrite):
            self.assertEqual(names(), [])
        self.assertEqual(names(), ["shoe"])


class Writes(Shop):
    def test_the_next_read_sees_each_kind_of_write(self):
        def save():
            self.shoe.name = "a"
            self.shoe.save()

        def bulk_update():
            self.shoe.name = "d"
            Product.objects.bulk_update([self.shoe], ["name"])

        for write, expected in [
                (save, ["a"]),
                (lambda: Product.objects.update(name="b"), ["b"]),
                (lambda: raw("UPDATE shop_product SET name = %s", "c"), ["c"]),
                (bulk_update, ["d"]),
                (lambda: sql.applied("UPDATE shop_product SET name = 'e'"), ["e"]),
                (lambda: Product.objects.bulk_create([Product(name="f")]), ["e", "f"]),
                (self.maker.delete, ["f"]),
                (lambda: raw("TRUNCATE shop_product CASCADE"), [])]:
            self.cached(names)
            write()
            self.assertEqual(names(), expected)

    def test_a_write_returns_when_it_is_applied(self):
        for write in (lambda name: Product.objects.update(name=name),
                      transaction.atomic(lambda name: Product.objects.update(name=name))):
            self.cached(names)
            name = uuid.uuid4().hex
            self.assertEqual(self.ahead_of_the_relay(lambda: write(name) and names()), [name])

    def test_a_write_of_another_row_keeps_the_entry(self):
        read = Product.objects.filter(pk=self.shoe.pk).get
        self.cached(read)
        Product.objects.create(name="boot")
        with self.without_postgres():
            read()

    def test_hits_of_a_request_come_from_the_process(self):
        def view(request):
            found = names()
            found.append(Product.objects.values_list("name").get()[0])
            if "write" in request.GET:
                transaction.atomic(Product.objects.update)(name=request.GET["write"])
            return HttpResponse(" ".join(found + names()))

        def is_near():
            before = stats()["reasons"].get("near", 0)
            return get("/") and stats()["reasons"].get("near", 0) == before + 3

        async def awaiting(url):
            return await AsyncClient().get(url)

        with override_settings(ROOT_URLCONF=(path("", view),),
                               MLCACHE={**settings.MLCACHE, "SNAPSHOT": True}):
            for get in Client().get, async_to_sync(awaiting):
                until(is_near)
                self.assertEqual(get("/?write=boot").content, b"shoe shoe boot")
                until(is_near)
                sql.applied("UPDATE shop_product SET name = 'shoe'")
                self.assertEqual(get("/").content, b"shoe shoe shoe")

    def test_repeated_hits_follow_the_session(self):
        sql.applied("CREATE SCHEMA empty CREATE TABLE shop_product (name text)")
        with mlcache.request(snapshot=True):
            self.assertEqual([names() for _ in range(5)], [["shoe"]] * 5)
            with transaction.atomic():
                Product.objects.update(name="boot")
                self.assertEqual(names(), ["boot"])
                transaction.set_rollback(True)
            self.cached(names)
            raw("SET search_path = empty")
            self.assertEqual(names(), [])

    def test_a_copy_in_the_process_is_for_one_state_of_the_session(self):
        def is_near():
            before = stats()["reasons"].get("near", 0)
            self.assertEqual([names(), names()], [["shoe"]] * 2)
            return stats()["reasons"].get("near", 0) == before + 2

        sql.applied("CREATE SCHEMA vacant CREATE TABLE shop_product (name text)")
        self.cached(names)      # its untracked connection would turn off the copies of a request
        with mlcache.request(snapshot=True):
            until(is_near)
            raw("SET search_path = vacant")
            self.assertEqual([names(), names()], [[], []])

    def test_a_hit_runs_what_has_replaced_a_method_of_the_cursor(self):
        self.cached(names)
        for owner, name in (CursorWrapper, "execute"), (type(connections["default"]), "_cursor"):
            calls, plain = [], getattr(owner, name)
            setattr(owner, name, functools.wraps(plain)(lambda *a: calls.append(a) or plain(*a)))
            try:
                with self.without_postgres():
                    names()
            finally:
                setattr(owner, name, plain)
            self.assertTrue(calls, name)

    def test_a_transaction_hits_until_it_writes(self):
        self.cached(names)
        with transaction.atomic():
            Draft.objects.count()
            with transaction.atomic():
                self.cached(names)
            self.cached(Maker.objects.count)
            with transaction.atomic():
                Product.objects.update(name="boot")
                self.assertEqual(self.not_cached(names), ["boot"])
                transaction.set_rollback(True)
            self.assertEqual(names(), ["shoe"])
            raw("UPDATE shop_product SET name = 'clog'")
            self.assertEqual(names(), ["clog"])
            transaction.set_rollback(True)
        self.assertEqual(self.cached(names), ["shoe"])

    def test_a_select_that_writes(self):
        sql.applied("CREATE FUNCTION rename_all(text) RETURNS text LANGUAGE sql "
                    "AS 'UPDATE shop_product SET name = $1 RETURNING name'")
        call = Func(F("title"), function="rename_all", output_field=TextField())
        draft = Draft.objects.create(title="boot")
        self.cached(names)
        with transaction.atomic():
            list(Draft.objects.filter(pk=draft.pk).annotate(result=call))
            self.assertEqual(names(), ["boot"])
        draft.delete()

    def test_select_for_update_locks(self):
        for _ in range(3):
            with transaction.atomic():
                Product.objects.select_for_update().get()
                self.assertIsNone(sql("SELECT id FROM shop_product FOR UPDATE SKIP LOCKED"))
                self.not_cached(names)
        self.assertRaises(TransactionManagementError, Product.objects.select_for_update().get)

    def test_a_snapshot_is_kept(self):
        products = Product.objects.using("snapshot").values_list("name", flat=True)
        with transaction.atomic("snapshot"):
            self.assertEqual(products.get(), "shoe")
            Product.objects.update(name="boot")
            self.assertEqual(self.cached(products.using("default").get), "boot")
            self.assertEqual(products.get(), "shoe")

    def test_a_broken_transaction_refuses_hits_too(self):
        self.cached(names)
        with transaction.atomic():
            transaction.set_rollback(True)
            self.assertRaises(TransactionManagementError, names)

    def test_get_or_create_finds_the_row_that_won(self):
        """The other commit is visible, and its change has not reached Redis."""
        self.cached(lambda: self.assertRaises(Maker.DoesNotExist, Maker.objects.get, name="new"))

        def race():
            sql("INSERT INTO shop_maker (name) VALUES ('new')")
            self.assertRaises(Maker.DoesNotExist, Maker.objects.get, name="new")
            return Maker.objects.get_or_create(name="new")[1]

        self.assertFalse(self.ahead_of_the_relay(race))

    def test_an_insert_that_ignores_conflicts_finds_the_row_that_won(self):
        Maker.objects.bulk_create([Maker(name="alone")], ignore_conflicts=True)
        exists = Maker.objects.filter(name="new").exists
        self.assertFalse(self.cached(exists))

        def race():
            sql("INSERT INTO shop_maker (name) VALUES ('new')")
            Maker.objects.bulk_create([Maker(name="new")], ignore_conflicts=True)
            return exists()

        self.assertTrue(self.ahead_of_the_relay(race))

    def test_an_update_of_a_child_model_picks_its_rows_in_postgres(self):
        Book.objects.create(name="atlas")
        thin = Book.objects.filter(pages=1)
        thin.update(name="leaflet")

        def race():
            sql("UPDATE shop_book SET pages = 1")
            thin.update(name="leaflet")

        self.ahead_of_the_relay(race)
        self.assertEqual(Book.objects.get().name, "leaflet")


class Processes(Shop):
    def test_threads(self):
        def count(number):
            product = Product.objects.create(name=str(number), price=0)
            for price in range(1, 8):
                Product.objects.filter(pk=product.pk).update(price=price)
                assert all(Product.objects.get(pk=product.pk).price == price for _ in range(2))
            connection.close()

        hits = stats()["hits"]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(count, range(4)))
        self.assertGreater(stats()["hits"], hits)

    def test_a_forked_child(self):
        connections.close_all()
        self.cached(names)
        connections.close_all()
        if not (child := os.fork()):
            status = 1
            try:
                hits = stats()["hits"]
                hit = names() == ["shoe"] and stats()["hits"] > hits
                Product.objects.update(name="boot")
                status = 0 if hit and names() == ["boot"] else 2
            finally:
                os._exit(status)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(names(), ["boot"])

    def test_async_code(self):
        async def view():
            self.assertRaises(SynchronousOnlyOperation, names)
            if django.VERSION >= (4, 1):
                return [(await Product.objects.aget()).name]
            return await sync_to_async(names)()

        names()
        self.assertEqual(self.cached(lambda: asyncio.run(view())), ["shoe"])
        self.not_cached(lambda: asyncio.run(uncached()(view)()))


class Memoize(Shop):
    def test_a_function(self):
        @memoize(ttl=PATIENCE)
        def summary(maker):
            with connection.cursor() as cursor:
                cursor.execute("SELECT name FROM shop_maker WHERE id = %s", [maker])
                return [cursor.fetchone()[0], names(), Product.objects.get().price]

        self.cached(names)      # a hit inside the function hands its read set on
        for name in "boot", "clog":
            Product.objects.update(name=name)
            self.cached(names)
            self.assertEqual(self.cached(lambda: summary(self.maker.pk)),
                             ["acme", [name], decimal.Decimal("17.50")])
        Maker.objects.update(name="bata")
        self.assertEqual(summary(self.maker.pk)[0], "bata")
        with transaction.atomic():
            Maker.objects.update(name="mine")
            self.assertEqual(summary(self.maker.pk)[0], "mine")

    def test_models_as_values_and_arguments(self):
        import pickle

        @memoize(serializer=pickle)
        def products_of(maker):
            return Product.objects.filter(maker=maker).select_related("maker")

        other = Maker.objects.create(name="other")
        self.assertEqual(self.cached(lambda: [p.maker.name for p in products_of(self.maker)]),
                         ["acme"])
        self.assertEqual(self.cached(lambda: list(products_of(other))), [])
        Product.objects.update(name="boot")
        self.assertEqual(products_of(self.maker)[0].name, "boot")

    def test_querysets_and_managers_as_arguments(self):
        @memoize()
        def count(products):
            return products.uncached().count()

        for products, expected in (Product.objects, 1), (Product.objects.filter(name="hat"), 0):
            self.assertEqual(self.cached(lambda: count(products)), expected)

    def test_a_queryset_needs_a_serializer(self):
        products = memoize()(lambda: Product.objects.all())
        with self.assertLogs("mlcache") as logs:
            self.assertEqual(list(products()), [self.shoe])
        self.assertIn("serializer=pickle", logs.output[0])

    def test_partials_are_refused_since_they_would_share_a_key(self):
        self.assertRaises(TypeError, memoize(serializer=json)(functools.partial(names)))

    def test_each_language_and_time_zone_has_its_own_value(self):
        @memoize()
        def shown():
            hour = Product.objects.datetimes("added", "hour")[0]
            return translation.gettext("Monday"), hour.utcoffset().seconds // 3600

        for language, zone, expected in (("de", "UTC", ("Montag", 0)), ("fr", "UTC", ("lundi", 0)),
                                         ("fr", "Asia/Tokyo", ("lundi", 9))):
            with translation.override(language), timezone.override(zone):
                self.assertEqual(self.cached(shown), expected)

    def test_uncached_runs_the_function(self):
        remembered = memoize()(names)
        self.cached(remembered)
        self.assertEqual(self.not_cached(uncached()(remembered)), ["shoe"])

    def test_an_argument_that_has_changed(self):
        @memoize()
        def shout(maker):
            return maker.name.upper()

        self.assertEqual(self.cached(lambda: shout(Maker.objects.get())), "ACME")
        Maker.objects.update(name="bata")
        self.assertEqual(shout(Maker.objects.get()), "BATA")

    def test_a_coroutine(self):
        @memoize()
        async def later():
            calls.append(1)
            return await sync_to_async(names)()

        calls = []
        self.assertEqual(self.cached(lambda: asyncio.run(later())), ["shoe"])
        self.assertEqual(len(calls), 1)
        Product.objects.update(name="boot")
        self.assertEqual(asyncio.run(later()), ["boot"])

    def test_a_coroutines_vary_is_called_where_its_queries_run(self):
        local = threading.local()

        @memoize(vary=lambda: getattr(local, "tenant", None))
        async def later():
            return await sync_to_async(lambda: [*names(), local.tenant])()

        for local.tenant in "north", "south":
            self.assertEqual(self.cached(async_to_sync(later)), ["shoe", local.tenant])

    def test_other_databases(self):
        other = new_database("querysets_other")
        call_command("migrate", database="other", run_syncdb=True, verbosity=0)
        with connections["light"].schema_editor() as editor:
            editor.create_model(Maker)
        other.applied()

        @memoize()
        def count(alias):
            return Maker.objects.count(), Maker.objects.using(alias).count()

        for alias in "other", "light":
            for _ in range(2):
                self.assertEqual(count(alias), (1, 0))
            Maker.objects.using(alias).bulk_create([Maker(name="a"), Maker(name="b")])
            self.assertEqual(count(alias), (1, 2))
        self.session = Session("querysets_other")
        self.assertEqual(self.cached(Maker.objects.using("other").count), 2)

        @memoize(using="other")
        def there():
            return Maker.objects.using("other").count()

        self.assertEqual(self.cached(there), 2)


class Manual(Shop):
    def test_its_examples(self):
        made = {"Product": Product, "Post": Post, "__name__": __name__,
                "MIDDLEWARE": [], "MLCACHE": {}}
        for example in MANUAL[1:]:
            exec(example, made)
        self.assertEqual(self.cached(lambda: made["price_list"](self.maker.pk)), {"shoe": 17.5})
        self.assertEqual(self.cached(lambda: list(made["products_of"](self.maker))), [self.shoe])
        self.assertEqual(self.cached(lambda: made["catalogue"](RequestFactory().get("/")).content),
                         b'{"names": ["shoe"]}')


main()
