"""The usual idioms of today's Django, its REST framework, django-ninja, FastAPI and Pydantic."""
import asyncio
import contextvars
import subprocess
import sys
import types
import warnings

import django
import fastapi
import fastapi.testclient
import psycopg
import pydantic
from common import URL, Case, start
from mlctest import PATIENCE, main
from pydantic.color import Color

import mlcache

IS_SECOND_PROCESS = sys.argv[1:] == ["ninja"]

if IS_SECOND_PROCESS:
    django.setup()
else:
    Case.session = start("frameworks", """
ROOT_URLCONF = "__main__"
MIDDLEWARE.insert(0, "shop.callers.middleware")
MLCACHE["OPTIONS"].update(tenant=lambda: "north", user="shop.callers.current_user", steady=True)
""")

if True:    # models can be imported only now
    import ninja
    from asgiref.sync import async_to_sync, sync_to_async
    from django.contrib.auth.models import User
    from django.core.cache import cache
    from django.http import HttpResponse
    from django.test import AsyncClient, Client
    from django.urls import path
    from django.utils.decorators import method_decorator
    from django.views import View
    from mlcache.django import cache_view, get_cache, memoize
    from ninja.decorators import decorate_view
    from ninja.pagination import paginate
    from ninja.throttling import AnonRateThrottle
    from rest_framework import authentication, response, throttling, views
    from ninja.security import HttpBearer
    from shop.callers import current_user
    from shop.views import names, runs


class Later(View):
    async def get(self, request):
        return HttpResponse(await sync_to_async(names)())


@method_decorator(cache_view(), name="dispatch")
class LaterDispatch(Later):
    pass


@method_decorator(cache_view(), name="get")
class LaterGet(Later):
    pass


@cache_view()
async def greeting(request):
    return HttpResponse(f"{await sync_to_async(names)()}{await request.auser()}")


class Thrice(throttling.AnonRateThrottle):
    rate = "3/day"


@method_decorator(cache_view(), name="dispatch")
class Throttled(views.APIView):
    throttle_classes = [Thrice]

    def get(self, request):
        return response.Response(names())


class ByHeader(authentication.BaseAuthentication):
    def authenticate(self, request):
        name = request.headers.get("Authorization") or request.headers.get("X-API-Key")
        return name and (User.objects.get(username=name), None)


def account():
    return f"{names()}{getattr(current_user(), 'pk', None)}"


class Account(views.APIView):
    authentication_classes = [authentication.SessionAuthentication, ByHeader]
    read = None

    def get(self, request):
        return response.Response(self.read(), headers={"Cache-Control": "public, max-age=99"})


class Item(ninja.Schema):
    name: str


api = ninja.NinjaAPI()


@api.get("/below")
@decorate_view(cache_view())
def below(request, number: int = 0):
    return f"{names()}below {number}"


@decorate_view(cache_view())
@api.get("/above")
async def above(request):
    return await sync_to_async(names)() + "above"


@api.get("/paged", response=list[Item])
@decorate_view(cache_view())
@paginate
def paged(request):
    return [{"name": names()}]


@api.get("/throttled", throttle=AnonRateThrottle("3/d"))
@decorate_view(cache_view())
def throttled(request):
    return names()


class Bearer(HttpBearer):
    def authenticate(self, request, token):
        return User.objects.get(username=token)


@api.get("/account", auth=Bearer())
def own_account(request):
    return memoize()(account)()


urlpatterns = [
    path("dispatch", LaterDispatch.as_view()), path("get", LaterGet.as_view()),
    path("whole", cache_view()(Later.as_view())), path("greeting", greeting),
    path("account", cache_view()(Account.as_view(read=account))),
    path("shared-account", cache_view(shared=True)(Account.as_view(read=account))),
    path("memoized-account", Account.as_view(read=memoize()(account))),
    path("throttled", Throttled.as_view()), path("api/", api.urls)]


def ninja_pages():
    urls = "below", "below?number=1", "above", "paged"
    return " ".join(Client().get("/api/" + url).text for url in urls)


class Frameworks(Case):
    def runs_of(self, work, expected):
        """Returns how often a view has run in the second of two rounds."""
        self.assertEqual(work(), expected)
        before = len(runs)
        self.assertEqual(work(), expected)
        return len(runs) - before

    def test_asynchronous_views(self):
        for url, text in ("/dispatch", ""), ("/get", ""), ("/whole", ""), (
                "/greeting", "AnonymousUser"):
            with self.subTest(url):
                self.assertEqual(self.runs_of(lambda: async_to_sync(AsyncClient().get)(url).text,
                                              text), 0, get_cache().uncached())
        self.assertEqual(async_to_sync(AsyncClient().post)("/dispatch").status_code, 405)

    def test_a_user_whom_only_the_rest_framework_signs_in(self):
        def visit(url, user, login):
            client, headers = Client(), {}
            if user and login == "session":
                client = browsers[user]
            elif user:
                headers[login] = user.username
            answer = client.get(url, headers=headers)
            if user and "memoized" not in url:
                self.assertIn("private", answer["Cache-Control"])
            return answer.json()

        users = [User.objects.create(username=name) for name in ("ann", "bob")]
        browsers = {user: Client() for user in users}
        for user, browser in browsers.items():
            browser.force_login(user)
        for url, count in ("/account", 2), ("/shared-account", 2), ("/memoized-account", 0):
            self.assertEqual(self.runs_of(lambda: visit(url, None, ""), "None"), 0)
            for login in "Authorization", "X-API-Key", "session":
                with self.subTest(url, login=login):
                    self.assertEqual(self.runs_of(
                        lambda: [visit(url, user, login) for user in users],
                        [str(user.pk) for user in users]), count)
                    self.assertEqual(visit(url, None, ""), "None")

    def test_a_user_whom_only_ninja_signs_in(self):
        def visit(user):
            return Client().get("/api/account", HTTP_AUTHORIZATION=f"Bearer {user}").json()

        users = [User.objects.create(username=name) for name in ("cal", "dee")]
        self.assertEqual(self.runs_of(lambda: list(map(visit, users)),
                                      [str(user.pk) for user in users]), 0)

    def test_throttles_hold(self):
        for url in "/throttled", "/api/throttled":
            cache.clear()
            self.assertEqual([Client().get(url).status_code for _ in range(5)],
                             [200, 200, 200, 429, 429])

    def test_processes_share_the_pages_of_ninja(self):
        with self.assertNoLogs("mlcache"):
            pages = ninja_pages()
        self.assertRegex(pages, '"below 0" "below 1" "above" .*"count": 1')
        self.assertEqual(subprocess.check_output([sys.executable, __file__, "ninja"], text=True,
                                                 timeout=PATIENCE), f"{pages} 0\n")

    def test_the_types_of_pydantics_fields(self):
        class Link(pydantic.AnyUrl):
            pass

        given = {pydantic.HttpUrl: "https://example.org", Link: "ftp://example.org/a",
                 pydantic.PostgresDsn: "postgres://a:1,b:2/shop", pydantic.SecretStr: "x",
                 pydantic.SecretBytes: b"x", pydantic.Secret[int]: 1, pydantic.ByteSize: "1kB",
                 pydantic.NameEmail: "Shop <shop@example.org>", Color: "red",
                 pydantic.EmailStr: "shop@example.org", pydantic.IPvAnyNetwork: "10.0.0.0/8",
                 pydantic.AwareDatetime: "2026-01-02T03:04:05+01:00", pydantic.FilePath: __file__,
                 pydantic.PaymentCardNumber: "4242424242424242", pydantic.Json: "[1]"}
        same = memoize()(lambda value: [names(), value])
        for kind, text in given.items():
            with self.subTest(kind), warnings.catch_warnings(action="ignore"):
                model = pydantic.create_model("Row", field=(kind, ...))(field=text)
                self.assertEqual(self.runs_of(lambda: same(model.field), ["", model.field]), 0,
                                 get_cache().uncached())
                self.assertIs(type(same(model.field)[1]), type(model.field))

    def test_fastapi(self):
        connection = self.enterContext(psycopg.connect(autocommit=True))
        tenant, app, mails = contextvars.ContextVar("tenant"), fastapi.FastAPI(), []
        own = self.enterContext(mlcache.Cache(URL, connection, mlcache.Options(
            timeout=PATIENCE, lease=PATIENCE, tenant=lambda: tenant.get().id, user=None,
            steady=True)))
        changes = {"none": lambda *_: None,
                   "status": lambda given, _: setattr(given, "status_code", 201),
                   "cookie": lambda given, _: given.set_cookie("seen", "yes"),
                   "task": lambda _, tasks: tasks.add_task(mails.append, 1)}

        @app.middleware("http")
        async def choose(request, call_next):
            tenant.set(types.SimpleNamespace(id=request.headers["tenant"]))
            return await call_next(request)

        def blocking(change: str, request: fastapi.Request, given: fastapi.Response,
                     tasks: fastapi.BackgroundTasks):
            runs.append(connection.execute("SELECT count(*) FROM shop_product").fetchone())
            changes[change](given, tasks)
            return tenant.get().id + getattr(request.state, "user", "") + request.url.query

        async def awaiting(change: str, request: fastapi.Request, given: fastapi.Response,
                           tasks: fastapi.BackgroundTasks):
            return await asyncio.to_thread(blocking, change, request, given, tasks)

        def get(url):
            mails.clear()
            answers = [client.get(url, headers={"tenant": name}) for name in "ab"]
            self.assertEqual([each.json() for each in answers], ["a", "b"])
            return answers[0].status_code, "set-cookie" in answers[0].headers, len(mails)

        for endpoint in blocking, awaiting:
            app.get(f"/{endpoint.__name__}/{{change}}")(
                own.memoize(key=lambda change, **_: change)(endpoint))
        client = self.enterContext(fastapi.testclient.TestClient(app))
        for kind in "blocking", "awaiting":
            for change, expected, count in (
                    ("none", (200, False, 0), 0), ("status", (201, False, 0), 2),
                    ("cookie", (200, True, 0), 2), ("task", (200, False, 2), 2)):
                with self.subTest(kind, change=change):
                    self.assertEqual(self.runs_of(lambda: get(f"/{kind}/{change}"), expected),
                                     count, own.uncached())


if IS_SECOND_PROCESS:
    print(ninja_pages(), len(runs))
else:
    main()
