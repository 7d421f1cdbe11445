"""Plays one day.  Its arguments are the day and its seed, and it prints the outcome as JSON."""
import json
import os
import sys
import threading
import time
import traceback
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass

import psycopg2

from allowances import is_allowed
from application import Application
from day import Day, parse, split
from hosted import HostedWorld
from lockers import WAYS, Locker
from machine import Machine
from oracle import Harms, HostedOracle, Oracle
from sidecar import SidecarWorld
from steps import STEPS
from waiting import DOWN, PATIENCE, Stuck, until
from watcher import Watcher
from worker import harm_of
from world import World

# Has a session waited for seconds behind one that has itself waited for that long?
STANDS_IN_A_QUEUE = """
    WITH waiting AS (SELECT pid FROM pg_locks WHERE waitstart < now() - interval '5 s')
    SELECT 1 FROM waiting w, waiting ahead WHERE ahead.pid = ANY (pg_blocking_pids(w.pid))"""


@dataclass
class Harm:
    round: int
    name: str
    detail: str


@dataclass
class Outcome:
    harms: list[Harm]       # only those that the manual does not allow
    seconds: float
    cpu_seconds: float
    log: str


class Player:
    def __init__(self, machine: Machine, day: Day) -> None:
        worlds = {"sidecar": SidecarWorld, "hosted": HostedWorld}
        make_world = next((worlds[word] for word in day.kind if word in worlds), World)
        self.world: World = make_world(machine, day.kind)
        self.app = Application(self.world, day.seed)
        self.lockers = [Locker(self.world, way) for way in WAYS if "locks" in day.kind]
        self.workers = [self.app, *self.lockers]
        if isinstance(self.world, HostedWorld):
            self.workers.append(Watcher(self.world))
        make_oracle = HostedOracle if "hosted" in day.kind else Oracle
        self.oracle = make_oracle(self.world, self.app, PATIENCE)

    def morning(self) -> None:
        """Fills the cache.  Until then, all its keys count as purged."""
        list(self.oracle.judge())
        for worker in self.workers:
            worker.start()

    def evening(self) -> None:
        for worker in self.workers:
            worker.is_over = True

    def play_round(self, steps: list[str]) -> Harms:
        world = self.world
        for step in steps:
            yield from self.play_step(step)
            yield from self.oracle.lost_logins()
            with suppress(psycopg2.Error):      # a failover may be under way
                yield from self.oracle.brief_findings()
            self.app.await_ticks(self.app.random.choice([0, 1, 3, 10]))
        if world.transactions:
            time.sleep(1)       # so that they outlast the repeated deletions
        self.end_transactions()
        world.transactions.clear()
        if world.outages:
            self.app.await_ticks(20)
            yield from self.oracle.judge_outage()
        while world.outages:
            world.outages.pop()()
        with ExitStack() as stack:
            for worker in self.workers:
                stack.enter_context(worker.turn)
            for worker in self.workers:
                if worker is not self.app:      # the oracle settles that one, once all is quiet
                    worker.settle()
            yield from self.oracle.judge()

    def play_step(self, text: str) -> Harms:
        """A step that takes long may be waiting for open transactions, so they end beside it."""
        name, argument = split(text)
        promise = STEPS[name].promise(self.world.kind)
        timer = threading.Timer(2, self.make_way, [promise.writers_wait == "Yes"])
        if self.world.transactions and STEPS[name].may_wait:
            timer.start()
        try:
            STEPS[name].action(self.world, argument)
        except psycopg2.Error as error:
            yield harm_of(error), f"{text}: {error}"
        finally:
            timer.cancel()
            if timer.is_alive():
                timer.join()
            self.world.sql.close()      # its server may have gone

    def make_way(self, may_hold_writers: bool) -> None:
        """Ends the open transactions, once the application has shown that it can go on."""
        goal = self.app.ticks + 20
        if not may_hold_writers:
            with suppress(Stuck):
                until("the application goes on", lambda: self.app.ticks >= goal
                      or self.world.primary.sql(STANDS_IN_A_QUEUE))
            if self.app.ticks < goal:
                self.world.note("5 wait", "the application stood still beside an open transaction")
        self.end_transactions()

    def end_transactions(self) -> None:
        """One stays in the list if its server is down, or has ended it."""
        for end in self.world.transactions[::-1]:
            with suppress(*DOWN):
                end()
                self.world.transactions.remove(end)


def play(day: Day) -> Outcome:
    began, machine = os.times(), Machine()
    harms: dict[tuple[int, str], str] = {}
    index = 0
    try:
        player = Player(machine, day)
        with ExitStack() as stack:
            stack.callback(player.evening)
            player.morning()
            for index, each in enumerate(day.rounds):
                if each.expected:
                    # A planted harm stays, and from here on other harms do not count.
                    player.oracle.patience = 2
                for name, detail in player.play_round(each.steps):
                    if not is_allowed(name, day, index):
                        harms.setdefault((index, name), detail)
                if harms and not any(later.expected for later in day.rounds[index:]):
                    break
    except Stuck as stuck:
        harms[index, f"6 never: {stuck.args[0]}"] = stuck.args[1]
    except Exception:
        harms[index, "0 mistake of the test"] = traceback.format_exc(limit=-3)[-600:]
    finally:
        machine.close(keep_log=bool(harms))
    ended = os.times()
    found = [Harm(*where, " ".join(detail.split())[:600]) for where, detail in harms.items()]
    return Outcome(found, ended.elapsed - began.elapsed, sum(ended[:4]) - sum(began[:4]),
                   machine.dir.with_suffix(".log").name)


if __name__ == "__main__":
    print(json.dumps(asdict(play(parse(sys.argv[1], int(sys.argv[2]))))))
