"""The workloads while links are cut and processes are killed.  Output is TAP."""
import math
import os
import random
import signal
import time

from traffic import Writer, five_sites, stop, verdicts
from mlctest import LONG
from world import heal, partition, same, settle, until

dice = random.Random(int(os.environ.get("SITES_SEED", 1)))


def go_on(writers, writes=25):
    """Waits for so many more writes.  The next fault meets some more at full speed."""
    goals = [(writer, writer.writes + writes) for writer in writers]
    for writer, goal in goals:
        writer.calm_from = math.inf if LONG else goal + 10
    for writer, goal in goals:
        until("writes", lambda: writer.writes >= goal)


def split(writers, victim):
    group = dice.sample([writer.site for writer in writers], len(writers))
    partition(group[:2], group[2:])


def hear_nothing(writers, victim):
    for other in victim.site.hears:
        victim.site.deafen(other)


def kill_flusher(writers, victim):
    """This takes all of PostgreSQL through crash recovery."""
    pid = victim.site.flusher()
    os.kill(pid, signal.SIGKILL)
    until("another flusher", lambda: victim.site.flusher() != pid)


def kill_redis(writers, victim):
    """It has no persistence, so what it has taken goes into the table first."""
    with victim.may_use_redis:
        until("the flush", lambda: victim.site.rows("SELECT mlcache.flush('counter')"))
        victim.site.stop_redis()
        victim.site.start_redis()
        until("the functions", lambda: victim.site.redis.execute_command("FUNCTION", "LIST"))


def stay_away(writers, victim, seconds=0):
    victim.site.server.stop()
    go_on([writer for writer in writers if writer is not victim])
    time.sleep(seconds)
    victim.site.server.start()
    victim.site.close()


def main(seconds=0, away=0):
    group = five_sites()
    if release := os.environ.get("SITES_OLD_RELEASE"):
        same([site.name for site in group if release == site(
            "SELECT extversion FROM pg_extension WHERE extname = 'mlcache'")], ["nyc"])
    for site in group:
        site.server.configure("mlcache.site_grace", "0")
    writers = [Writer(site) for site in group]
    end = time.monotonic() + seconds
    while True:
        for fault in split, kill_flusher, hear_nothing, kill_redis:
            fault(writers, dice.choice(writers))
            go_on(writers)
            if dice.random() < 0.6:
                heal()
        if time.monotonic() >= end:
            break
    split(writers, None)
    stay_away(writers, dice.choice(writers), away)
    go_on(writers, 60)
    stop(writers)
    heal()
    began = time.monotonic()
    settle(group)
    print(f"# {sum(writer.writes for writer in writers)} transactions;"
          f" equal {time.monotonic() - began:.2f} s after the last partition healed")
    results = list(verdicts(group, writers))
    print(f"1..{len(results)}")
    for number, (good, what) in enumerate(results, 1):
        print("ok" if good else "not ok", number, "-", what)
    return all(good for good, _ in results)
