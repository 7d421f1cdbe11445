"""A site on Django, which has one tenant and one visitor for each request."""
import asyncio
import contextlib
import contextvars
import dataclasses
import itertools
import json
import sys

import django.conf
from asgiref.sync import sync_to_async
from django.contrib.sessions.backends.signed_cookies import SessionStore
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.db import connection, connections, models, transaction
from django.db.backends.signals import connection_created
from django.http import HttpResponse
from django.test import RequestFactory
from django.urls import path

from answers import Meter, runs
from callers import in_thread
from plan import GUESTS, SHARINGS, Request, tenant

current = contextvars.ContextVar("request")
urlpatterns = []
functions = {}


@dataclasses.dataclass
class Account:
    name: str | None

    @property
    def is_authenticated(self):
        return self.name is not None


def credentials(login, name):
    """The headers with which a visitor comes."""
    if name is None:
        return {}
    if login == "cookie":
        session = SessionStore()
        session["name"] = name
        session.save()
        return {"cookie": f"sessionid={session.session_key}"}
    return {"authorization": f"Bearer {name}"} if login == "header" else {"x-api-key": name}


def sign_in(case, http):
    """A guest shows only one sign of a login: a session, the header, or else request.user."""
    name = (http.session.get("name") or http.headers.get("x-api-key")
            or http.headers.get("authorization", "").removeprefix("Bearer ") or None)
    http.user = Account(None if name in GUESTS and case.login != "key" else name)
    case.visitor.set(name)


def middleware(view):
    def serve(http):
        site, request = current.get()
        tenant.set(request.tenant)
        sign_in(site.case, http)
        with site.entered(request):
            answers = []
            if job := request.job:
                context = contextvars.copy_context() if job.inherits else contextvars.Context()
                answers += in_thread(context, site.job, job)
            meter = Meter(site)
            return HttpResponse(json.dumps([*answers, meter.answer(view(http).content.decode())]))

    return serve


def open_transaction():
    return connection if connection.in_atomic_block else None


def choose(case):
    with connection.cursor() as cursor:
        cursor.execute(case.choice(tenant.get()))


@contextlib.contextmanager
def for_tenant(case):
    with contextlib.ExitStack() as stack:
        if case.moment == "helper":
            if case.is_local:
                stack.enter_context(transaction.atomic())
            choose(case)
        yield


def url_of(server, request):
    return f"{server}/{request.cached}/{request.sharing}/{request.has_scope}/{request.passing}"


def reader(case, model, kind):
    """Returns a blocking function that makes this kind of read.  A view gives it its request."""
    def read(http=None):
        if kind.sharing == "nested":
            return functions[False, "own", kind.has_scope]()
        if kind.cached != "query":
            runs.append(1)
        with for_tenant(case):
            payer = model.objects.get().payer
        if kind.sharing == "shared":
            return payer
        return f"{payer} for {http.user.name if kind.passing == 'argument' else case.visitor.get()}"

    return read


def named(kind, function):
    """The cache keeps its reasons, and what it has learned of a view, by name."""
    function.__qualname__ = url_of(function.__name__, kind)
    return function


def view_of(case, model, kind, is_async):
    from mlcache.django import cache_view, memoize

    read, options = reader(case, model, kind), case.options(kind.sharing, kind.has_scope)

    async def read_async(http=None):
        return await sync_to_async(read)(http)

    function = read_async if is_async else read
    if kind.cached == "function":
        function = memoize(**options)(named(kind, function))
        functions[is_async, kind.sharing, kind.has_scope] = function

    def show(http):
        return HttpResponse(function(http if kind.cached == "view" else None))

    async def show_async(http):
        return HttpResponse(await function(http if kind.cached == "view" else None))

    view = named(kind, show_async if is_async else show)
    return cache_view(**options)(view) if kind.cached == "view" else view


class Site:
    is_async = False    # also with coroutines, since it starts in a plain thread
    is_metered = False

    def __init__(self, case, url, options):
        self.case, self.kept = case, []
        pool = {"pool": {"min_size": 2, "max_size": 10}} if case.connections == "pool" else {}
        django.conf.settings.configure(
            INSTALLED_APPS=["mlcache.django"], ROOT_URLCONF=__name__, SECRET_KEY="test",
            MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware",
                        __name__ + ".middleware"], SESSION_ENGINE=SessionStore.__module__,
            ALLOWED_HOSTS=["*"], TIME_ZONE="UTC", DEBUG_PROPAGATE_EXCEPTIONS=True,
            MLCACHE={"URL": url, "MODELS": ["*"], "SNAPSHOT": case.start == "warm",
                     "OPTIONS": options | case.askers(open_transaction)},
            DATABASES={"default": {
                "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "site",
                "HOST": case.host, "OPTIONS": pool,
                "CONN_MAX_AGE": None if case.connections == "persistent" else 0}})
        django.setup()
        if case.is_lazy:
            connection_created.connect(lambda **_: choose(case), weak=False)
        self.define()
        self.wsgi, self.asgi = WSGIHandler(), ASGIHandler()

    @property
    def cache(self):
        return sys.modules["mlcache.django"].get_cache()

    def define(self):
        class Invoice(models.Model):
            id, payer = models.IntegerField(primary_key=True), models.TextField()

            class Meta:
                app_label, db_table = "mlcache", self.case.table

        kinds = [Request("", None, "query")]
        for sharing, has_scope in itertools.product(SHARINGS, (False, True)):
            view = Request("", None, "view", sharing, has_scope)
            kinds += view, view._replace(passing="argument"), view._replace(cached="function")
        for kind, server in itertools.product(kinds, ("wsgi", "asgi")):
            is_async = (server, self.case.caller) == ("asgi", "asyncio")
            urlpatterns.append(
                path(url_of(server, kind), view_of(self.case, Invoice, kind, is_async)))

    @contextlib.contextmanager
    def entered(self, request):
        case = self.case
        with contextlib.ExitStack() as stack:
            if case.moment == "middleware":
                choose(case)
            if case.moment == "transaction" or request.writes:
                stack.enter_context(transaction.atomic())
                stack.callback(transaction.set_rollback, True)
            if case.moment == "transaction":
                choose(case)
            if request.holds:
                connection.ensure_connection()
            if request.writes:
                with for_tenant(case):
                    connection.cursor().execute(case.write())
            yield

    def start(self, is_warm):
        """The connection stays open, as after any query at start-up."""
        if is_warm:
            tenant.set("north")
            self.case.visitor.set("ann")
            first = functions[False, "own", self.case.by == "setting"]
            with self.entered(Request("north", "ann", "function")):
                first(), first()

    def after_fork(self):
        """Leaves the parent's connection and pool alone, without closing them."""
        self.kept += connection.connection, dict(connection._connection_pools)
        connection.connection = None
        connection._connection_pools.clear()

    def job(self, request):
        try:
            return self.serve(request)
        finally:
            connections.close_all()

    def serve(self, request):
        current.set((self, request))
        http = RequestFactory().get("/" + url_of("wsgi", request),
                                    headers=credentials(self.case.login, request.user))
        response = self.wsgi(http.environ, lambda *_: None)
        response.close()
        return json.loads(response.content)

    async def serve_async(self, request):
        current.set((self, request))
        received, sent = asyncio.Queue(), asyncio.Queue()
        received.put_nowait({"type": "http.request"})
        headers = [(name.encode(), value.encode())
                   for name, value in credentials(self.case.login, request.user).items()]
        await self.asgi({"type": "http", "method": "GET", "headers": headers,
                         "path": "/" + url_of("asgi", request)},
                        received.get, sent.put)
        sent.get_nowait()       # the status and headers
        return json.loads(sent.get_nowait()["body"])
