"""Sources: the connections, pools, engines and Sessions that a function is given or names.

Their configuration is part of a call's name.  Which database, role and schema they lead to is
what PostgreSQL reports on a connection that is taken as the function would take it.
"""
import importlib
import inspect
from typing import Any, Callable, Coroutine, NamedTuple, Sequence

from . import _drivers as drivers
from ._database import can_spare, lend
from ._interrupts import let_through, tolerated
from ._io import run
from ._session import OWN_VIEW, Report, Session, callers_sessions, held_sessions, thread_for_caller

Found = Session | Report | None     # a report is of a connection that has been given back


class Given(NamedTuple):
    found: Sequence[Found] = ()
    alone: bool = False     # whether the caller's other connections say nothing about the key
    others: Sequence[Session] = ()      # those to which a source or an argument may lead besides

    @property
    def sessions(self) -> list[Session]:
        return [each for each in self.found if isinstance(each, Session)]


def configuration(source: Any) -> object:
    """An untracked source is never asked.  Its calls are not stored, so they need another name."""
    kind = drivers.kind_of(source)
    if kind in drivers.OF_SQLALCHEMY:
        from ._drivers import sqlalchemy
        return sqlalchemy.configuration(source)
    if kind.endswith("pool"):
        return _is_tracked(source)
    if kind == "django":
        return source.alias
    return bool(drivers.known_session(source)), getattr(source, "row_factory", None)


async def visit(sources: Sequence[Any], alone: bool, opaque: list[Any], in_loop: bool) -> Given:
    """A connection that the caller holds stands for its pool, which may have no second one."""
    found: list[Found] = []
    others = drivers.lent_within(opaque)
    step: Callable[[Any], Coroutine[Any, Any, list[Found]]]
    for source in {id(each): each for each in sources}.values():
        if drivers.kind_of(source) in drivers.OF_SQLALCHEMY:
            from ._drivers import sqlalchemy
            if callable(source) and not drivers.lends(source):      # it is scoped to this thread
                source = source()
            step, is_async = _visit_sqlalchemy, sqlalchemy.is_async(source)
            pools = sqlalchemy.engines(source) if drivers.lends(source) else {}
        elif drivers.lends(source):
            step, is_async = _visit_pool, inspect.iscoroutinefunction(getattr(source, "close", 0))
            pools = {id(source): source}
        else:
            session = drivers.known_session(source)
            found += [session] if session and not session.is_closed() else []
            continue
        lent = [each for each in callers_sessions() if each.origin in pools and not each.listens()]
        others += lent
        if own := [each for each in lent if each in held_sessions()]:
            found += own
        elif lent and not all(map(can_spare, pools.values())):
            found.append(None)
        elif is_async == in_loop:
            found += await step(source)
        else:
            found += await thread_for_caller(lambda: run(step(source))) if in_loop else [None]
    return Given(found, alone, others)


def _is_tracked(pool: Any) -> bool:
    return hasattr(pool, "mlcache_base") or "getconn" in getattr(pool, "__dict__", ())


async def _report(connection: Any) -> Report | None:
    session = drivers.known_session(connection)
    if not session or not (report := await session.report()):
        return None
    return report if session.may_hit() else report._replace(flags=OWN_VIEW)


async def _visit_pool(pool: Any) -> list[Found]:
    if not _is_tracked(pool):
        return []
    try:
        if hasattr(loan := lend(pool), "__aenter__"):
            async with loan as connection:
                return [await _report(connection)]
        with loan as connection:
            return [await _report(connection)]
    except Exception as error:      # the function gets the same error, and may catch it
        let_through(error)
        return [None]


async def _visit_sqlalchemy(source: Any) -> list[Found]:
    from ._drivers import sqlalchemy

    def look(wait: Callable[[Coroutine[Any, Any, Found]], Found]) -> list[Found]:
        if (connections := sqlalchemy.in_use(source)) is not None:
            return list(map(drivers.known_session, connections))
        with tolerated(), sqlalchemy.trial(source) as connections:
            return [wait(_report(each)) for each in connections]
        return [None]

    if not sqlalchemy.is_async(source):
        return look(run)
    util = importlib.import_module("sqlalchemy.util")
    found: list[Found] = await util.greenlet_spawn(look, util.await_only)
    return found
