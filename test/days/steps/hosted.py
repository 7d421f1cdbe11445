"""What happens only to a sidecar with a JSON file of rules, and to its primary."""
import shutil
import signal
import subprocess
import time
from typing import Callable, Sequence

from hosted import HostedWorld
from machine import send
from postgres import Postgres
from promises import HOSTED_DDL, HOSTED_LOSS, HOSTED_RESTART, HOSTED_REWRITE
from schema import PLAIN, TABLES, WAITING, rows
from step import step
from waiting import until
from world import World

from .migrations import NEW_PARTITION
from .on_postgres import ROUTINE, WAYS

HostedAction = Callable[[HostedWorld, str], None]
LASTING_SLOTS = "pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary"


def hosted_step(row: str, on: Sequence[str] = ("",), *, needs: str = "hosted",
                may_wait: bool = True) -> Callable[[HostedAction], HostedAction]:
    def define(action: HostedAction) -> HostedAction:
        @step("", on, hosted=row, needs=needs, may_wait=may_wait, name=action.__name__)
        def run(world: World, argument: str) -> None:
            assert isinstance(world, HostedWorld)
            action(world, argument)
        return action
    return define


@hosted_step(HOSTED_RESTART, WAYS, may_wait=False)
def bounce_sidecar(world: HostedWorld, how: str) -> None:
    world.stop_sidecar(how)
    world.start_sidecar()


@hosted_step(HOSTED_RESTART, WAYS, may_wait=False)
def sidecar_off(world: HostedWorld, how: str) -> None:
    world.stop_sidecar(how)
    world.outages.append(world.start_sidecar)


@hosted_step(HOSTED_RESTART, ["postmaster", "checkpointer"], may_wait=False)
def kill_in_sidecar(world: HostedWorld, process: str) -> None:
    """Its PostgreSQL ends with the postmaster, and recovers from the crash of another process."""
    query = {"postmaster": "SELECT split_part(pg_read_file('postmaster.pid'), E'\\n', 1)::int",
             "checkpointer": "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"}
    pids: list[int] = []

    def is_found() -> bool:
        world.start_sidecar()
        pids.extend(world.admin(query[process]))
        return bool(pids)

    until("the sidecar's PostgreSQL runs", is_found)
    world.kill_process(pids[0])


@hosted_step(HOSTED_RESTART)
def break_connections(world: HostedWorld, _: str) -> None:
    world.primary.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'cache'")


@hosted_step(HOSTED_RESTART)
def cut_off_primary(world: HostedWorld, _: str) -> None:
    """The sidecar cannot connect for the rest of the round, while the application can."""
    world.address.unlink(missing_ok=True)
    break_connections(world, "")
    world.outages.append(lambda: world.point_address_at(world.primary))


@hosted_step(HOSTED_RESTART)
def stall_stream(world: HostedWorld, _: str) -> None:
    """The stream's connection stays open but carries nothing, until the health check fails."""
    senders = world.primary.sql(f"SELECT active_pid FROM {LASTING_SLOTS} AND active")
    send(senders, signal.SIGSTOP)
    try:
        until("the health check fails", lambda: not senders or world.complaint(), pause=0.4)
    finally:
        send(senders, signal.SIGCONT)


@hosted_step(HOSTED_DDL, TABLES)
def rename_unnamed_column(world: HostedWorld, table: str) -> None:
    names = ["note", "remark"]
    if not world.sql("SELECT 1 FROM pg_attribute WHERE attrelid = %s::regclass AND attname = %s",
                     table, names[0]):
        names.reverse()
    world.sql(f"ALTER TABLE {table} RENAME {names[0]} TO {names[1]}")


@hosted_step(HOSTED_DDL, TABLES)
def grant(world: HostedWorld, table: str) -> None:
    world.sql(f"GRANT SELECT ON {table} TO cache")


@hosted_step(HOSTED_REWRITE, ["item", "basket"])
def replace_named_column(world: HostedWorld, table: str) -> None:
    """Another column takes a name that the join reads, and the table is not rewritten."""
    value, = world.sql("SELECT nextval('tick')")
    world.sql(f"""ALTER TABLE {table} DROP n, ADD n int DEFAULT {value};
        ALTER TABLE {table} ALTER n SET DEFAULT nextval('tick')""")


@hosted_step(HOSTED_REWRITE, TABLES)
def rewrite_values(world: HostedWorld, table: str) -> None:
    """Changes every row, although the stream has none of these changes."""
    world.sql(f"ALTER TABLE {table} ALTER n TYPE bigint USING nextval('tick')")


@hosted_step(HOSTED_REWRITE, ["visit"])
def passing_partition(world: HostedWorld, _: str) -> None:
    """While the sidecar is away, a partition comes, has its rows cached, and goes."""
    world.stop_sidecar()
    for statement in NEW_PARTITION:
        world.sql(statement)
    for id, row in rows(world.sql, "visit_3").items():
        world.redis("SET", f"visit:{id}", world.spell(row))
    world.sql("DROP TABLE visit_3")
    world.start_sidecar()


@hosted_step(HOSTED_REWRITE, TABLES)
def unpublish(world: HostedWorld, table: str) -> None:
    world.publish(without=table)
    world.outages.append(world.publish)


@hosted_step(HOSTED_REWRITE, PLAIN)
def swap_published_table(world: HostedWorld, table: str) -> None:
    """The owner publishes the new table only as the round ends."""
    world.sql(f"""LOCK {table}; CREATE TABLE new (LIKE {table} INCLUDING ALL);
        INSERT INTO new TABLE {table}; DROP TABLE {table}; ALTER TABLE new RENAME TO {table}""")
    world.outages.append(world.publish)


@hosted_step(HOSTED_DDL, ["item", "visit", "page", "member", "basket"], may_wait=False)
def change_file(world: HostedWorld, table: str) -> None:
    """Adds a condition that always holds to a rule, or takes it out again."""
    rule, condition = world.rules[table], "ref IS NOT NULL"
    if "query" in rule:
        query, *rest = rule["query"].split(" AND ")
        rule["query"] = query if rest else f"{query} AND b.{condition}"
    elif not rule.pop("filter", None):
        rule["filter"] = condition
    bounce_sidecar(world, "fast")


@hosted_step(HOSTED_LOSS, may_wait=False)
def name_new_column(world: HostedWorld, _: str) -> None:
    """The file gains a rule on a column that no other rule names, or loses it again."""
    rule = {"relation": "page", "key": "page:shelf:{shelf}"}
    world.more_rules = [] if world.more_rules else [rule]
    bounce_sidecar(world, "fast")


@hosted_step(ROUTINE)
def snapshot_volume(world: HostedWorld, _: str) -> None:
    world.take_snapshot()


@hosted_step(HOSTED_LOSS, WAYS, may_wait=False)
def lose_volume(world: HostedWorld, how: str) -> None:
    world.stop_sidecar(how)
    shutil.rmtree(world.volume, ignore_errors=True)
    world.start_sidecar()


@hosted_step(HOSTED_LOSS, WAYS, may_wait=False)
def old_volume(world: HostedWorld, how: str) -> None:
    """Restores the last snapshot, which is the morning's unless a step has taken another."""
    world.stop_sidecar(how)
    shutil.rmtree(world.volume, ignore_errors=True)
    subprocess.run(["cp", "-a", world.snapshot, world.volume], check=True)
    world.start_sidecar()


@hosted_step(HOSTED_LOSS, ["drop", "advance"])
def take_slot(world: HostedWorld, how: str) -> None:
    """Somebody drops or advances the slot, after a change that the sidecar has not received."""
    call = {"drop": "pg_drop_replication_slot(slot_name)",
            "advance": "pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn())"}[how]
    was_reachable = world.address.is_symlink()
    world.address.unlink(missing_ok=True)
    until("the slot is released", lambda: not world.primary.sql(
        f"SELECT pg_terminate_backend(active_pid) FROM {LASTING_SLOTS} AND active"))
    world.sql(f"UPDATE member SET n = DEFAULT WHERE id = {WAITING}")
    until("the slot is taken", lambda: world.primary.sql(
        f"""SELECT pg_terminate_backend(active_pid, 1000) FROM {LASTING_SLOTS} AND active;
            SELECT {call} FROM {LASTING_SLOTS} AND wal_status <> 'lost'; SELECT 1"""))
    if was_reachable:
        world.point_address_at(world.primary)


@hosted_step(HOSTED_LOSS)
def outgrow_slot(world: HostedWorld, _: str) -> None:
    """The sidecar stays away until the primary has invalidated its slot."""
    primary = world.primary

    def is_lost() -> bool:
        primary.sql("SELECT pg_switch_wal()")
        primary.sql("CHECKPOINT")
        return not primary.sql(f"SELECT 1 FROM {LASTING_SLOTS} AND wal_status <> 'lost'")

    world.stop_sidecar()
    primary.configure("SET wal_keep_size = 0")
    primary.configure("SET max_slot_wal_keep_size = '1MB'")
    until("the slot is invalidated", is_lost)
    primary.configure("RESET wal_keep_size")
    primary.configure("SET max_slot_wal_keep_size = '1GB'")
    world.start_sidecar()


@hosted_step(HOSTED_LOSS, [*WAYS, "lagging"], may_wait=False)
def fail_over_primary(world: HostedWorld, how: str) -> None:
    """A standby takes over the address.  If it is lagging, commits that were cached are lost."""
    old = world.primary
    new = Postgres(world.machine, old.bindir, world.settings(), old)
    if how == "lagging":
        new.sql("SELECT pg_promote()")
        old.sql(f"UPDATE member SET n = DEFAULT WHERE id = {WAITING}")
        time.sleep(1)       # so that the value outlasts the repeated deletions
        row = rows(world.sql, "member", [WAITING])[WAITING]
        world.redis("SET", f"member:{WAITING}", world.spell(row))
        old.stop("kill")
    else:
        old.stop(how)
        new.sql("SELECT pg_promote()")
    world.primary = new
    world.point_address_at(new)
