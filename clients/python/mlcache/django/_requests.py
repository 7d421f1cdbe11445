"""Runs around all middleware: the snapshot of a GET or HEAD, and the headers for HTTP caches."""
import functools
from typing import Any, ContextManager

from django.core.handlers.base import BaseHandler

from .._requests import READING, request
from ._gateways import conclude
from ._settings import current


def _around(http: Any) -> ContextManager[None]:
    return request(snapshot=current().snapshot and http.method in READING)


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
