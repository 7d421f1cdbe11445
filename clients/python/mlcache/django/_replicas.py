"""Reads that a router sends to a standby.

Only the primary can record a load.  So it loads what is going to be cached, and the standby
keeps all other reads.
"""
import weakref
from dataclasses import dataclass
from typing import Any

from django.db import DatabaseError, InterfaceError, OperationalError, connections

from .. import _clock as time
from .._blocking import Cache
from .._drivers import session_of
from .._drivers.django import has_hooks
from .._io import run
from .._load import open_loads, spoil
from .._session import RESULTS, STANDBY, Session
from . import _settings as settings
from ._caches import cache_of
from ._statements import Rows, Wish, execute, read

# In seconds.  A standby may be promoted, and a primary may come back.
LOOK_AGAIN = 60
LEAVE_ALONE = 10


@dataclass
class Route:
    until: float
    is_standby: bool = False
    primary: str | None = None      # its alias


_routes: weakref.WeakKeyDictionary[Cache, Route] = weakref.WeakKeyDictionary()


def route_of(cache: Cache, db: Any) -> Route:
    route = _routes.get(cache)
    if route is None or time.monotonic() > route.until:
        route = _routes[cache] = _look(db)
    return route


def _session(db: Any) -> Session | None:
    """Connects.  Returns None unless PostgreSQL has reported the session."""
    cache = cache_of(db)
    with db.wrap_database_errors:
        session = session_of(db, cache._recorder.tracker) if cache else None
        return session if session and run(session.report()) else None


def _view(db: Any) -> dict[str, str] | None:
    """All that decides what its next statement reads, unless it must stay where it is."""
    session = None if has_hooks(db) or db.needs_rollback else _session(db)
    if not (session and session.last and session.may_hit()):
        return None
    if RESULTS in session.last.flags and not open_loads():      # the standby caches it itself
        return None
    return {name: digest for name, digest in session.last.state.items()
            if "." in name or not name.endswith(("_timeout", "_read_only", "_mem"))}


def _look(db: Any) -> Route:
    others = [each for each in connections.all() if each is not db and cache_of(each)]
    if not others or db.needs_rollback:
        return Route(time.monotonic() + LEAVE_ALONE)
    session = _session(db)
    if not (session and session.last and STANDBY in session.last.flags):
        return Route(time.monotonic() + LOOK_AGAIN if session else 0)
    route = Route(time.monotonic() + LOOK_AGAIN, True)
    if not settings.current().load_on_primary:
        return route
    name, state = db.settings_dict["NAME"], session.last.state
    for other in sorted(others, key=lambda each: bool(each.settings_dict["NAME"] != name)):
        try:
            found = None if has_hooks(other) or other.needs_rollback else _session(other)
            if found and found.last and STANDBY not in found.last.flags and all(
                    found.last.state.get(each) == state.get(each) for each in ("database", "role")):
                route.primary = other.alias
                return route
        except DatabaseError:
            route.until = time.monotonic() + LEAVE_ALONE
    settings.say_once(f"reads of the standby {db.alias!r} are not cached: no alias leads to its "
                      "primary with the same role")
    return route


def read_for_standby(route: Route, db: Any, sql: str, params: object, wish: Wish | None) -> Rows:
    """wish is None for a statement that is not cached itself, but may be part of a load."""
    primary: Any = route.primary and connections[route.primary]
    cache = primary and cache_of(primary)
    if not (cache and (view := _view(db))):
        return execute(db, sql, params)
    try:
        if (other := _view(primary)) != view:
            if other:
                settings.say_once(f"reads of the standby {db.alias!r} are not cached while its "
                                  "session has other settings than the primary's")
            return execute(db, sql, params)
        if wish:
            return read(cache, primary, sql, params, wish, db)
        return execute(primary if open_loads() else db, sql, params)
    except (OperationalError, InterfaceError):
        if primary.in_atomic_block or primary.connection is not None and primary.is_usable():
            raise
        route.primary, route.until = None, time.monotonic() + LEAVE_ALONE
        spoil("The primary does not answer.")
        return execute(db, sql, params)
