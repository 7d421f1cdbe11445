"""Snapshots: spans of work in which one look at Redis vouches for the copies in the process.

A look holds until the work next talks to the database, and for near_silence at most.  No other
wait is noticed, which is why the programmer must choose a snapshot.
"""
import contextlib
from contextvars import ContextVar
from typing import Any, Awaitable, Callable, Iterator, NamedTuple

READING = ("GET", "HEAD")


class Look(NamedTuple):
    until: float        # by time.monotonic()
    applied: str
    elsewhere: object   # Span.elsewhere when it was made


class Span:
    # Changes with each read outside a request, as by a thread that a request has started.
    elsewhere = object()

    def __init__(self, is_snapshot: bool) -> None:
        self.is_snapshot, self.is_open = is_snapshot, True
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


def _checked(snapshot: bool) -> bool:
    if not isinstance(snapshot, bool):      # "false" from the environment would be true
        raise TypeError(f"snapshot must be True or False, not {snapshot!r}")
    return snapshot


@contextlib.contextmanager
def request(*, snapshot: bool = False) -> Iterator[None]:
    """With snapshot, this block may see the cache as it was at its first read.

    That lasts until it next talks to the database, and for a second at most.  Without snapshot
    each hit asks Redis, also inside another request.
    """
    span = Span(_checked(snapshot))
    before = _span.set(span)
    try:
        yield
    finally:
        span.is_open = False
        _span.reset(before)
        if current_span():
            look_again()


class WSGIMiddleware:
    """With snapshot, gives one to each GET and HEAD of a WSGI application."""

    def __init__(self, app: Callable[[Any, Any], Any], *, snapshot: bool = False) -> None:
        self.app, self.snapshot = app, _checked(snapshot)

    def __call__(self, environ: Any, start_response: Any) -> Any:
        with request(snapshot=self.snapshot and environ.get("REQUEST_METHOD") in READING):
            return self.app(environ, start_response)


class ASGIMiddleware:
    """With snapshot, gives one to each GET and HEAD of an ASGI application."""

    def __init__(self, app: Callable[[Any, Any, Any], Awaitable[None]], *,
                 snapshot: bool = False) -> None:
        self.app, self.snapshot = app, _checked(snapshot)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        with request(snapshot=self.snapshot and scope.get("method") in READING):
            await self.app(scope, receive, send)
