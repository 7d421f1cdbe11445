"""Which connections a call may use, and what PostgreSQL has reported of them.

Any connection that the process has in use might be the caller's, and so might a fresh one.  Only
the programmer can narrow that: by an argument, by vary, or by the option transaction.
"""
import contextlib
import enum
from typing import Any, AsyncIterator, Callable, NamedTuple, Sequence, TypeVar

from . import _drivers as drivers
from . import _postgres as postgres
from ._definition import unwrapped
from ._drivers.django import run_hooks
from ._gateway import Gateway
from ._interrupts import let_through
from ._io import log
from ._load import Load
from ._refusals import FOREIGN, Refusals
from ._session import (OWN_VIEW, STANDBY, Report, Session, Tracker, callers_sessions, held_sessions,
                       sessions, sessions_in_use)
from ._sources import Found, Tried, may_borrow, visit

T = TypeVar("T")

NAME_IT = "Pass its connection as an argument, or set the option transaction."
IN_DOUBT = "A connection that it might use has written, or cannot be compared. " + NAME_IT
IGNORED = ("%s has read through a connection that the option transaction did not return."
           "  That option is ignored from now on")


class Reach(enum.Enum):
    """The connections that count for a call, besides those of its sources."""

    NONE = enum.auto()
    CALLERS = enum.auto()   # those that its caller has taken
    ALL = enum.auto()       # those that the process has in use


class Sources(NamedTuple):
    """The connections, pools and Sessions that a call has led to."""

    named: Sequence[Any] = ()       # by its arguments or its vary
    noticed: Sequence[Any] = ()     # elsewhere, as in its closure; they can only take a hit away
    may_hide: bool = False          # has it an argument that is not spelled whole?


class Given(NamedTuple):
    """What was found behind the sources of a call and the option transaction."""

    named: Sequence[Found] = ()
    noticed: Sequence[Found] = ()
    reach: Reach = Reach.ALL
    needs_fresh: bool = True        # may it take a connection from the cache's database?

    @property
    def sessions(self) -> list[Session]:
        return [each for each in self.named if isinstance(each, Session)]


class Connections:
    def __init__(self, gateway: Gateway, refusals: Refusals, is_async: bool) -> None:
        self.io, self.refusals, self.is_async = gateway.io, refusals, is_async
        self.tracker = Tracker(gateway, refusals)
        self.transaction = gateway.options.transaction      # None once it has proved false
        self.aliases: dict[str, Callable[[], Any]] = {}     # give Django's of this thread
        self.tracks_database = False

    def track(self, target: T) -> T:
        drivers.track(target, self.tracker, self.aliases)
        return target

    def track_database(self) -> None:
        if not self.tracks_database:
            self.track(self.io.database)
            self.tracks_database = True

    async def given(self, sources: Sources, in_loop: bool) -> Given:
        """Must run in the caller's own thread or task."""
        if not self.tracker.options.enabled:
            return Given()
        is_told, transaction = self._callers_transaction()
        passed = [each for each in sources.named if not drivers.lends(each)]

        def holds_another(source: Any) -> bool:
            if any(each is not None and each is not source for each in (*passed, transaction)):
                return True
            return bool(callers_sessions() if is_told or passed else sessions_in_use())

        async def look(some: Sequence[Any]) -> list[Found]:
            return await visit(some, in_loop, holds_another) if some else []

        pools = await look([each for each in sources.named if drivers.lends(each)])
        named = own = await look(passed)
        if not any(each is transaction for each in passed):
            own = await look([] if transaction is None else [transaction])
        if transaction is not None and not own:
            own = [Tried()]     # nothing is known of a connection that is not tracked
        if is_told and (named or not sources.may_hide):
            reach = Reach.CALLERS
        else:
            reach = Reach.NONE if named and not self.transaction else Reach.ALL
        needs_fresh = not (named or pools or own and reach is Reach.CALLERS)
        # Whether the cache's own database counts has just been decided, wherever it is noticed.
        database = getattr(self.io.database, "engine", self.io.database)
        seen = {*map(id, (database, transaction, *sources.named))}
        noticed = await look([each for each in sources.noticed if id(each) not in seen])
        return Given([*named, *pools, *own], noticed, reach, needs_fresh)

    def _callers_transaction(self) -> tuple[bool, Any]:
        """Returns whether the option has told, and the connection or Session if there is one."""
        if not (ask := self.transaction):
            return False, None
        try:
            found = unwrapped(ask())
        except Exception as error:      # as when no request is being served
            let_through(error)
            self.refusals.tell_once(f"the option transaction has raised {type(error).__name__},"
                                    " so every connection counts for that call")
            return False, None
        if found is not None and (not drivers.kind_of(found) or drivers.lends(found)):
            return False, None
        return True, found

    async def reports(self, load: Load, given: Given) -> list[Report]:
        """Those of all connections that a function or page may use.

        If one of them forbids a hit, it sets the outcome instead.
        """
        if drivers.has_unflushed(given.reach is Reach.ALL):
            load.outcome = "transaction"
            return []
        for alias in () if self.is_async else list(self.aliases):
            run_hooks(alias)
        ambient = [] if given.reach is Reach.NONE else self._ambient()
        load.named, others = given.sessions, self._others(given, ambient)
        named = [await self._report(each) for each in given.named]
        named += [await self._report(each, each.is_callers()) for each in ambient]
        if any(each.may_lapse and not each.is_callers() for each in ambient):
            named.append(None)      # no fresh one would contradict what has been noted of it
        beside = [await self._report(each, False) for each in given.noticed]
        for each in others:
            report = await self._report(each, False)
            # Another cache's connection has that cache's role, so only its writes count.
            if self.tracker in each.owners or report and OWN_VIEW in report.flags:
                beside.append(report)
        borrows = given.needs_fresh and not self._is_database_among(ambient)
        if borrows and others and not may_borrow(self.io.database):
            beside.insert(0, None)      # the outcome names the last reason
        if not allow_hit(load, named):
            return []
        if not allow_hit(load, beside):
            self.refusals.count(load.request.label, IN_DOUBT)
            return []
        counted, fresh = [*load.named, *ambient, *others], None
        if borrows:
            async with self.session(()) as fresh:
                named.append(fresh and await self._report(fresh))
        load.takes_hits = borrows or not counted or any(
            self.tracker in each.owners for each in usable(counted))
        if given.reach is not Reach.ALL:
            found = [each if isinstance(each, Session) else each.session
                     for each in (*given.named, *given.noticed)]
            load.counted = {*counted, *filter(None, [*found, fresh])}
            load.trusts_transaction = given.reach is Reach.CALLERS
        return list(filter(None, named + beside)) if allow_hit(load, named) else []

    def note_foreign(self, load: Load) -> None:
        """Lets a load that has narrowed its connections notice a read through another."""
        if load.counted is not None:
            turns = {each: each.turn for each in sessions_in_use() if each not in load.counted}
            # If one has just gone back to its pool, that turn is its next, which may be the load's.
            load.foreign = {each: turn for each, turn in turns.items() if each.user}

    def judge(self, load: Load) -> None:
        """Stops trusting the option transaction, if this load has shown it to be incomplete."""
        if load.reason == FOREIGN and load.trusts_transaction and self.transaction:
            self.transaction = None
            log.error(IGNORED, load.request.label)

    def _ambient(self) -> list[Session]:
        """The cache's single connection, and Django's of this thread."""
        own = [drivers.unwrap(self.io.own_connection), *(get() for get in [*self.aliases.values()])]
        found = [sessions.get(each) for each in own if drivers.kind_of(each) in drivers.DRIVERS]
        return [each for each in found
                if each and not each.is_closed() and (each.is_callers() or each.noted())]

    def _is_database_among(self, ambient: Sequence[Session]) -> bool:
        own = self.io.own_connection
        return own is not None and drivers.known_session(own) in ambient

    def _others(self, given: Given, ambient: Sequence[Session]) -> list[Session]:
        if given.reach is Reach.NONE:
            return []
        # mlcache.django asks in the thread that runs the queries, which has its own connections.
        is_django = drivers.kind_of(self.io.database) == "django"
        found = callers_sessions() if given.reach is Reach.CALLERS else sessions_in_use()
        return [each for each in found if not (
            each in ambient or each in given.named or each.connection is self.io.own_connection
            or is_django and each.is_with_django and not each.is_callers())]

    async def _report(self, found: Found, is_named: bool = True) -> Report | None:
        if isinstance(found, Tried):
            return found.report
        if not (is_named or found.is_callers()):
            report = found.noted()
        else:
            report = await found.report() if self._can_wait_for(found) else found.known()
        if report and not (found.may_hit() if is_named else found.seems_ready()):
            return report._replace(flags=OWN_VIEW)
        return report

    async def report_for_statement(self, session: Session) -> Report | None:
        report = await self._report(session)
        return report._replace(flags=OWN_VIEW) if report and session.is_overdue() else report

    def at_hand(self, load: Load) -> list[Session]:
        """The connections on which a load can go on without borrowing another."""
        return usable([*load.named, *held_sessions(), *self._ambient()])

    def may_borrow_for(self, load: Load) -> bool:
        """Its caller may hold a connection that another thread or task has used last."""
        held = sessions_in_use() if load.counted is None else callers_sessions()
        return not (held or load.named) or may_borrow(self.io.database)

    def _can_wait_for(self, session: Session) -> bool:
        return self.is_async or not session.is_async

    @contextlib.asynccontextmanager
    async def session(self, held: Sequence[Session]) -> AsyncIterator[Any]:
        """Prefers one that the caller has, since its pool may have no second.

        Gives None for a connection that cannot be tracked.
        """
        for session in held:
            if (self.tracker in session.owners and self._can_wait_for(session)
                    and session.can_ask()
                    and not (session.last and STANDBY in session.last.flags)):
                yield session
                return
        self.track_database()
        async with postgres.borrow(self.io) as connection:
            yield drivers.session_of(connection, self.tracker)


def usable(held: Sequence[Session]) -> list[Session]:
    """Those on which a statement of ours disturbs nobody."""
    return [each for each in held if each.is_callers() and not each.listens()]


def allow_hit(load: Load, reports: Sequence[Report | None]) -> bool:
    """If they do not, it sets the outcome."""
    for report in reports:
        if not report or OWN_VIEW in report.flags:
            load.outcome = "transaction" if report else "unavailable"
    return not load.outcome
