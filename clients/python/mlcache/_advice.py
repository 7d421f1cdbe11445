"""Tells the programmer of an option that the program should set."""
import functools
import inspect
import warnings

from ._io import log


@functools.cache
def advise(message: str) -> None:
    """Says it once, by a kind of warning that Python shows in production too.

    A program that turns warnings into errors goes on working too.
    """
    frame, level = inspect.currentframe(), 1
    while frame and str(frame.f_globals.get("__name__")).startswith(("mlcache.", "contextlib")):
        frame, level = frame.f_back, level + 1
    try:
        warnings.warn(message, FutureWarning, stacklevel=level)
    except FutureWarning:
        log.warning("%s", message)
