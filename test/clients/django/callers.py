"""Two tenants and two users, in a site that tells the cache who is asking as the guide does."""
import asyncio
import contextvars
import functools
import importlib
import itertools
import logging
import os
import pathlib
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from common import HERE, MANUAL, Case, start, with_options
from mlctest import PATIENCE, main

Case.session = sql = start("callers", """
ROOT_URLCONF = "__main__"
MIDDLEWARE = ["shop.callers.middleware", *MIDDLEWARE, "__main__.sign_in"]
MLCACHE["WATCH"] = ["auth", "contenttypes"]
MLCACHE["OPTIONS"].update(tenant="shop.callers.current_tenant",
                          user="shop.callers.current_user", steady=True)
""")

if True:    # models can be imported only now
    from django.conf import settings
    from django.contrib.auth.models import Permission, User
    from django.db import connection, transaction
    from django.db.backends.utils import CursorWrapper
    from django.http import HttpResponse
    from django.test import AsyncClient, Client, override_settings
    from django.urls import path
    from django.utils.autoreload import file_changed
    from django.utils.functional import SimpleLazyObject
    from mlcache._stable import name_of
    from mlcache.django import cache_view, get_cache, memoize, stats
    from shop.callers import current_request, current_tenant, current_user
    from shop.models import Maker, Product
    from shop.views import names, runs, template

TENANTS = {name: Maker.objects.create(name=name) for name in ("north", "south")}
USERS = {name: User.objects.create(username=name) for name in ("ann", "bob")}
EVERYONE = list(itertools.product(TENANTS, USERS))
LOGINS = "session", "authorization", "x-api-key"
PUBLIC = {"Cache-Control": "public, s-maxage=99", "Surrogate-Control": "max-age=99"}
RELOADED = """
from django.http import HttpResponse
from django.utils.decorators import method_decorator
from django.views import View
from mlcache.django import cache_view
from shop.views import names
SHOWN = {!r}
class Outside(View):
    def get(self, request):
        return HttpResponse(names() + SHOWN)
@method_decorator(cache_view(), name="dispatch")
class Inside(Outside):
    pass
views = (cache_view()(Outside.as_view()), Inside.as_view(),
         cache_view()(lambda request: HttpResponse(names() + SHOWN)))
"""

local = threading.local()
chosen = types.SimpleNamespace(asked=0)
visit = contextvars.ContextVar("visit")     # the views look here, and so read no request
key_holder = contextvars.ContextVar("key_holder", default=None)
urlpatterns = []
Product.objects.bulk_create(Product(name=f"{tenant} {user.pk}", maker=TENANTS[tenant])
                            for tenant in TENANTS for user in USERS.values())


class Visit:
    def __init__(self, request):
        self.tenant, self.user = request.tenant, request.user


def sign_in(get_response):
    """Finds the tenant and the holder of a token, as middleware of the site would."""
    def handle(request):
        request.tenant = Maker.objects.get(name=request.headers.get("X-Shop", "north"))
        if name := request.headers.get("Authorization") or request.headers.get("X-API-Key"):
            request.user = User.objects.get(username=name)
        visit.set(Visit(request))
        return get_response(request)

    return handle


def language():
    return chosen.language


def open_transaction():
    chosen.asked += 1


def url_of(view):
    urlpatterns.append(path(name := f"page{len(urlpatterns)}", view))
    return "/" + name


def product_of(user):
    runs.append(1)
    return Product.objects.get(maker=visit.get().tenant, name__endswith=f" {user}").name


def own_product():
    return product_of(visit.get().user.pk)


def name_of_shop():
    runs.append(1)
    return Maker.objects.get(pk=visit.get().tenant.pk).name


def showing(read, headers=()):
    def view(_):
        return HttpResponse(read(), headers=headers)

    view.__qualname__ += str(len(urlpatterns))      # what is learned of a view goes by its name
    return view


def awaiting(function):
    async def later(*args):
        return await sync_to_async(function)(*args)

    later.__qualname__ += function.__qualname__
    return later


@functools.cache
def cookies_of(user):
    (client := Client()).force_login(USERS[user])
    return client.cookies


def prepare(client, tenant, user, login):
    """Returns the headers."""
    if user and login == "session":
        client.cookies.update(cookies_of(user))
    return {"x-shop": tenant, **({login: user} if user and login != "session" else {})}


def get(url, tenant="north", user=None, login="session"):
    headers = prepare(client := Client(), tenant, user, login)
    return client.get(url, **{"HTTP_" + name.upper().replace("-", "_"): value
                              for name, value in headers.items()})


def text(*args, **kwargs):
    return get(*args, **kwargs).content.decode()


def in_turn(url, login="session", visitors=EVERYONE):
    return [text(url, *visitor, login) for visitor in visitors]


def at_once(url, login):
    """All visitors ask at the same time, under ASGI."""
    async def ask():
        return await asyncio.gather(*(client.get(url, **headers) for client, headers in asking))

    asking = [(client := AsyncClient(), prepare(client, *visitor, login)) for visitor in EVERYONE]
    return [response.content.decode() for response in async_to_sync(ask)()]


OWN = [f"{tenant} {USERS[user].pk}" for tenant, user in EVERYONE]
SHOPS = [tenant for tenant, _ in EVERYONE]


class Site(Case):
    def setUp(self):
        self.session.applied()

    def runs_of(self, read, expected):
        before = len(runs)
        self.assertEqual(read(), expected)
        return len(runs) - before

    def rounds(self, read, expected):
        """Returns how often the work is done in each of three rounds."""
        return [self.runs_of(read, expected) for _ in range(3)]

    def assert_private(self, response):
        self.assertIn("private", response["Cache-Control"])
        self.assertNotIn("public", response["Cache-Control"])
        self.assertEqual(response["Surrogate-Control"], "no-store, max-age=0")

    def assert_public(self, response):
        self.assertEqual({name: response[name] for name in PUBLIC}, PUBLIC)
        self.assertIn("Surrogate-Key", response)


class Pages(Site):
    def test_each_tenant_and_user_has_a_page_whatever_the_login(self):
        """The lazy user of a session is another value than the plain one of the other logins."""
        view = showing(own_product)
        for each, ask in itertools.product((view, awaiting(view)), (in_turn, at_once)):
            url = url_of(cache_view()(each))
            self.assertEqual([self.runs_of(lambda: ask(url, login), OWN) for login in LOGINS * 2],
                             [4, 4, 0, 0, 0, 0], get_cache().uncached())

    def test_the_users_of_a_tenant_get_one_shared_page_and_are_not_asked_for(self):
        view = showing(name_of_shop)
        with with_options(user=lambda: self.fail("it was called")):
            for each in view, awaiting(view):
                url = url_of(cache_view(shared=True)(each))
                self.assertEqual([self.runs_of(lambda: in_turn(url, login), SHOPS)
                                  for login in LOGINS], [2, 0, 0])

    def test_an_asynchronous_view_needs_steady(self):
        url = url_of(cache_view(steady=False)(awaiting(showing(own_product))))
        self.assertEqual(self.rounds(lambda: at_once(url, "session"), OWN), [4, 4, 4])
        self.assertIn("steady=True", str(get_cache().uncached()))

    def test_a_user_in_a_thread_local(self):
        def remembering(request):
            local.user = request.user
            return view(request)

        view = cache_view()(showing(lambda: product_of(local.user.pk)))
        url = url_of(remembering)
        with with_options(user=lambda: local.user.pk, vary=lambda: "the only site"):
            self.assertEqual(self.rounds(lambda: in_turn(url), OWN), [4, 0, 0])

    def test_a_user_behind_a_key_of_which_the_request_shows_nothing(self):
        def by_key(request):
            key_holder.set(USERS[request.headers["X-Secret"]].pk)
            return view(request)

        view = cache_view()(showing(lambda: product_of(key_holder.get()), PUBLIC))
        url = url_of(lambda request: contextvars.copy_context().run(by_key, request))
        with with_options(user=key_holder.get):
            self.assertEqual(self.rounds(lambda: in_turn(url, "x-secret"), OWN), [4, 0, 0])
            self.assert_private(get(url, "north", "ann", "x-secret"))

    def test_a_login_that_the_option_has_missed_needs_shared(self):
        for user, login in itertools.product((None, lambda: None, lambda: ""), LOGINS):
            with self.subTest(login), with_options(user=user):
                url = url_of(cache_view()(showing(own_product, PUBLIC)))
                self.assertEqual(self.rounds(lambda: in_turn(url, login), OWN), [4, 4, 4])
                self.assert_private(get(url, "north", "ann", login))
                self.assertIn("add shared=True", str(get_cache().uncached()))
                url = url_of(cache_view(shared=True)(showing(name_of_shop)))
                self.assertEqual(self.rounds(lambda: in_turn(url, login), SHOPS), [2, 0, 0])

    def test_a_session_without_a_user_gets_no_page_of_strangers(self):
        url = url_of(cache_view()(showing(name_of_shop)))
        self.assertEqual(self.rounds(lambda: text(url), "north"), [1, 0, 0])
        (shopper := Client()).session.save()
        self.assertEqual(self.rounds(lambda: shopper.get(url).content, b"north"), [1, 1, 1])
        self.assertEqual(self.runs_of(lambda: text(url), "north"), 0)

    def test_the_look_for_a_login_does_not_change_the_response(self):
        def with_broken_user(request):
            request.user = SimpleLazyObject(lambda: User.objects.get(username="nobody"))
            return view(request)

        view = cache_view()(showing(name_of_shop, PUBLIC))
        url, broken = url_of(view), url_of(with_broken_user)
        with with_options(tenant=None, user=None):
            for response in get(url), get(url):
                self.assert_public(response)
                self.assertEqual(response["Vary"], "Accept-Language")
            self.assertEqual(self.rounds(lambda: text(broken), "north"), [1, 1, 1])

    def test_a_page_that_shows_its_user_follows_her_row_and_her_permissions(self):
        def shown(ann):
            return [f"{names()} {each}" for each in (ann, "bob  False", "  False")]

        ann, visitors = USERS["ann"], [("north", "ann"), ("north", "bob"), ("north", None)]
        view = template("{{ user.username }} {{ user.email }} {{ perms.shop.add_tag }}")
        right = Permission.objects.get(codename="add_tag")
        for each, login in (view, "session"), (awaiting(view), "x-api-key"):
            url = url_of(cache_view()(each))
            for change, expected in (
                    (int, "ann  False"),
                    (lambda: User.objects.filter(pk=ann.pk).update(email="a@b"), "ann a@b False"),
                    (lambda: ann.user_permissions.add(right), "ann a@b True"),
                    (lambda: ann.user_permissions.clear() or ann.save(), "ann  False")):
                change()
                self.assertEqual(self.rounds(lambda: in_turn(url, login, visitors),
                                             shown(expected))[1:], [0, 0], get_cache().uncached())

    def test_a_shared_page_that_shows_the_user_is_only_for_strangers(self):
        url = url_of(cache_view(shared=True)(
            lambda request: HttpResponse(f"{name_of_shop()} {request.user}")))
        self.assertEqual(self.rounds(lambda: text(url), "north AnonymousUser"), [1, 0, 0])
        self.assertEqual(self.rounds(lambda: in_turn(url), list(map(" ".join, EVERYONE))), [4] * 3)

    def test_a_users_page_that_reads_the_session_or_the_messages_is_not_cached(self):
        for read in lambda request: request.session.get("cart"), lambda r: list(r._messages):
            url = url_of(cache_view()(lambda request: HttpResponse(read(request) or own_product())))
            self.assertEqual(self.rounds(lambda: in_turn(url), OWN), [4, 4, 4])

    def test_a_page_whose_view_signs_the_user_in_is_not_stored(self):
        def view(_):
            local.user = next(arriving)
            return HttpResponse(product_of(local.user), headers=PUBLIC)

        arriving = itertools.cycle(user.pk for user in USERS.values())
        for each in view, awaiting(view):
            url = url_of(cache_view()(each))
            with with_options(user=lambda: local.user):
                for expected in OWN[:2] * 2:
                    local.user = None
                    self.assertEqual((response := get(url)).content.decode(), expected)
                    self.assert_private(response)

    def test_a_failure_of_tenant_or_user_is_told_once_and_caches_nothing(self):
        for option, failing in itertools.product(("tenant", "user"), (lambda: 1 / 0, object)):
            url = url_of(cache_view()(showing(own_product, PUBLIC)))
            with with_options(**{option: failing}), self.assertLogs("mlcache") as logs:
                self.assertEqual(self.rounds(lambda: in_turn(url), OWN), [4, 4, 4])
                self.assert_private(get(url, "north", "ann"))
            self.assertRegex(*logs.output, f"its {option} has failed")

    def test_a_shared_view_that_calls_what_is_not_shared(self):
        def greeting():
            return own_product() if visit.get().user.pk else name_of_shop()

        def part_of(view):
            return lambda: view(current_request.get()).content

        for read in (memoize()(greeting), async_to_sync(memoize()(awaiting(greeting))),
                     part_of(cache_view()(showing(greeting))),
                     part_of(async_to_sync(cache_view()(awaiting(showing(greeting)))))):
            view = showing(read, PUBLIC)
            for each, login in (view, "session"), (awaiting(view), "x-api-key"):
                url = url_of(cache_view(shared=True)(each))
                self.rounds(lambda: text(url), "north")
                self.rounds(lambda: in_turn(url, login), OWN)
                self.assert_private(get(url, "north", "ann", login))
                self.assertEqual(text(url), "north")
                self.assertIn("whose user is not in its own key",
                              repr(get_cache().uncached()[name_of(each)]))

    def test_a_tenants_page_is_private_unless_it_is_public_and_a_users_page_always(self):
        def made_public(request):
            (response := view(request))["Cache-Control"] = PUBLIC["Cache-Control"]
            return response

        lifetime = {"Surrogate-Control": "max-age=99"}
        for shared, user in itertools.product((False, True), (None, "ann")):
            view = cache_view(shared=shared)(showing(name_of_shop, lifetime))
            plain, outside = url_of(view), url_of(made_public)
            inside = url_of(cache_view(shared=shared)(showing(name_of_shop, PUBLIC)))
            check = self.assert_private if user and not shared else self.assert_public
            for count in 3, 0:
                before = len(runs)
                self.assert_private(get(plain, user=user))
                check(get(inside, user=user))
                check(get(outside, user=user))
                self.assertEqual(len(runs), before + count)

    def test_djangos_own_cache_of_the_site_keeps_no_users_page(self):
        url = url_of(cache_view()(showing(own_product, {"Cache-Control": "public, max-age=99"})))
        with override_settings(MIDDLEWARE=[
                "django.middleware.cache.UpdateCacheMiddleware", *settings.MIDDLEWARE,
                "django.middleware.cache.FetchFromCacheMiddleware"]):
            self.assertEqual(self.rounds(lambda: in_turn(url, "x-api-key"), OWN), [4, 0, 0])

    def test_without_a_release_a_fork_has_its_own_pages(self):
        url = url_of(cache_view()(showing(name_of_shop)))
        for release, expected in ("one", 0), (None, 1), ("", 1):
            watching = self.assertNoLogs if release else self.assertLogs
            with with_options(release=release), watching("mlcache", "WARNING") as logs:
                self.assertEqual(self.rounds(lambda: text(url), "north"), [1, 0, 0])
                connection.close()
                if not (child := os.fork()):
                    count = 9
                    try:
                        count = sum(self.rounds(lambda: text(url), "north"))
                    finally:
                        os._exit(count)
                self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), expected)
            if not release:
                self.assertRegex(*logs.output, "set the option release")

    def test_without_a_release_a_module_that_is_loaded_again_has_its_own_pages(self):
        (folder := pathlib.Path(os.environ["MLC_WORK"], "reloaded")).mkdir()
        self.enterContext(mock.patch.object(sys, "path", [str(folder), *sys.path]))
        self.enterContext(with_options(release=None))
        urls = [url_of(lambda request, at=at: module.views[at](request)) for at in range(3)]
        for shown in "a", "bb", "ccc":
            (folder / "reloaded.py").write_text(RELOADED.format(shown))
            module = importlib.reload(importlib.import_module("reloaded"))
            self.assertEqual(self.rounds(lambda: list(map(text, urls)), [names() + shown] * 3),
                             [3, 0, 0])

    def test_a_template_that_runserver_has_seen_edited(self):
        url = url_of(cache_view()(showing(lambda: names() + chosen.template)))
        for chosen.template in "old", "new":
            self.assertEqual(self.rounds(lambda: text(url), names() + chosen.template), [1, 0, 0])
            self.assertFalse(any(answer for _, answer in file_changed.send(
                None, file_path=pathlib.Path("/page.html"))))

    def test_a_user_who_has_lost_a_right_that_is_read_past_the_request(self):
        def rights():
            return f"{names()} {visit.get().user.is_staff}"

        ann = User.objects.filter(username="ann")
        for view, user in ((showing(memoize()(rights)), current_user),
                           (cache_view()(showing(rights)), lambda: visit.get().user.pk)):
            url = url_of(view)
            with with_options(user=user):
                for is_staff in True, False:
                    ann.update(is_staff=is_staff)
                    self.assertEqual(self.rounds(lambda: text(url, "north", "ann"),
                                                 f"{names()} {is_staff}"), [1, 0, 0])


class Functions(Site):
    def test_each_tenant_and_user_has_a_value_unless_it_is_shared(self):
        for read, shared, expected in (own_product, False, OWN), (name_of_shop, True, SHOPS):
            cached = memoize(shared=shared)
            for function in cached(read), async_to_sync(cached(awaiting(read))):
                url = url_of(showing(function))
                self.assertEqual([self.runs_of(lambda: ask(url, login), expected)
                                  for ask in (in_turn, at_once) for login in LOGINS],
                                 [2, 0, 0, 0, 0, 0] if shared else [4, 4, 0, 0, 0, 0])

    def test_a_request_leaves_nothing_to_a_command_or_task_in_its_thread(self):
        self.assertEqual(text(url_of(showing(own_product)), "north", "ann"), OWN[0])
        self.assertRaises(ZeroDivisionError, get, url_of(lambda _: 1 / 0), "north", "ann")
        self.assertIsNone(current_user())
        function = memoize()(names)
        with self.assertLogs("mlcache") as logs:
            self.assertEqual(self.rounds(function, names()), [1, 1, 1])
        self.assertRegex(*logs.output, "its tenant has failed: LookupError")
        with with_options(tenant=None):
            self.assertEqual(self.rounds(function, names()), [1, 0, 0])

    def test_transaction_and_vary_take_dotted_paths_too(self):
        function = memoize()(lambda: names() and chosen.language)
        with with_options(tenant=None, vary="__main__.language",
                          transaction="__main__.open_transaction"):
            self.assertEqual(self.rounds(lambda: [function() for chosen.language in ("de", "fr")],
                                         ["de", "fr"]), [2, 0, 0])
            self.assertEqual(chosen.asked, 6)
            with transaction.atomic():
                Maker.objects.create(name="uncommitted")
                self.assertEqual(self.runs_of(function, "fr"), 1)
                transaction.set_rollback(True)

    def test_other_threads_that_write_or_have_other_settings_cost_no_hit(self):
        def hold(statement):
            with transaction.atomic(), connection.cursor() as cursor:
                names()
                cursor.execute(statement)
                own = count()
                busy.wait()
                busy.wait()
                transaction.set_rollback(True)
            connection.close()
            return own

        count = memoize()(lambda: runs.append(1) or Maker.objects.count())
        url, busy = url_of(cache_view()(showing(own_product))), threading.Barrier(3, None, PATIENCE)
        with with_options(tenant=lambda: current_request.get(None) and current_tenant()):
            self.assertEqual(self.rounds(count, 2), [1, 0, 0])
            with ThreadPoolExecutor(2) as pool:
                others = pool.map(hold, ["INSERT INTO shop_maker (name) VALUES ('uncommitted')",
                                         "SET LOCAL search_path = nowhere, public"])
                busy.wait()
                try:
                    self.assertEqual(self.rounds(count, 2), [0, 0, 0])
                    self.assertEqual(self.rounds(lambda: in_turn(url), OWN), [4, 0, 0])
                finally:
                    busy.wait()
                self.assertEqual(list(others), [3, 2])

    def test_a_patch_of_the_cursor_that_chooses_the_schema(self):
        def execute(cursor, *args, **kwargs):
            cursor.cursor.execute(f"SET search_path = {chosen.schema}")
            return plain(cursor, *args, **kwargs)

        def read():
            runs.append(1)
            return Maker.objects.get().name

        def each_tenants(read):
            return lambda: [read() for chosen.schema in visits]

        for tenant in TENANTS:
            sql.applied(f"""
                CREATE SCHEMA {tenant};
                CREATE TABLE {tenant}.shop_maker AS SELECT 1 AS id, '{tenant}' AS name;
                SELECT mlcache.watch_schema('{tenant}')""")
        self.addCleanup(connection.close)
        visits = ["north"] * 4 + ["south"]
        for name in "_execute", "_execute_with_wrappers", "execute":
            plain = getattr(CursorWrapper, name)
            with (self.subTest(name), mock.patch.object(CursorWrapper, name, execute),
                  with_options(tenant=lambda: chosen.schema, release=name)):
                self.rounds(each_tenants(read), visits)
                self.assertEqual(stats()["hits"] > 0, name != "_execute")
                self.assertEqual(self.rounds(each_tenants(memoize()(read)), visits), [2, 0, 0])


class Untold(Site):
    def told_only(self, **options):
        return override_settings(MLCACHE={**settings.MLCACHE, "OPTIONS": options})

    def test_the_decorators_say_what_to_write_even_while_the_cache_is_off(self):
        for options, url, decorator in itertools.product(
                ({}, {"tenant": None}, {"user": str}, {"vary": str}, {"enabled": False}),
                (None, settings.MLCACHE["URL"]), (memoize, cache_view)):
            with override_settings(MLCACHE={"URL": url, "OPTIONS": options}):
                with self.assertRaisesRegex(TypeError, '"tenant": .*"user": .*MLCACHE.*vary.*rele'):
                    decorator(vary=(), shared=True)(names)

    def test_querysets_need_no_promise(self):
        with self.told_only(timeout=PATIENCE, lease=PATIENCE):
            self.assertEqual(self.cached(Maker.objects.count), 2)

    def test_a_wrong_setting_only_turns_caching_off(self):
        with self.told_only(tenant=current_tenant, user=7):
            url = url_of(cache_view()(showing(memoize()(own_product), PUBLIC)))
            self.assertEqual(self.rounds(lambda: in_turn(url), OWN), [4, 4, 4])
            self.assert_private(get(url, "north", "ann"))


class Guide(Case):
    def test_this_site_has_the_code_and_the_settings_of_the_guide(self):
        self.assertIn((HERE / "project/shop/callers.py").read_text("utf-8"), MANUAL)
        written = {"MIDDLEWARE": [], "MLCACHE": {}}
        exec(next(each for each in MANUAL if "MIDDLEWARE" in each), written)
        self.assertEqual(written["MIDDLEWARE"], settings.MIDDLEWARE[:1])
        for option in "tenant", "user", "steady":
            self.assertEqual(written["MLCACHE"]["OPTIONS"][option],
                             settings.MLCACHE["OPTIONS"][option])


logging.getLogger("django.request").disabled = True
main()
