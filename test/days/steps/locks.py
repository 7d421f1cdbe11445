"""Scenes of locks that the counting workers would seldom meet."""
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from psycopg2 import errors

from step import step
from waiting import PATIENCE, until
from world import World

LOCKS = "Taking locks"


@step(LOCKS, calm=True)
def two_spellings(world: World, _: str) -> None:
    """A caller that waits for a key's alias keeps the name as it has spelled it."""
    with (ThreadPoolExecutor() as pool, closing(world.session()) as holder,
          closing(world.session()) as latecomer):
        holder("BEGIN; SELECT mlcache.get_locked('counter:2')")
        waiter = world.session()
        pid, = waiter("SELECT pg_backend_pid()")
        waiting = pool.submit(
            waiter, "SELECT mlcache.get_locked('counter:02', wait => %s)", f"{PATIENCE} s")
        until("the second spelling waits", lambda: waiting.done() or world.admin(
            "SELECT 1 FROM pg_stat_activity WHERE pid = %s AND wait_event IS NOT NULL "
            "AND state = 'active' AND query_start < now() - interval '1 s'", pid))
        with suppress(errors.LockNotAvailable):
            latecomer("SELECT mlcache.lock('counter:02', wait => '2 s')")
            world.note("7 overtaken", "lock() has got a name for which get_locked() came first")
        holder("COMMIT")
        waiting.result()
        waiter.close()


@step(LOCKS, calm=True)
def hold_lock(world: World, _: str) -> None:
    """Holds a lock for longer than its ttl, so the commit fails unless it was renewed."""
    world.sql("BEGIN; SELECT mlcache.lock('report', ttl => '4 s')")
    time.sleep(4.5)
    world.sql("COMMIT")


@step("Redis loses a lock", calm=True)
def lose_lock(world: World, _: str) -> None:
    """The holder's commit must fail."""
    world.sql("BEGIN; SELECT mlcache.lock('invoice')")
    for master in world.redis.masters:
        for key in master("KEYS", "mlc:lock:*invoice*"):
            master("DEL", key)
    with suppress(errors.DatabaseError):
        world.sql("COMMIT")
        world.note("7 commit without its lock", "Redis had lost the lock")
