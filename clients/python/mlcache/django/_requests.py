"""Runs around all middleware: the snapshot of a GET or HEAD, and the headers for HTTP caches."""
import functools
from typing import Any, ContextManager

from django.core.handlers.base import BaseHandler

from .._advice import advise
from .._requests import READING, request
from ._caches import stats
from ._gateways import conclude
from ._settings import current

UNCHOSEN = ('each hit of mlcache asks Redis.  Add "SNAPSHOT": True to MLCACHE for hits from the'
            ' process in GET and HEAD, or "SNAPSHOT": False to keep it so; see docs/requests.md')


def _around(http: Any) -> ContextManager[None]:
    given = current()
    if given.snapshot is None and stats()["hits"]:
        advise(UNCHOSEN)
    return request(snapshot=bool(given.snapshot) and http.method in READING)


@functools.cache
def install() -> None:
    """The signal request_started will not do: under ASGI its receivers have their own context."""
    blocking, awaiting = BaseHandler.get_response, BaseHandler.get_response_async

    @functools.wraps(blocking)
    def get_response(handler: Any, request: Any) -> Any:
        with _around(request):
            return conclude(request, blocking(handler, request))

    @functools.wraps(awaiting)
    async def get_response_async(handler: Any, request: Any) -> Any:
        with _around(request):
            return conclude(request, await awaiting(handler, request))

    BaseHandler.get_response = get_response
    BaseHandler.get_response_async = get_response_async
