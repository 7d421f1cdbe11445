"""The real clocks, also in a test that has frozen those of the module time.

Redis goes on counting meanwhile.  And a deadline that was set by a frozen clock might never come
once that is thawed, or have passed in other processes.
"""
import functools
import sys
import time as clocks
from typing import Callable


def _real(name: str) -> Callable[[], float]:
    """freezegun replaces these functions in every module, but does not look into a partial."""
    return functools.partial(
        getattr(sys.modules.get("freezegun.api"), "real_" + name, getattr(clocks, name)))


monotonic, time = _real("monotonic"), _real("time")
