"""A thread of the application."""
import threading
import time
from contextlib import suppress
from typing import Callable

import psycopg2
import redis

from postgres import Session
from waiting import until
from world import World


def harm_of(error: psycopg2.Error) -> str:
    """An error without a SQLSTATE, or of a shutdown, means that the connection is lost."""
    return "5 down" if (error.pgcode or "57P0").startswith("57P0") else f"5 error {error.pgcode}"


class Worker(threading.Thread):
    """Does its tasks again and again.  The oracle takes `turn` to keep it still."""

    def __init__(self, world: World, pause: float) -> None:
        super().__init__(daemon=True)
        self.world, self.pause = world, pause
        self.tasks: list[Callable[[], None]] = []
        self.sessions: list[Session] = []
        self.turn, self.ticks, self.is_over = threading.Lock(), 0, False

    def run(self) -> None:
        while not self.is_over:
            with self.turn:
                for task in self.tasks:
                    self.attempt(task)
                self.ticks += 1
            time.sleep(self.pause)

    def attempt(self, task: Callable[[], None]) -> None:
        try:
            task()
        except redis.RedisError:
            pass        # mlcache has no part in the application's own calls to Redis
        except psycopg2.Error as error:
            self.world.note(harm_of(error), error)
        except Exception as error:
            self.world.note("0 mistake of the test", repr(error))

    def await_ticks(self, count: int) -> None:
        goal = self.ticks + count
        until("the application goes on", lambda: self.ticks >= goal)

    def settle(self) -> None:
        """Comes before each verdict.  A pool tests its idle connections likewise."""
        for sql in self.sessions:
            with suppress(psycopg2.Error):
                sql("SELECT")
