"""Who serves the requests.  Each yields a function that serves a list of them side by side."""
import asyncio
import contextlib
import contextvars
from concurrent.futures import ThreadPoolExecutor

import mlcache

WIDTH = 3


def in_thread(context, function, *args):
    with ThreadPoolExecutor(1) as worker:
        return worker.submit(context.run, function, *args).result()


@contextlib.contextmanager
def thread(site, start):
    start()
    yield lambda requests: list(map(site.serve, requests))


@contextlib.contextmanager
def threads(site, start):
    start()
    with ThreadPoolExecutor(WIDTH) as workers:
        yield lambda requests: list(workers.map(site.serve, requests))


@contextlib.contextmanager
def inherited(site, start):
    def serve(context, request):
        return context.run(site.serve, request)

    start()
    with ThreadPoolExecutor(WIDTH) as workers:
        yield lambda requests: list(workers.map(
            serve, [contextvars.copy_context() for _ in requests], requests))


@contextlib.contextmanager
def in_tasks(start, serve):
    async def together(requests):
        return await asyncio.gather(*map(serve, requests))

    context = start(runner := asyncio.Runner())     # it ends with the process
    yield lambda requests: runner.run(together(requests), context=context)


def tasks(site, start):
    def in_loop(runner):
        if not site.is_async:
            start()
        context = contextvars.copy_context()
        if site.is_async:
            runner.run(start(), context=context)
        return context

    return in_tasks(in_loop, site.serve_async)


def asgi(site, start):
    """Django has its own handler.  Other frameworks run a plain endpoint in a thread."""
    async def endpoint(scope, *_):
        scope["answers"] = await asyncio.to_thread(site.serve, scope["request"])

    async def serve(request):
        scope = {"type": "http", "method": "GET", "request": request}
        await mlcache.ASGIMiddleware(endpoint, snapshot=True)(scope, None, None)
        return scope["answers"]

    def before_loop(_):
        start()
        return contextvars.copy_context()

    return in_tasks(before_loop, site.serve_async if site.case.library == "django" else serve)


CALLERS = {"thread": thread, "threads": threads, "inherited": inherited, "fork": thread,
           "asyncio": tasks, "asgi": asgi}
