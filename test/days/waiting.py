"""Waits for conditions."""
from typing import Callable

import mlctest
import psycopg2
import redis

PATIENCE: float = mlctest.PATIENCE
# What a client raises while its server is away.
DOWN = (psycopg2.Error, redis.RedisError)


class Stuck(Exception):
    """Something that must happen has not.  The arguments say what, and what was seen last."""


def until(what: str, condition: Callable[[], object], patience: float = PATIENCE,
          pause: float = 0.04) -> None:
    """Returns when the condition holds.  An error of a server counts as false."""
    try:
        mlctest.until(condition, what, patience, despite=DOWN, pause=pause)
    except AssertionError as error:
        raise Stuck(what, str(error)) from None


def within(seconds: float, condition: Callable[[], object]) -> bool:
    """Tells whether the condition comes to hold in that time."""
    try:
        until("a condition", condition, seconds)
    except Stuck:
        return False
    return True
