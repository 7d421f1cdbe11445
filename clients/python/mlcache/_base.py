"""What Cache and AsyncCache have in common."""
import contextlib
import dataclasses
import importlib
import os
import weakref
from typing import TYPE_CHECKING, Callable, Literal, Mapping, TypeVar

from ._drivers import DRIVERS
from ._gateway import Gateway
from ._io import Io, run
from ._load import Serializer
from ._memoize import Memoizer
from ._monitor import Monitor, Stats
from ._options import Options, Vary
from ._recorder import Recorder
from ._vary import Own

if TYPE_CHECKING:
    from ._follower import Follower
    from ._reader import Reader

T = TypeVar("T")
Taker = Literal["redis", "postgres"]


def _import_the_rest() -> None:
    """A child would wait for ever for an import that another thread of its parent has begun."""
    drivers = [f"_drivers.{each}" for each in (*DRIVERS, "sqlalchemy")]
    for name in "_reader", "_iterators", "_merge", "_verify", *drivers:
        importlib.import_module("." + name, __package__)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_import_the_rest)


class BaseCache:
    def __init__(self, io: Io, options: Options, is_async: bool) -> None:
        if io.given is None:
            options = dataclasses.replace(options, enabled=False)
        self._gateway = Gateway(io, options, Monitor(options.on_read))
        self._recorder = Recorder(self._gateway, is_async)
        self._holds = options.hold
        self._is_closed = False
        self._readers: list["Reader"] = []
        self._followers: weakref.WeakSet["Follower"] = weakref.WeakSet()

    @property
    def _reader(self) -> "Reader":
        """Only a program that names keys needs it.  Threads that race here get the same one."""
        if not self._readers:
            from ._reader import Reader
            self._readers.append(Reader(self._gateway))
            if self._is_closed:
                run(self._readers[0].close())
        return self._readers[0]

    async def _close_reader(self) -> None:
        self._is_closed = True
        if self._readers:
            await self._reader.close()

    def _follow(self, after: str | None) -> "Follower":
        from ._follower import Follower
        follower = Follower(self._gateway, after, lambda: self._is_closed)
        self._followers.add(follower)
        return follower

    async def _close_followers(self) -> None:
        with contextlib.suppress(KeyError):     # Another thread may drop the last one.
            while self._followers:
                await self._followers.pop().close()

    async def _merge(self, key: str, changes: Mapping[str, object]) -> Taker:
        from ._merge import merge
        return await merge(self._reader, key, changes)

    def memoize(self, *, ttl: float | None = None, scope: object = None,
                stale: float | None = None, key: Callable[..., object] | None = None,
                serializer: Serializer | None = None, vary: Vary | None = None,
                shared: bool = False, steady: bool | None = None) -> Memoizer:
        """Returns a decorator that caches a function's results until what they read changes.

        The cache needs the options tenant and user, and the function must query through tracked
        connections.  With shared, the users of a tenant get the same values.  vary is a function
        that gives what else a value depends on, besides the option of that name.  scope names the
        settings of PostgreSQL under which it reads, as a mapping or a function that gives one.
        While one caller loads, others get the previous value for up to stale seconds.  key is
        given the arguments, and returns what stands for them.  steady overrides the option.
        """
        own = Own(vary, shared)
        return Memoizer(self._recorder, ttl, scope, stale, key, serializer, own, steady)

    def track(self, database: T) -> T:
        """Makes a connection, pool or engine known to memoize(), and returns it."""
        return self._recorder.connections.track(database)

    def uncached(self) -> dict[str, dict[str, int]]:
        """Returns how often each function or statement was not cached, by reason."""
        return self._recorder.refusals.counts()

    def stats(self) -> Stats:
        """Returns how many reads were hits and misses so far, and why."""
        return self._gateway.monitor.stats()
