"""What Cache and AsyncCache have in common."""
import dataclasses
import functools
from typing import TYPE_CHECKING, Callable, Literal, Mapping, TypeVar

from ._gateway import Gateway
from ._io import Io, run
from ._load import Serializer
from ._memoize import Memoizer
from ._monitor import Monitor, Stats
from ._options import Options, Vary
from ._recorder import Recorder

if TYPE_CHECKING:
    from ._reader import Reader

T = TypeVar("T")
Taker = Literal["redis", "postgres"]


class BaseCache:
    def __init__(self, io: Io, options: Options, is_async: bool) -> None:
        if io.given is None:
            options = dataclasses.replace(options, enabled=False)
        self._gateway = Gateway(io, options, Monitor(options.on_read))
        self._recorder = Recorder(self._gateway, is_async)
        self._holds = options.hold
        self._is_closed = False

    @functools.cached_property
    def _reader(self) -> "Reader":
        """Only a program that names keys needs it.  Threads that race here get the same one."""
        from ._reader import Reader
        reader: Reader = vars(self).setdefault("_reader", Reader(self._gateway))
        if self._is_closed:
            run(reader.close())
        return reader

    async def _close_reader(self) -> None:
        self._is_closed = True
        if "_reader" in vars(self):
            await self._reader.close()

    async def _merge(self, key: str, changes: Mapping[str, object]) -> Taker:
        from ._merge import merge
        return await merge(self._reader, key, changes)

    def memoize(self, *, ttl: float | None = None, scope: object = None,
                stale: float | None = None, key: Callable[..., object] | None = None,
                serializer: Serializer | None = None, vary: Vary | None = None) -> Memoizer:
        """Returns a decorator that caches a function's results until what they read changes.

        The function must query through tracked connections.  vary is a function that gives what
        else its value depends on, besides the option of that name.  scope names the settings of
        PostgreSQL under which it reads, as a mapping or a function that gives one.
        While one caller loads, others get the previous value for up to stale seconds.  key is
        given the arguments, and returns what stands for them.
        """
        return Memoizer(self._recorder, ttl, scope, stale, key, serializer, vary)

    def track(self, database: T) -> T:
        """Makes a connection, pool or engine known to memoize(), and returns it."""
        return self._recorder.track(database)

    def uncached(self) -> dict[str, dict[str, int]]:
        """Returns how often each function or statement was not cached, by reason."""
        return self._recorder.refusals.counts()

    def stats(self) -> Stats:
        """Returns how many reads were hits and misses so far, and why."""
        return self._gateway.monitor.stats()
