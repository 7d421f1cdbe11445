"""A thread makes the key of an asynchronous call, while other tasks go on to other tenants."""
import asyncio
import contextlib
import functools
import itertools
import threading
import types
from contextvars import ContextVar

from asgiref.sync import async_to_sync, sync_to_async
from common import Case, start
from mlctest import PATIENCE, main

Case.session = start("tasks", "MLCACHE['OPTIONS']['vary'] = lambda: 1")

if True:    # models can be imported only now
    from django.http import HttpResponse
    from django.test import RequestFactory
    from django.utils.functional import SimpleLazyObject
    from mlcache.django import cache_view, get_cache, memoize
    from shop.models import Product
    from shop.views import names, runs

context = ContextVar("context")
ttls = itertools.count(10 * PATIENCE)       # give each function keys of its own


class Job:
    def after_a_query(self):
        return Product.objects.count() + self.id


class Uncopyable(Job):
    def __del__(self):
        pass


def ways_in(find, tenant=lambda: context.get().id, **options):
    """Coroutine functions that return the tenant for which they have run."""
    async def read():
        return str(tenant()) + await sync_to_async(names)()

    async def view(_):
        return HttpResponse(await read())

    async def page(cached):
        return (await cached(RequestFactory().get("/"))).content.decode()

    for option in "vary", "scope", "key":
        yield option, memoize(ttl=next(ttls), **{option: find}, **options)(read)
    yield "cache", get_cache().memoize(ttl=next(ttls), vary=find, **options)(read)
    for option in "vary", "scope":
        cached = cache_view(ttl=next(ttls), **{option: find}, **options)(view)
        yield f"{option} of a view", functools.partial(page, cached)


@async_to_sync
async def overlapping(call, job, **tenants):
    """Two tasks set attributes of one object and call, before the thread gets to either."""
    async def task(at):
        vars(job).update({name: values[at] for name, values in tenants.items()})
        return await call()

    async def release():
        called.set()

    called = threading.Event()
    return (await asyncio.gather(sync_to_async(called.wait)(), task(0), task(1), release()))[1:3]


class Tasks(Case):
    def enter(self, job):
        self.addCleanup(context.reset, context.set(job))
        return job

    def runs_of(self, run, expected):
        before = len(runs)
        self.assertEqual(run(), expected)
        return len(runs) - before

    def warm(self, call, job):
        def in_turn():
            return [async_to_sync(call)() for job.id in (1, 2)]

        self.assertEqual([self.runs_of(in_turn, ["1", "2"]) for _ in range(3)][-1], 0)

    def test_a_change_that_no_copy_undoes_gives_no_hit(self):
        job, = self.enter([Uncopyable()])
        for way, call in ways_in(lambda *_: context.get()[0].id, lambda: job.id):
            with self.subTest(way):
                self.warm(call, job)
                before = len(runs)
                overlapping(call, job, id=(1, 2))
                self.assertEqual(len(runs) - before, 1)
                if way == "key":
                    self.warm(call, job)
                else:
                    self.assertEqual(overlapping(call, job, id=(1, 2)), ["1", "2"])

    def test_a_function_may_use_what_its_key_has_loaded_by_a_query(self):
        def visit(call):
            job.user = SimpleLazyObject(job.after_a_query)
            return async_to_sync(call)()

        (job := self.enter(Job())).id = 1
        for steady, expected in (False, [1, 1, 0]), (True, [1, 0, 0]):
            for way, call in ways_in(lambda *_: context.get().user.real, lambda: job.user,
                                     steady=steady):
                with self.subTest(way, steady=steady):
                    self.assertEqual([self.runs_of(functools.partial(visit, call), "1")
                                      for _ in range(3)], expected)
        self.assertRegex(str(get_cache().uncached()), "runs a query.*steady")

    def test_a_function_around_a_call_that_was_stopped_is_not_stored(self):
        @memoize()
        async def outer():
            return await sync_to_async(names)() + await inner()

        self.enter(Job()).id = 1
        inner = dict(ways_in(lambda *_: context.get().after_a_query()))["key"]
        self.assertEqual([self.runs_of(async_to_sync(outer), "1") for _ in range(3)], [2, 2, 0])

    def test_one_lazy_user_takes_the_place_of_another(self):
        job = self.enter(Job())
        for way, call in [*ways_in(lambda *_: context.get().user)] * 3:
            users = SimpleLazyObject(lambda: 1), SimpleLazyObject(lambda: 2)
            with self.subTest(way):
                self.assertEqual(overlapping(call, job, id=(1, 2), user=users), ["1", "2"])

    def test_a_lazy_argument_is_the_same_after_its_first_use(self):
        @memoize()
        async def read(given):
            return str(given["user"]) + await sync_to_async(names)()

        async def call():
            return await read({"user": SimpleLazyObject(lambda: job.id)})

        self.warm(call, job := Job())

    def test_a_value_is_not_stored_if_the_tenant_is_away_just_when_the_function_starts(self):
        class Leaving(Uncopyable):
            @property
            def id(self):
                if threading.current_thread() is not threading.main_thread():
                    return now.in_loop
                now.in_loop = now.next
                return 1

        job, = self.enter([Leaving()])
        for way, call in ways_in(lambda *_: context.get()[0].id, lambda: job.id):
            with self.subTest(way):
                for _ in range(2):
                    now = types.SimpleNamespace(in_loop=1, next=2)
                    async_to_sync(call)()
                now = types.SimpleNamespace(in_loop=1, next=1)
                self.assertEqual(async_to_sync(call)(), "1")

    def test_a_login_that_catches_errors_does_not_fail_in_the_loop(self):
        def log_in():
            with contextlib.suppress(Exception):
                return job.after_a_query()

        job = self.enter(Job())
        for way, call in ways_in(lambda *_: str(context.get().user)):
            job.id, job.user = 1, SimpleLazyObject(log_in)
            with self.subTest(way):
                self.assertEqual((async_to_sync(call)(), job.user), ("1", 1))

    def test_a_helper_is_stopped_at_its_query_only_once(self):
        class Visit(Job):
            id = 1

            def tenant(self):
                looks.append(threading.current_thread() is not threading.main_thread())
                with contextlib.suppress(caught):
                    return self.after_a_query()

        self.enter(Visit())
        for caught in (), BaseException:
            for way, call in ways_in(lambda *_: context.get().tenant()):
                looks = []
                with self.subTest(way, caught=caught):
                    self.assertEqual([async_to_sync(call)() for _ in range(3)], ["1"] * 3)
                    self.assertEqual(sum(looks), 1)

    def test_the_loop_does_not_read_the_request_of_a_view(self):
        @cache_view(vary=lambda request: request.account.real, scope=lambda _: context.get().id)
        async def view(_):
            return HttpResponse(str(job.id) + await sync_to_async(names)())

        async def call():
            request = RequestFactory().get("/")
            request.account = SimpleLazyObject(lambda: threads.add(threading.current_thread()) or 1)
            return (await view(request)).content.decode()

        threads = set()
        self.warm(call, job := self.enter(Job()))
        self.assertEqual(threads, {threading.main_thread()})

    def test_a_key_may_be_the_first_to_read_the_body_of_a_request(self):
        @memoize(key=lambda request: request.POST["q"])
        async def read(request):
            return request.POST["q"] + await sync_to_async(names)()

        self.assertEqual([async_to_sync(read)(RequestFactory().post("/", {"q": q})) for q in "aab"],
                         [*"aab"])


main()
