"""Ends mlcache's look at a vary, scope or key in the event loop when that comes to a query."""
from django.core.exceptions import SynchronousOnlyOperation

from .._parts import stop_spelling


def install() -> None:
    """Django makes this error wherever it would use a connection in the loop."""
    SynchronousOnlyOperation.__init__ = _init


def _init(error: Exception, *args: object) -> None:
    stop_spelling()
    Exception.__init__(error, *args)
