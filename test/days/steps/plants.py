"""Planted faults.  lists/plants says which harm the oracle must see after each."""
import os
import signal

from hosted import HostedWorld
from schema import CANARIES, FOREIGN, STRONG
from step import Action, step
from waiting import until
from world import World

from . import audits
from .hosted import hosted_step
from .on_postgres import RELAY

CANARY = CANARIES[0]


def plant(action: Action) -> Action:
    """No world has the kind "planted" by a seed, and the row of writes allows no harm."""
    return step("Writes", needs="planted")(action)


def plant_also_hosted(action: Action) -> Action:
    return step("Writes", hosted="Writes", needs="planted")(action)


@plant_also_hosted
def plant_stale_key(world: World, table: str) -> None:
    world.redis("SET", f"{table}:{CANARY}", '{"id": 0}', "KEEPTTL")


@plant
def plant_false_event(world: World, _: str) -> None:
    world.redis("XADD", "mlc:events", "*", "key", f"price:{CANARY}", "deleted", 1)


@plant
def plant_old_strong_read(world: World, _: str) -> None:
    """A trigger changes the row again behind the writer's back."""
    world.sql(f"""CREATE FUNCTION undo() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE account SET n = OLD.n WHERE id = {STRONG}; RETURN NULL; END';
        CREATE TRIGGER undo AFTER UPDATE ON account FOR EACH ROW
            WHEN (pg_trigger_depth() = 0 AND NEW.id = {STRONG}) EXECUTE FUNCTION undo()""")
    try:
        until("the application reads the row", lambda: "1 strong read" in world.seen)
    finally:
        world.sql("DROP FUNCTION undo CASCADE")


@plant
def plant_silent_outage(world: World, _: str) -> None:
    world.sql("SELECT mlcache.detach('page')")
    world.await_quiet()
    world.outages.append(world.apply_rules)


@hosted_step("Writes", needs="planted")
def plant_other_redis(world: HostedWorld, _: str) -> None:
    """The application uses another Redis for a while, and the sidecar stays healthy."""
    masters, world.redis.masters = world.redis.masters, [world.redis.new_node()]
    try:
        until("the watcher notices", lambda: "1 silent" in world.seen)
    finally:
        world.redis.masters = masters


@plant_also_hosted
def plant_lost_key(world: World, _: str) -> None:
    world.redis("DEL", FOREIGN[0])


@plant
def plant_confirmation(world: World, _: str) -> None:
    """Confirms a broad template that matches logins, so that the rule's first purge takes them."""
    world.sql("""CREATE TABLE profile (name text PRIMARY KEY);
        SET LOCAL mlcache.confirm_template = 'accounts:{name}';
        SELECT mlcache.attach('profile', 'accounts:{name}', action => 'delete')""")
    world.await_quiet()
    world.sql("DROP TABLE profile")
    world.await_quiet()


@plant_also_hosted
def plant_purge(world: World, table: str) -> None:
    world.admin("SELECT mlcache.invalidate_pattern(%s)", f"{table}:6?")


@plant
def plant_lost_events(world: World, _: str) -> None:
    world.redis("XTRIM", "mlc:events", "MAXLEN", 0)


@plant
def plant_disabled_rule(world: World, _: str) -> None:
    world.admin("SELECT mlcache.disable('visit')")


@plant
def plant_error(world: World, _: str) -> None:
    world.sql("ALTER TABLE account ADD CONSTRAINT refuses CHECK (false) NOT VALID")
    try:
        until("the application fails", lambda: "5 error 23514" in world.seen)
    finally:
        world.sql("ALTER TABLE account DROP CONSTRAINT refuses")


@plant
def plant_wait(world: World, _: str) -> None:
    """Queues behind leave_open:account, and the application behind it."""
    world.sql("BEGIN; LOCK account; COMMIT")


@plant
def plant_slot(world: World, _: str) -> None:
    world.admin("SELECT pg_create_physical_replication_slot('left')")


@plant
def plant_crash(world: World, _: str) -> None:
    pid, = world.admin(RELAY)
    os.kill(pid, signal.SIGKILL)
    until("the relay is back", lambda: world.admin(RELAY) not in ([], [pid]))


@plant
def plant_unlocked_turns(world: World, _: str) -> None:
    """Notes what two workers would that got the lock at once, with one token."""
    world.sql("INSERT INTO ledger SELECT 1, 1, tstzrange(now(), now() + '1 ms') "
              "FROM generate_series(1, 2)")


@plant
def plant_wrong_audit(world: World, _: str) -> None:
    """Compares one table, after a key of another was spoiled too."""
    audits.spoil_key(world, "page")
    unseen = audits.spoil_key(world, "member")
    audits.check_verdicts(world, audits.compare_keys(world, "page"), unseen)
