"""Gathers what tasks ask for in one turn of an event loop, so that it is done at once."""
import asyncio
from typing import Any, Coroutine, Hashable

from ._io import Batch


class Gatherer:
    def __init__(self) -> None:
        self.open: dict[Hashable, list[tuple[Any, asyncio.Future[Any]]]] = {}
        self.behind: dict[Hashable, list[tuple[Any, asyncio.Future[Any]]]] = {}
        self.running: set[asyncio.Task[None]] = set()      # a loop keeps no task alive

    def start(self, step: Coroutine[Any, Any, None],
              loop: asyncio.AbstractEventLoop) -> asyncio.Task[None]:
        task = loop.create_task(step, name="mlcache")
        self.running.add(task)
        task.add_done_callback(self.running.discard)
        return task

    async def gather(self, work: Batch, group: Hashable, item: Any) -> Any:
        """The first to come lets the others of this turn run, and then starts the work."""
        loop = asyncio.get_running_loop()
        name, future = (loop, work, group), loop.create_future()
        if name in self.open:
            self.open[name].append((item, future))
            return await future
        waiting = self.open[name] = [(item, future)]
        try:
            await asyncio.sleep(0)
        except BaseException:
            future.cancel()
            raise
        finally:
            del self.open[name]
            # In a task of its own, so that a caller who is cancelled takes nobody along.
            if len(waiting) > 1 and not loop.is_closed():
                self.start(_answer(work, group, waiting), loop)
        return await future if len(waiting) > 1 else (await work(group, [item]))[0]

    async def in_order(self, work: Batch, group: Hashable, item: Any) -> Any:
        """The first to come starts the work.  Those who come meanwhile go together after it."""
        loop = asyncio.get_running_loop()
        name = loop, work, group
        if name in self.behind:
            self.behind[name].append((item, future := loop.create_future()))
            return await future
        self.behind[name] = []
        try:
            return (await work(group, [item]))[0]
        finally:
            self._start_next(loop, work, group)

    def _start_next(self, loop: asyncio.AbstractEventLoop, work: Batch, group: Hashable) -> None:
        name = loop, work, group
        waiting = self.behind[name]
        if loop.is_closed() or all(future.done() for _, future in waiting):
            del self.behind[name]
            return
        self.behind[name] = []
        task = self.start(_answer(work, group, waiting), loop)
        task.add_done_callback(lambda _: self._start_next(loop, work, group))


async def _answer(work: Batch, group: Hashable,
                  waiting: list[tuple[Any, asyncio.Future[Any]]]) -> None:
    waiting = [(item, future) for item, future in waiting if not future.done()]
    try:
        results = await work(group, [item for item, _ in waiting])
        for (_, future), result in zip(waiting, results):
            if not future.done():
                future.set_result(result)
    except Exception as error:
        for _, future in waiting:
            if not future.done():
                future.set_exception(error)
    finally:
        for _, future in waiting:
            future.cancel()
