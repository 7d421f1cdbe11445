"""A site on Django, which has one tenant for each request."""
import asyncio
import contextlib
import contextvars
import json
import sys

import django.conf
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.db import connection, connections, models, transaction
from django.db.backends.signals import connection_created
from django.http import HttpResponse
from django.test import RequestFactory
from django.urls import path

from callers import in_thread
from plan import Request, tenant

current = contextvars.ContextVar("request")
urlpatterns = []


def middleware(view):
    def serve(http):
        site, request = current.get()
        tenant.set(request.tenant)
        with site.entered(request):
            answers = in_thread(contextvars.copy_context(), site.job, request.job) if (
                request.job) else []
            return HttpResponse(json.dumps([*answers, view(http).content.decode()]))

    return serve


class Site:
    is_async = False    # also with coroutines, since it starts in a plain thread

    def __init__(self, case, url, options):
        self.case, self.runs, self.kept = case, [], []
        pool = {"pool": {"min_size": 2, "max_size": 10}} if case.connections == "pool" else {}
        django.conf.settings.configure(
            INSTALLED_APPS=["mlcache.django"], ROOT_URLCONF=__name__, SECRET_KEY="test",
            MIDDLEWARE=[__name__ + ".middleware"], ALLOWED_HOSTS=["*"], TIME_ZONE="UTC",
            DEBUG_PROPAGATE_EXCEPTIONS=True,
            MLCACHE={"URL": url, "MODELS": ["*"], "SNAPSHOT": case.start == "warm",
                     "OPTIONS": options},
            DATABASES={"default": {
                "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "site",
                "HOST": case.host, "OPTIONS": pool,
                "CONN_MAX_AGE": None if case.connections == "persistent" else 0}})
        django.setup()
        if case.is_lazy:
            connection_created.connect(self.choose)
        self.define()
        self.wsgi, self.asgi = WSGIHandler(), ASGIHandler()

    @property
    def cache(self):
        return sys.modules["mlcache.django"].get_cache()

    def define(self):
        from mlcache.django import cache_view, memoize

        class Invoice(models.Model):
            id, payer = models.IntegerField(primary_key=True), models.TextField()

            class Meta:
                app_label, db_table = "mlcache", self.case.table

        def query():
            return Invoice.objects.get().payer

        async def query_async():
            return (await Invoice.objects.aget()).payer

        runs = self.runs

        def counted():
            runs.append(1)
            return Invoice.objects.get().payer

        async def counted_async():
            runs.append(1)
            return (await Invoice.objects.aget()).payer

        def showing(read):
            return lambda _: HttpResponse(read())

        def showing_async(read):
            async def view(_):
                return HttpResponse(await read())
            return view

        kinds = {"wsgi": (showing, query, counted), "asgi": (showing, query, counted)}
        if self.case.caller == "asyncio":
            kinds["asgi"] = showing_async, query_async, counted_async
        for varies in False, True:
            options = self.case.options(varies)
            for server, (show, plain, function) in kinds.items():
                views = {"query": show(plain), "function": show(memoize(**options)(function)),
                         "view": cache_view(**options)(show(function))}
                urlpatterns.extend(path(f"{server}/{cached}/{varies}", view)
                                   for cached, view in views.items())
        self.first = memoize(**self.case.options(False))(counted)

    def choose(self, **_):
        with connection.cursor() as cursor:
            cursor.execute(self.case.choice(tenant.get()))

    @contextlib.contextmanager
    def entered(self, request):
        with contextlib.ExitStack() as stack:
            if self.case.moment == "transaction":
                stack.enter_context(transaction.atomic())
                stack.callback(transaction.set_rollback, True)
            if not self.case.is_lazy:
                self.choose()
            if request.holds:
                connection.ensure_connection()
            if request.writes:
                connection.cursor().execute(self.case.write())
            yield

    def start(self, is_warm):
        """The connection stays open, as after any query at start-up."""
        if is_warm:
            tenant.set("north")
            with self.entered(Request("north", "function")):
                self.first(), self.first()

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
        http = RequestFactory().get(f"/wsgi/{request.cached}/{request.varies}")
        response = self.wsgi(http.environ, lambda *_: None)
        response.close()
        return json.loads(response.content)

    async def serve_async(self, request):
        current.set((self, request))
        received, sent = asyncio.Queue(), asyncio.Queue()
        received.put_nowait({"type": "http.request"})
        await self.asgi({"type": "http", "method": "GET", "headers": [],
                         "path": f"/asgi/{request.cached}/{request.varies}"},
                        received.get, sent.put)
        sent.get_nowait()       # the status and headers
        return json.loads(sent.get_nowait()["body"])
