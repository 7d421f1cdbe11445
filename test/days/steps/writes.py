"""Writes, and transactions and readers that stay open for the round."""
import io
import json
from typing import Callable

from schema import LATE, OPEN, PREPARED, STEP, TABLES, rows
from step import statements, step
from steps.on_postgres import end_relay
from waiting import PATIENCE, within
from world import World

WRITES = "Writes"


def among(first: int, last: int) -> str:
    """A condition for some of the rows that steps may write."""
    return f"id BETWEEN {STEP[first]} AND {STEP[last]}"


statements("upsert", WRITES, TABLES,
           f"INSERT INTO {{t}} SELECT i, i FROM generate_series({STEP[0]}, {STEP[-1]}, 3) i "
           "ON CONFLICT (id) DO UPDATE SET n = excluded.n", sidecar=WRITES)
statements("change_key", WRITES, TABLES,
           f"DELETE FROM {{t}} WHERE {among(10, 14)};"
           f"UPDATE {{t}} SET id = id + 10 WHERE {among(0, 4)}", sidecar=WRITES)
statements("savepoints", WRITES, TABLES,
           f"BEGIN; UPDATE {{t}} SET n = DEFAULT WHERE {among(5, 9)}; SAVEPOINT a;"
           f"DELETE FROM {{t}} WHERE {among(7, 16)}; ROLLBACK TO a;"
           f"UPDATE {{t}} SET n = DEFAULT WHERE {among(15, 19)}; COMMIT", sidecar=WRITES)
# The second update leaves the TOAST values unchanged, so WAL lacks them.
statements("long_texts", WRITES, TABLES,
           "UPDATE {t} SET note = (SELECT string_agg(md5(random()::text), '') "
           f"FROM generate_series(1, 1000)) WHERE {among(0, 9)}",
           f"UPDATE {{t}} SET n = DEFAULT WHERE {among(5, 14)}", needs="large")
statements("import", "A very large transaction", ["item", "price", "account", "page"],
           "INSERT INTO {t} (id) SELECT generate_series(10001, 40000);"
           f"UPDATE {{t}} SET n = DEFAULT WHERE {among(0, -1)};"
           "DELETE FROM {t} WHERE id > 10000", needs="large")


@step(WRITES, TABLES, sidecar=WRITES)
def copy(world: World, table: str) -> None:
    world.sql(f"BEGIN; DELETE FROM {table} WHERE {among(0, -1)}")
    lines = io.StringIO("".join(f"{id}\n" for id in STEP))
    world.sql.cursor().copy_from(lines, table, columns=["id"])
    world.sql("COMMIT")


@step(WRITES, TABLES, sidecar=WRITES)
def leave_open(world: World, table: str) -> None:
    cursor = world.session().cursor()
    cursor.execute(f"BEGIN; UPDATE {table} SET n = DEFAULT WHERE id = {OPEN}")
    world.transactions.append(lambda: cursor.execute("COMMIT"))


@step(WRITES, TABLES, sidecar=WRITES)
def prepare(world: World, table: str) -> None:
    world.sql(f"BEGIN; UPDATE {table} SET n = DEFAULT WHERE id = {PREPARED};"
              f"PREPARE TRANSACTION '{table}'")
    world.transactions.append(lambda: world.primary.sql("COMMIT PREPARED %s", table))


@step(WRITES, ["page", "member"])
def slow_reader(world: World, table: str) -> None:
    """Stores an old row at the end of the round, while its transaction is still open."""
    reader = world.session()
    cursor = reader.cursor()
    cursor.execute("BEGIN")
    old = json.dumps(rows(reader, table, [LATE])[LATE])
    world.sql(f"UPDATE {table} SET n = DEFAULT WHERE id = {LATE}")

    def store() -> None:
        cursor.execute("SELECT")        # fails if a restart has ended the transaction
        world.redis("SET", f"{table}:{LATE}", old)
        cursor.execute("COMMIT")
    world.transactions.append(store)


def store_after_the_delays(world: World, table: str) -> str:
    """Changes a row, and stores the old one when the slot has stopped waiting.  Returns its key."""
    world.await_quiet()
    old = json.dumps(rows(world.sql, table, [LATE])[LATE])
    world.sql(f"UPDATE {table} SET n = DEFAULT WHERE id = {LATE}")
    world.await_quiet()
    world.redis("SET", f"{table}:{LATE}", old)
    return f"{table}:{LATE}"


@step(WRITES, ["page", "member"], calm=True)
def slow_request(world: World, table: str) -> None:
    """Stores an old row from outside any transaction, just before the late deletion."""
    world.await_quiet()     # or a new relay would owe the purges of earlier rounds a late one
    world.primary.configure("SET mlcache.delete_late_after = '10min'")
    key = store_after_the_delays(world, table)
    world.primary.configure("SET mlcache.delete_late_after = '1ms'")
    within(PATIENCE, lambda: not world.redis("EXISTS", key))
    world.primary.configure("RESET mlcache.delete_late_after")


def outlast_the_limit(world: World, table: str, meanwhile: Callable[[], object]) -> None:
    """Stores an old row in a transaction that has outlasted mlcache.delete_max_lag."""
    if world.standby:
        return      # It would be ignored under so low a limit.
    cursor = world.session().cursor()
    cursor.execute("BEGIN")
    world.primary.configure("SET mlcache.delete_max_lag = '500ms'")
    key = store_after_the_delays(world, table)
    world.primary.configure("RESET mlcache.delete_max_lag")
    meanwhile()
    cursor.execute("COMMIT")
    within(PATIENCE, lambda: not world.redis("EXISTS", key)
           and not any(world.primary.dir.glob("data/pg_stat/*mlcache_awaited*")))


@step(WRITES, ["page", "member"], calm=True)
def long_transaction(world: World, table: str) -> None:
    outlast_the_limit(world, table, lambda: None)


@step("Keys wait", ["page", "member"], calm=True)
def restart_in_long_transaction(world: World, table: str) -> None:
    outlast_the_limit(world, table, lambda: end_relay(world, ""))


@step(WRITES, may_wait=False)
def temp_tables(world: World, _: str) -> None:
    """Leaves so many dead catalog rows that the slot skips ahead, unless it must keep a commit."""
    lsn, = world.admin("SELECT pg_current_wal_lsn()")
    for _table in range(300):
        world.sql("CREATE TEMP TABLE job (a int, b int, c text) ON COMMIT DROP")
    within(4, lambda: world.admin(
        "SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s", lsn))
