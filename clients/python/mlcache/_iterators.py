"""The iterators that events() returns."""
from ._events import Event
from ._follower import Follower
from ._io import run


class Events:
    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        run(follower.begin())

    def __iter__(self) -> "Events":
        return self

    def __next__(self) -> Event:
        if (event := run(self._follower.next_event())) is None:
            raise StopIteration
        return event

    def close(self) -> None:
        """Ends the iteration, also from another thread, and closes its connection."""
        run(self._follower.close())


class AsyncEvents:
    def __init__(self, follower: Follower) -> None:
        self._follower = follower

    def __aiter__(self) -> "AsyncEvents":
        return self

    async def __anext__(self) -> Event:
        if (event := await self._follower.next_event()) is None:
            raise StopAsyncIteration
        return event

    async def aclose(self) -> None:
        """Ends the iteration, also from another task, and closes its connection."""
        await self._follower.close()
