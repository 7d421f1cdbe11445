"""Caches what the application computes under a recording: functions, pages and statements."""
import asyncio
import contextlib
import hashlib
import json
import re
from typing import (Any, AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence, TypeVar,
                    cast)

from . import _clock as time
from . import _drivers as drivers
from . import _postgres as postgres
from ._admission import Admission
from ._database import IDLE, can_spare
from ._drivers.django import run_hooks
from ._entries import FORMAT, Entries, encode
from ._gateway import Gateway
from ._interrupts import let_through
from ._io import Io, run
from ._leases import Waiting
from ._load import Load, Request, open_loads
from ._recording import record
from ._refusals import NO_QUERY, RAISED, UNREGISTERED, UNSTORABLE, UNTRACKED, Refusals
from ._session import (BASE, OWN_VIEW, STANDBY, Report, Session, Tracker, callers_sessions, floors,
                       held_sessions, sessions)
from ._sources import Given
from ._sql import QUERY, literal, without_comments
from ._stable import stable

T = TypeVar("T")

OWN = "the cache's database"    # an origin of sessions
MOST_SPELLED = 2 ** 22      # characters of the names whose keys are remembered
LOOK_AGAIN = 10     # seconds after which a missing extension is looked for again
CLOCK = re.compile(r"'\s*(?:now|today|tomorrow|yesterday)[\s\d:]*'", re.IGNORECASE)
OTHER_SCOPE = "It calls a memoized function whose scope it does not have."
OTHER_VARY = "It calls a memoized function whose vary gives something that its own does not."
MADE_ANEW = ("holds ever new objects that cannot be compared, so only calls that repeat with the"
             " same object are cached.  Give their class a method __cache_key__()")
SEVERAL_IDENTITIES = "The caller's own or inherited connections differ in their roles or settings."
NOT_ITS_OWN = "It may use a connection of another thread or task. Pass its own as an argument."


class SessionIo:
    """As much of an Io as the look-up of the server needs."""

    database = None

    def __init__(self, session: Session) -> None:
        self.session = session

    @contextlib.asynccontextmanager
    async def connection(self) -> AsyncIterator[None]:
        yield None

    async def row(self, _: None, query: str, params: Sequence[object] = ()) -> Sequence[Any]:
        query = query % tuple(map(literal, params))
        found = await record(
            self.session, (), f"SELECT to_json(r)::text FROM ({query}) r", self.session.text)
        return list(json.loads(found or "{}").values())


async def _here(function: Callable[..., T], *args: Any) -> T:
    return function(*args)


class Recorder:
    def __init__(self, gateway: Gateway, is_async: bool) -> None:
        self.gateway = gateway
        self.io = gateway.io
        self.is_async = is_async
        self.refusals = Refusals()
        self.tracker = Tracker(gateway, self.refusals)
        self.entries = Entries(gateway)
        self.admission = Admission()
        # By a statement's name: the session's state, the key and the server of its last hit.
        self.last_hits: dict[str, tuple[dict[str, str], str, postgres.Server]] = {}
        self.spelled = 0
        self.ambient: dict[object, Callable[[], Any]] = {}  # give a connection of the caller
        self.aliases: set[str] = set()      # of Django's connections
        self.firsts: set[str] = set()       # the names of the functions' definitions
        self.twins: set[str] = set()        # those of these names that a second function has had
        self.missing_until = 0.0
        self.tracks_database = False
        self.surroundings: Callable[[], str] = str  # a framework's part of functions' keys
        # A framework may run a coroutine's queries in a thread, whose locals may have the tenant.
        self.where_queries_run: Callable[..., Awaitable[Any]] = _here
        self.loop_refusals: tuple[type[Exception], ...] = ()    # what it raises for one in the loop

    def track(self, target: T) -> T:
        drivers.track(target, self.tracker, self.ambient, self.aliases)
        return target

    def track_database(self) -> None:
        if not self.tracks_database:
            self.track(self.io.database)
            self.tracks_database = True
            if drivers.kind_of(own := drivers.unwrap(self.io.own_connection)) in drivers.DRIVERS:
                self.ambient[OWN] = lambda: own

    async def statement(self, connection: Any, sql: str, params: object,
                        produce: Callable[[], Awaitable[T]], *, ttl: float | None = None,
                        variant: str = "") -> T:
        """Returns what produce() makes of a statement that it runs, from Redis if it can."""
        sql = without_comments(sql)
        if not QUERY.match(sql) or not self.gateway.options.enabled:
            return await produce()
        session = drivers.session_of(connection, self.tracker)
        if not session or not drivers.is_plain(connection, self.tracker):
            self.gateway.monitor.count_recorded("", "unavailable")
            return await produce()
        try:
            spelled = stable(params)
            name = f"{variant}\0{session.decoding()}\0{ttl}\0{sql}\0{spelled}"
        except TypeError as error:
            self.refusals.count(sql, f"Of its parameters, {error}.")
            name = ""
        if (rows := await self._hit_again(session, name)) is not None:
            self.admission.note_hit(sql)
            return cast(T, rows)
        if name and ttl is None and CLOCK.search(spelled):
            self.refusals.count(sql, "A parameter may read the clock, and it has no ttl.")
            name = ""
        if not name or self.refusals.is_paused(sql):
            self.gateway.monitor.count_recorded("", "uncacheable")
            return await produce()
        load = await self.ask(Request(name, sql, ttl, statement=True), Given([session], True))
        if load.hit:
            self.admission.note_hit(sql)
            self._remember(session, name, load)
            return cast(T, load.value)
        value = await self.through(load, produce)
        if load.needs and session.last:     # it has repeated, although its next key will be new
            self._name(load, session.last)
            self.admission.admits(sql, load.key)
        return value

    def _remember(self, session: Session, name: str, load: Load) -> None:
        kept = load.outcome == "near" and load.ticket.copy
        if kept and kept.rows is not None and (report := session.last) and (
                self._claims(load.request, report)[0] == load.claims):
            self.spelled += 0 if name in self.last_hits else len(name)
            self.last_hits[name] = report.state, load.key, load.server
            if self.spelled > MOST_SPELLED:
                self.last_hits, self.spelled = {}, 0

    async def _hit_again(self, session: Session, name: str) -> list[Any] | None:
        """The same name in the same state has the same key.  Making that is much of a hit."""
        if not (last := self.last_hits.get(name)) or open_loads():
            return None
        state, key, server = last
        report = await session.report()
        if not (report and report.state == state and server is self.gateway.server
                and session.may_hit() and not session.is_overdue()):
            return None
        line = await self.entries.copies.line(server, key, floors.get(state["database"], ""))
        if not (line and line.copy) or line.copy.rows is None:
            return None
        self.gateway.monitor.count_recorded(key, "near")
        return list(line.copy.rows)

    async def through(self, load: Load, produce: Callable[[], Awaitable[T]]) -> T:
        if load.hit:
            return cast(T, load.value)
        try:
            with load:
                value = await produce()
        except BaseException as error:
            await self.finish(load, error=error)
            raise
        await self.finish(load, value)
        return value

    async def ask_in_threads(self, request: Request, given: Given = Given()) -> Load:
        """ask() of a blocking cache, for an event loop.

        It waits in the loop, because the loader needs one of the same threads to finish.
        """
        found: list[Load] = []
        is_cancelled = False

        async def ask() -> None:
            found[:] = [await self.ask(request, given, wait=False)]
            if is_cancelled and found[0].token:
                await self.entries.give_back(found[0])

        for session in *given.sessions, *held_sessions():
            if session.is_async:
                await session.prepare()
        waiting = Waiting(self.entries.patience)
        while True:
            try:
                await self.in_thread(ask)
            except asyncio.CancelledError:      # the thread goes on, or has just ended
                is_cancelled = True
                for load in found:
                    self.abandon(load)
                raise
            if (load := found[0]).outcome != "busy":
                return load
            if (waiting.pause and self._is_wait_in_vain(request)
                    or not waiting.goes_on(load.busy_for)):
                self.gateway.monitor.count_recorded(load.key, "busy")
                return load
            await asyncio.sleep(waiting.pause)

    def abandon(self, load: Load) -> None:
        """Gives back a blocking cache's lease for a cancelled task, which can await nothing."""
        if load.token:
            asyncio.get_running_loop().run_in_executor(
                None, lambda: run(self.entries.give_back(load)))

    async def in_thread(self, step: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        return await drivers.in_thread(self.io.database, lambda: run(step()))

    async def ask(self, request: Request, given: Given = Given(), wait: bool = True) -> Load:
        """Looks for the value.  Unless it is a hit, finish() must follow.

        given are the connections that the load is known to use.  Without wait, the outcome
        "busy" comes at once and is not counted.
        """
        load, outers = Load(request), open_loads()
        if request.ambient:
            for outer in outers:
                if outer.request.scope != request.scope:
                    outer.spoil(OTHER_SCOPE)
        for outer in outers:
            if not request.inner_vary.issubset(outer.request.vary):
                outer.spoil(OTHER_VARY)
        if not self.gateway.options.enabled:
            load.outcome = "off"
        elif request.scope is None and self.refusals.strays(request.label):
            load.outcome = "uncacheable"
        elif report := await self._identify(load, given):
            self._name(load, report)
            is_doubted = not request.statement and self._is_drawn()
            if outers and not all(_includes(outer, load) for outer in outers):
                load.outcome = "nested"
            elif is_doubted or not await self.entries.find_near(load):
                # The loader may be queued behind a migration that waits for this transaction.
                free = not request.statement or given.sessions[0].status() == IDLE
                await self._find(load, STANDBY in report.flags, bool(outers), wait and free)
                if is_doubted and load.outcome == "redis":
                    load.hit, load.outcome, load.verifies, load.token = False, "", True, "verify"
        if request.hook and (load.hit or load.token):
            request.hook.found()
        if load.token and not request.statement:
            drivers.watch_imported()
        if not load.hit and request.ttl:
            load.expires = time.time() + request.ttl
        for outer in outers:
            outer.expires = min(outer.expires, load.expires)
            if load.hit:
                outer.used.add(load.key)
        if load.outcome and (wait or load.outcome != "busy"):
            self.gateway.monitor.count_recorded(load.key, load.outcome)
        return load

    async def finish(self, load: Load, value: object = None, *,
                     error: BaseException | None = None) -> bool:
        """Stores the value if it may be, or else gives the lease back."""
        if not load.token:
            return False
        if load.verifies:
            from ._verify import Verifier
            await Verifier(self.gateway, self.entries, self.refusals, self._at_hand(load),
                           self._session).verify(load, value, error)
            return False
        request, stored, failed = load.request, False, error is not None
        try:
            payload = "" if failed else await self._payload(load, value)
            stored = bool(payload) and await self.entries.fill(load, payload, value)
        finally:
            if load.stop_renewing:
                load.stop_renewing()
            if not stored:
                await self.entries.give_back(load)
        if failed:
            load.reason, load.passing = RAISED, True
        if load.reason:
            lasting = self.refusals.note(load)
            load.outcome = "uncacheable" if lasting else "not_stored"
        else:
            self.refusals.succeeded(request.label)
            load.outcome = "miss" if stored else "not_stored"
        self.gateway.monitor.count_recorded(load.key, load.outcome)
        return stored

    async def vouch(self, load: Load) -> list[str]:
        """Returns the surrogate keys of a page that is not to be stored.  finish() must follow."""
        if not load.verifies:
            await self._payload(load, None)
        return load.surrogate_keys

    def _is_drawn(self) -> bool:
        if not self.gateway.options.verify:
            return False
        from ._verify import is_drawn
        return is_drawn(self.gateway.options)

    async def _find(self, load: Load, standby: bool, nested: bool, wait: bool) -> None:
        may_fill = not standby and self._admits(load)
        await self.entries.find(load, may_fill, not nested,
                                lambda: wait and not self._is_wait_in_vain(load.request))
        if standby and load.outcome == "not_stored":
            load.outcome = "standby"

    def _is_wait_in_vain(self, request: Request) -> bool:
        return self.refusals.is_failing(request.label) or request.is_paused()

    def _admits(self, load: Load) -> bool:
        request = load.request
        if request.private and not self.admission.is_among_first(request.label, request.private):
            self.refusals.tell_once(f"{request.label} {MADE_ANEW}")
        elif not request.statement:
            return True
        return self.admission.admits(request.label, load.key)

    async def _payload(self, load: Load, value: object) -> str:
        if not all(connection in sessions for connection in list(load.untracked)):
            load.spoil(UNTRACKED)
        if load.used and not (self._at_hand(load) or all(s.is_callers() for s in load.named)):
            load.spoil(f"{UNREGISTERED}another task is using its connection.", passing=True)
        if load.used and not load.reason:
            try:
                async with self._session(self._at_hand(load)) as session:
                    await session.prepare()
                    await record(session, (load,), "SELECT", session.send)
            except Exception as error:      # the caller needs no connection to get its value
                let_through(error)
                load.spoil(f"{UNREGISTERED}{type(error).__name__}.", passing=True)
            if load.used:
                load.spoil(f"{UNREGISTERED}the connection has another role.")
        if not load.hi:
            load.spoil(NO_QUERY)
        try:
            if load.written and not load.reason:
                self.refusals.note_writes(load, any(
                    self.entries.look_elsewhere(name) != load.borrowed[name]
                    for name in list(load.written)))
            payload = "" if load.reason else encode(load, value)
        except Exception as error:      # a serializer may raise anything
            let_through(error)
            load.spoil(f"{UNSTORABLE}{error}.")
            return ""
        if payload and load.request.hook:
            load.request.hook.before_storing(load)
        return "" if load.reason else payload

    def _held(self) -> list[Session]:
        held = held_sessions()
        for get in list(self.ambient.values()):
            session = None if (connection := get()) is None else sessions.get(connection)
            if session and session not in held and not session.is_closed():
                held.append(session)
        return [each for each in held if each.is_callers() or each.known()]

    def _at_hand(self, load: Load) -> list[Session]:
        """The connections on which a load that has run can go on without borrowing another."""
        return _usable([*load.named, *self._held()])

    def _others(self, given: Given, held: Sequence[Session]) -> list[Session]:
        """Those of other threads and tasks, which can prevent a hit but never decide a key."""
        is_django = drivers.kind_of(self.io.database) == "django"   # it asks where its queries run
        inherited = [each for each in callers_sessions()
                     if not (given.alone and given.found) or each.known() and not each.may_hit()]
        return [each for each in (*inherited, *given.others) if not (
            each in held or each.listens() or each.connection is self.io.own_connection
            or is_django and each.is_with_django)]

    def _can_wait_for(self, session: Session) -> bool:
        return self.is_async or not session.is_async

    @contextlib.asynccontextmanager
    async def _session(self, held: Sequence[Session]) -> AsyncIterator[Any]:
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

    async def _identify(self, load: Load, given: Given) -> Report | None:
        """Whose value is it?  If the cache must be passed by, sets the outcome instead."""
        if self.missing_until and time.monotonic() < self.missing_until:
            load.outcome = "unavailable"
            return None
        if load.request.statement:
            return await self._of_one(load, given.sessions[0])
        if drivers.has_unflushed():
            load.outcome = "transaction"
            return None
        for alias in () if self.is_async else list(self.aliases):
            run_hooks(alias)
        load.named = named = given.sessions
        others = self._others(given, held := named + self._held())
        reports = {each: await self._report(load, each, each in named) for each in held + others}
        telling = [reports[each] if isinstance(each, Session) else each for each in given.found]
        own = [each for each in held if self.tracker in each.owners]
        beside = [reports[each] for each in others
                  if self.tracker in each.owners or self.aliases and each.is_with_django]
        if not (working := [each for each in own if not each.listens()]):
            beside += [reports[each] for each in own]   # it may use one that listens, or not
        if not given.alone or not telling:
            telling += [reports[each] for each in working]
        load.takes_hits = bool(_usable(own)) or all(each.listens() for each in own + others)
        if beside and not telling and not can_spare(self.io.database):
            telling = [None]
        if not _may_hit(load, [*reports.values(), *telling]):
            if others:
                self.refusals.count(load.request.label, NOT_ITS_OWN)
            return None
        if telling:
            return await self._agreed(load, telling + beside, named + _usable(own))
        async with self._session(()) as session:
            return await self._of_one(load, session, *beside)

    async def _of_one(self, load: Load, session: Session | None, *beside: Any) -> Report | None:
        report = await self._report(load, session, True) if session else None
        if not _may_hit(load, [report]) or not session:
            return None
        return await self._agreed(load, [report, *beside], [session])

    async def _report(self, load: Load, session: Session, is_named: bool) -> Report | None:
        may_ask = self._can_wait_for(session) and (is_named or session.is_callers())
        report = await session.report() if may_ask else session.known()
        if not report or not is_named and session.listens():
            return report
        if not session.may_hit() or load.request.statement and session.is_overdue():
            return report._replace(flags=OWN_VIEW)
        return report

    async def _agreed(self, load: Load, found: Sequence[Report | None],
                      usable: Sequence[Session]) -> Report | None:
        server, reports = self.gateway.server, list(filter(None, found))
        load.server = server if server and server.namespace else await self._look_up(usable)
        if not load.server:
            load.outcome = "unavailable"
        elif load.request.statement:
            return reports[0]
        elif len({self._claims(load.request, report) for report in reports}) == 1:
            # A function may read from the primary although its caller has used a standby.
            return reports[0]._replace(flags="")
        else:
            self.refusals.count(load.request.label, SEVERAL_IDENTITIES)
            load.outcome = "uncacheable"
        return None

    async def _look_up(self, held: Sequence[Session]) -> postgres.Server | None:
        gateway = self.gateway
        async with self._session(held) as session:
            try:
                server = await postgres.look_up(
                    cast(Io, SessionIo(session or held[0])), gateway.options.server, -1)
                if not server.namespace:
                    raise LookupError("this database has no extension mlcache, or no server")
            except LookupError as error:
                self.refusals.tell_once(f"nothing is cached: {error}")
                self.missing_until = time.monotonic() + LOOK_AGAIN
                return None
        gateway.server = server
        gateway.next_lookup = time.monotonic() + gateway.options.retry_after
        return server

    def _claims(self, request: Request, report: Report) -> tuple[frozenset[str], str]:
        """Returns them, and their part of the key."""
        needs = self.refusals.needs(request.label)
        declared = {} if request.scope is None else settings_in(request.scope)
        if not declared and (known := report.claims.get(needs)):
            return known
        names = {*(report.state if "*" in needs else BASE), *needs} - declared.keys()
        claims = frozenset([*(f"{name}:{report.state.get(name, '')}" for name in names),
                            *(f"{name}={value}" for name, value in declared.items())])
        known = claims, "\0".join(sorted(claims))
        return known if declared else report.claims.setdefault(needs, known)

    def _name(self, load: Load, report: Report) -> None:
        request = load.request
        name, kind = f"{FORMAT}\0{self.gateway.options.release!r}\0{request.name}", "statement"
        if not request.statement:
            name += f"\0{request.spelled_scope}{self.surroundings()}"
            kind = "response" if request.page else "function"
        name = hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()
        load.claims, spelled = self._claims(request, report)
        load.keyed = f"{kind}\0{name}\0{spelled}\0".encode(errors="replace")
        load.key = f"#r:{load.server.namespace}:{hashlib.sha256(load.keyed).hexdigest()[:32]}"
        load.floor = floors.get(report.state["database"], "")


def _usable(held: Sequence[Session]) -> list[Session]:
    """Those on which a statement of ours disturbs nobody."""
    return [each for each in held if each.is_callers() and not each.listens()]


def _may_hit(load: Load, reports: Sequence[Report | None]) -> bool:
    for report in reports:
        if not report or OWN_VIEW in report.flags:
            load.outcome = "transaction" if report else "unavailable"
    return not load.outcome


def settings_in(scope: object) -> dict[str, str]:
    """The part of a scope that PostgreSQL checks."""
    if not isinstance(scope, Mapping):
        return {}
    return {name.lower(): "" if value is None else str(value).replace("\0", " ")
            for name, value in scope.items()
            if isinstance(name, str) and ("." in name or name.lower() in BASE[1:])}


def _includes(outer: Load, inner: Load) -> bool:
    """May the outer load use a hit of the inner?  If not, it records the inner's statements."""
    return (outer.takes_hits and outer.server.namespace == inner.server.namespace
            and inner.claims <= outer.claims)
