"""What operators and failures do to PostgreSQL, the relay and the sidecar."""
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, Callable, Iterator

from postgres import BIN, Postgres, Session
from promises import HOSTED_RESTART
from schema import BEHIND, WAITING, rows
from sidecar import SidecarWorld
from step import step
from waiting import PATIENCE, until, within
from world import World

ROUTINE, RESTART, LAGGING = "Backups", "PostgreSQL restarts", "A standby lags"
RECONNECTS = "With a sidecar, a restart"
RELAY = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache relay'"
WAYS = ["fast", "kill"]


def standby_of(world: World) -> Postgres:
    assert world.standby
    return world.standby


@step(ROUTINE, sidecar=ROUTINE, hosted="")
def reload(world: World, _: str) -> None:
    world.admin("SELECT pg_reload_conf()")


@step(ROUTINE, sidecar=ROUTINE)
def create_database(world: World, _: str) -> None:
    world.primary.sql("DROP DATABASE IF EXISTS other")
    world.primary.sql("CREATE DATABASE other")


@step(ROUTINE, ["pg_dump", "pg_basebackup"], sidecar=ROUTINE)
def back_up(world: World, program: str) -> None:
    options = ["-Ft", "-Xfetch", "-cfast", "-D-"] if program == "pg_basebackup" else []
    subprocess.run([str(BIN / program), "-h", str(world.primary.dir), *options],
                   stdout=subprocess.DEVNULL, check=True)


@step("The relay")
def end_relay(world: World, _: str) -> None:
    world.admin(f"SELECT pg_terminate_backend(pid) FROM ({RELAY}) relay")


@step("The relay")
def relay_off(world: World, _: str) -> None:
    world.primary.configure("SET mlcache.relay_enabled = off")
    world.outages.append(lambda: world.primary.configure("RESET mlcache.relay_enabled"))


@step("pause()")
def pause_delivery(world: World, _: str) -> None:
    world.admin("SELECT mlcache.pause('redis')")
    world.outages.append(lambda: world.admin("SELECT mlcache.resume('redis')"))


@step("pause()", calm=True)
def read_behind_relay(world: World, _: str) -> None:
    """The writer sees its commit at once, and others do when the deadline of hits has passed."""
    key, reader = f"item:{BEHIND}", world.session()

    def shows(sql: Session, n: int) -> bool:
        return bool(json.loads(sql("SELECT mlcache.get(%s)", key)[0] or "{}").get("n") == n)

    def turn(function: str, state: str) -> None:
        world.admin(f"SELECT mlcache.{function}('redis')")
        until(f"the state {state}", lambda: world.admin(
            "SELECT bool_and(state = %s) FROM mlcache.stat_servers", state)[0])

    reader("SELECT mlcache.get(%s)", key)
    turn("pause", "paused")
    n, = world.sql(f"INSERT INTO item (id) VALUES ({BEHIND})"
                   " ON CONFLICT (id) DO UPDATE SET n = excluded.n RETURNING n")
    if not shows(world.sql, n):
        world.note("1 own commit", f"{key} lacks {n}")
    if not within(PATIENCE, lambda: shows(reader, n)):
        world.note("1 late relay", f"{key} lacks {n}")
    reader.close()
    turn("resume", "armed")


@step("The slot is lost")
def drop_slot(world: World, _: str) -> None:
    world.has_dropped_slot = True
    until("the slot is dropped", lambda: world.admin(
        f"""SELECT pg_terminate_backend(pid, 1000) FROM ({RELAY}) relay;
            SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
            WHERE plugin = 'mlcache'; SELECT 1"""))


@step(RESTART, WAYS, sidecar=RECONNECTS, hosted=HOSTED_RESTART, may_wait=False)
def restart_postgres(world: World, how: str) -> None:
    world.primary.stop(how)
    world.primary.start()


@step("", sidecar=RECONNECTS, hosted="", calm=True)
def restart_sidecar(world: World, _: str) -> None:
    """It attaches its rules only while it can reach Redis."""
    assert isinstance(world, SidecarWorld)
    world.stop_sidecar()
    world.start_sidecar()


@step(RESTART, needs="old", may_wait=False)
def upgrade(world: World, _: str) -> None:
    """Restarts with the library under test, the standby first."""
    for server in filter(None, [world.standby, world.primary]):
        server.stop()
        server.bindir = BIN
        server.start()


@step("ALTER EXTENSION", needs="old")
def update_extension(world: World, _: str) -> None:
    world.admin("ALTER EXTENSION mlcache UPDATE")


@step("A standby stops", WAYS, needs="standby", may_wait=False)
def restart_standby(world: World, how: str) -> None:
    standby_of(world).stop(how)
    standby_of(world).start()


@step("A standby stops", needs="standby")
def stop_standby(world: World, _: str) -> None:
    standby_of(world).stop()
    world.outages.append(standby_of(world).start)


@step("A standby is promoted", WAYS, needs="standby", may_wait=False)
def promote_standby(world: World, how: str) -> None:
    """The application's last commits may be lost, but not those of earlier steps."""
    standby = standby_of(world)
    standby.start()
    world.await_standby("flush_lsn")
    world.primary.stop(how)
    standby.sql("SELECT pg_promote()")
    world.primary, world.standby = standby, None
    world.clone()


@step(LAGGING, ["page", "member"], needs="standby")
def pause_replay(world: World, table: str) -> None:
    """Changes a row behind a paused standby, and fills its key from there as the round ends."""
    standby = standby_of(world)
    standby.start()
    is_paused = "SELECT 1 WHERE pg_is_in_recovery() AND pg_get_wal_replay_pause_state() = 'paused'"
    if not standby.sql(is_paused):
        world.await_standby()
        standby.sql("SELECT pg_wal_replay_pause()")
        until("the standby pauses", lambda: standby.sql(is_paused))
    world.sql(f"UPDATE {table} SET n = DEFAULT WHERE id = {BEHIND}")

    def fill_and_resume() -> None:
        if standby.sql(is_paused):
            old = rows(Session(lambda: standby.dir), table, [BEHIND])[BEHIND]
            world.redis("SET", f"{table}:{BEHIND}", json.dumps(old))
            standby.sql("SELECT pg_wal_replay_resume()")
    world.transactions.append(fill_and_resume)


@contextmanager
def waiting_commit(world: World, table: str) -> Iterator[None]:
    """Within it, a commit is in WAL but waits for a synchronous standby.  Others do not wait."""
    world.primary.configure("SET synchronous_standby_names = 'absent'")
    # The checkpointer tells commits of that setting, at the latest before its second checkpoint.
    world.admin("CHECKPOINT; CHECKPOINT")
    with ThreadPoolExecutor() as pool:
        commit = pool.submit(world.admin, "SET synchronous_commit = on;"
                             f"UPDATE {table} SET n = DEFAULT WHERE id = {WAITING}")
        try:
            until("the commit waits", lambda: commit.done() or world.admin(
                "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
            yield
        finally:
            world.primary.configure("RESET synchronous_standby_names")
        commit.result()


@step("A commit waits", ["item", "visit", "account"], calm=True)
def read_before_visible(world: World, table: str) -> None:
    """If the key were invalidated before its commit is visible, this would cache the old row."""
    key = f"{table}:{WAITING}"
    with waiting_commit(world, table):
        within(1, lambda: not world.redis("EXISTS", key))
        world.sql("SELECT mlcache.get(%s)", key)


@step(ROUTINE, sidecar=ROUTINE)
def night(world: World, _: str) -> None:
    """Ends a day.  The slot must pass all commits, and late purges and alerts show meanwhile."""
    if not os.environ.get("MLC_LONG"):
        world.admin("ALTER SYSTEM SET mlcache.redelivery_window = '2s'")
        world.admin("SELECT pg_reload_conf()")
    await_slot(world.admin)
    if "hosted" in world.kind:
        await_slot(world.primary.sql)


def await_slot(sql: Callable[..., list[Any]]) -> None:
    lsn, = sql("SELECT pg_current_wal_lsn()")
    until("the slot advances", lambda: sql(
        "SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s", lsn), 60 + PATIENCE)
