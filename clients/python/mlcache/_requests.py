"""Requests: spans of work in which one look at Redis vouches for the copies in the process.

A look holds until the request next hears from another process.  So a request sees its own
commits, and nothing older than a row, a lock or any other answer that it has been given.
"""
import asyncio
import concurrent.futures
import contextlib
import functools
import inspect
import multiprocessing.pool
import multiprocessing.process
import socket
import ssl
import subprocess
import threading
from contextvars import ContextVar
from typing import Any, Awaitable, Callable, Iterator, NamedTuple


class Look(NamedTuple):
    until: float        # by time.monotonic()
    applied: str
    elsewhere: object   # Span.elsewhere when it was made


class Span:
    # Changes with each read outside a request, as by a thread that a request has started.
    elsewhere = object()

    def __init__(self) -> None:
        self.is_open = True
        self.untracked: set[Any] = set()    # connections that were not tracked when it used them
        self.looks: dict[object, Look] = {}     # by cache; replaced, so a late answer is lost


_span: ContextVar[Span | None] = ContextVar("mlcache.request", default=None)


def current_span() -> Span | None:
    """A task may outlive the request that made it."""
    span = _span.get()
    return span if span and span.is_open else None


def look_again() -> None:
    """Is called when the caller may have learned of a commit."""
    if span := current_span():
        span.looks = {}
    else:
        Span.elsewhere = object()


class unheard:
    """What arrives in this block does not end the request's look."""

    def __enter__(self) -> None:
        self.before = _span.set(None)

    def __exit__(self, *_: object) -> None:
        _span.reset(self.before)


def _heard() -> None:
    if span := _span.get():
        span.looks = {}


def _hearing(method: Callable[..., Any]) -> Callable[..., Any]:
    def blocking(*args: Any, **kwargs: Any) -> Any:
        try:
            return method(*args, **kwargs)
        finally:
            _heard()

    async def awaiting(*args: Any, **kwargs: Any) -> Any:
        try:
            return await method(*args, **kwargs)
        finally:
            _heard()

    return functools.wraps(method)(awaiting if inspect.iscoroutinefunction(method) else blocking)


# The methods that wait for an answer.  An event loop reads a socket in another context, so
# there the streams count, and sending the question.  concurrent.futures.wait() calls no method
# for work that is done, so there too the question counts.  Conditions and queues are left out,
# since asgiref waits on them for each query of an asynchronous view.
_WAITS: dict[type, tuple[str, ...]] = {
    socket.socket: ("recv", "recv_into", "send", "sendmsg"),
    ssl.SSLSocket: ("read",),
    asyncio.StreamReader: ("read", "readuntil", "readexactly"),
    concurrent.futures.Future: ("result",),
    concurrent.futures.ProcessPoolExecutor: ("submit",),
    threading.Thread: ("join",),
    multiprocessing.process.BaseProcess: ("join",),
    multiprocessing.pool.ApplyResult: ("wait",),
    subprocess.Popen: ("wait", "poll"),
    asyncio.subprocess.Process: ("wait",),
}


@functools.cache
def _listen() -> None:
    for cls, names in _WAITS.items():
        for name in names:
            setattr(cls, name, _hearing(getattr(cls, name)))


@contextlib.contextmanager
def request() -> Iterator[None]:
    """In this block, statements, functions and pages are served from the process.

    It sees every commit that had reached Redis when it began, and its own.
    """
    _listen()
    span = Span()
    before = _span.set(span)
    try:
        yield
    finally:
        span.is_open = False
        _span.reset(before)
        if current_span():
            look_again()


class WSGIMiddleware:
    """Makes a request() of each call of a WSGI application."""

    def __init__(self, app: Callable[[Any, Any], Any]) -> None:
        self.app = app

    def __call__(self, environ: Any, start_response: Any) -> Any:
        with request():
            return self.app(environ, start_response)


class ASGIMiddleware:
    """Makes a request() of each HTTP request of an ASGI application."""

    def __init__(self, app: Callable[[Any, Any, Any], Awaitable[None]]) -> None:
        self.app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        with request() if scope["type"] == "http" else contextlib.nullcontext():
            await self.app(scope, receive, send)
