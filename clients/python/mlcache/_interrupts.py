"""Lets an exception from a signal handler through, such as the time limit of a job.

It may strike at any line, also where the cache goes on after errors.  It is an ordinary
Exception, so only its traceback tells it from a failure of ours.
"""
import contextlib
import functools
import inspect
import signal
import traceback
from types import FrameType
from typing import Any, Iterator


def _code_of(handler: Any) -> object:
    while isinstance(handler, functools.partial):
        handler = handler.func
    return getattr(handler if inspect.isroutine(handler) else handler.__call__, "__code__", None)


def let_through(error: BaseException) -> None:
    """Raises the exception of a signal handler, if the error is one or a driver made it of one."""
    handlers = [_code_of(each) for each in map(signal.getsignal, signal.valid_signals())
                if callable(each)]
    for each in error, error.__cause__ or error.__context__:
        if each and any(frame.f_code in handlers for frame in _frames_of(each)):
            # The context may also be one that the application has caught, and is handling.
            if _frames_of(each)[0] in _frames_of(error):
                raise each


def _frames_of(error: BaseException) -> list[FrameType]:
    return [frame for frame, _ in traceback.walk_tb(error.__traceback__)]


@contextlib.contextmanager
def tolerated() -> Iterator[None]:
    """Suppresses every other Exception."""
    try:
        yield
    except Exception as error:
        let_through(error)
