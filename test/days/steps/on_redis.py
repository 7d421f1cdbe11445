"""What operators and failures do to Redis.

Where a step sleeps, the application goes on writing, so that Redis misses or loses changes.
"""
import json
import time

import redis

from machine import HOST
from redis_node import Node
from schema import CANARIES, STEP, TABLES, WAITING, keys
from step import step
from topologies import Cluster, Sentinel, Single
from waiting import until
from world import World

from .on_postgres import waiting_commit

RECONNECTS, AWAY = "Redis closes connections", "Redis is unreachable"
LOSES_WRITES, LOSES_STATE = "Redis loses its last writes", "Redis is flushed"
EMPTY, LOSES_MASTER = "Redis returns empty", "A master of a cluster"


def single(world: World) -> Single:
    assert isinstance(world.redis, Single)
    return world.redis


def cluster(world: World) -> Cluster:
    assert isinstance(world.redis, Cluster)
    return world.redis


@step(RECONNECTS, sidecar=RECONNECTS)
def kill_clients(world: World, _: str) -> None:
    world.redis.on_masters("CLIENT", "KILL", "USER", "mlcache")


@step("FUNCTION FLUSH", sidecar="FUNCTION FLUSH")
def flush_functions(world: World, _: str) -> None:
    world.redis.on_masters("FUNCTION", "FLUSH")


@step(AWAY, sidecar=AWAY)
def cut_off_redis(world: World, _: str) -> None:
    """PostgreSQL cannot log in for the rest of the round, while the application can."""
    world.redis.on_masters("ACL", "SETUSER", "mlcache", "off")
    kill_clients(world, "")
    world.outages.append(lambda: world.redis.on_all("ACL", "SETUSER", "mlcache", "on"))


@step(AWAY, sidecar=AWAY, needs="unsharded")
def restart_redis(world: World, _: str) -> None:
    master, = world.redis.masters
    master.stop()
    time.sleep(0.5)
    master.start()


@step(LOSES_WRITES, sidecar=LOSES_WRITES, needs="unsharded")
def crash_redis(world: World, _: str) -> None:
    master, = world.redis.masters
    master("SAVE")
    time.sleep(1)
    master.stop("kill")
    master.start()


@step(LOSES_WRITES, needs="single", calm=True)
def crash_after_mark(world: World, _: str) -> None:
    """Redis returns from a snapshot that has a strong commit's mark, but not its release."""
    master, = world.redis.masters
    with waiting_commit(world, "account"):
        master("SAVE")
    master.stop("kill")
    master.start()


@step(LOSES_WRITES, needs="single")
def promote_replica(world: World, _: str) -> None:
    old, new = world.redis.masters[0], world.redis.new_node()
    new.follow(old)
    new("REPLICAOF", "NO", "ONE")
    time.sleep(0.5)
    old.stop("kill")
    single(world).switch_to(new)


def write_and_peek(world: World, node: Node) -> None:
    """After a commit under the strong rule, a program must not get the old row from this node."""
    namespace, = world.admin("SELECT 'db' || oid FROM pg_database WHERE datname = 'postgres'")
    until("a commit gets through", lambda: world.sql(
        f"UPDATE account SET n = DEFAULT WHERE id = {WAITING}; SELECT true"))
    written = world.sql(f"SELECT n FROM account WHERE id = {WAITING}")
    answer = node("FCALL_RO", "mlc_peek", 1, f"account:{WAITING}", namespace)
    is_strong = world.rules["account"].get("consistency") == "strong"
    if is_strong and answer[0] == "hit" and [json.loads(answer[1])["n"]] != written:
        world.note("1 strong read", f"{answer[1]} after the commit of {written}")


@step(LOSES_WRITES, needs="terms", calm=True)
def abandon_master(world: World, _: str) -> None:
    """The old master goes on answering programs, but PostgreSQL can no longer reach it."""
    old, new = world.redis.masters[0], world.redis.new_node()
    new.follow(old)
    new("REPLICAOF", "NO", "ONE")
    single(world).switch_to(new)
    old("CLIENT", "KILL", "USER", "mlcache")
    write_and_peek(world, old)
    old.stop("kill")


@step("disable()", ["account"], needs="unsharded", calm=True)
def disable_caching(world: World, _: str) -> None:
    world.admin("SELECT mlcache.disable()")
    try:
        write_and_peek(world, world.redis.masters[0])
    finally:
        world.admin("SELECT mlcache.enable()")


@step(LOSES_WRITES, needs="sentinel")
def demote_master(world: World, _: str) -> None:
    """A planned failover, in which the old master becomes a replica without a link at first."""
    assert isinstance(world.redis, Sentinel)
    old, new = world.redis.masters[0], world.redis.others[0]
    new.catch_up(old)
    new("ACL", "SETUSER", "default", "-psync", "-sync")
    world.redis.promote()
    old("REPLICAOF", HOST, new.port)
    write_and_peek(world, old)
    new("ACL", "SETUSER", "default", "+psync", "+sync")
    old.catch_up(new)


@step(LOSES_WRITES, needs="sentinel")
def sentinel_failover(world: World, _: str) -> None:
    assert isinstance(world.redis, Sentinel)
    world.redis.fail_over()


@step(LOSES_STATE, sidecar=LOSES_STATE)
def flushall(world: World, _: str) -> None:
    world.redis.on_masters("FLUSHALL")
    world.log_in()


@step(LOSES_STATE, sidecar=LOSES_STATE, needs="unsharded")
def evict_state(world: World, _: str) -> None:
    """Removes mlcache's own keys, as an allkeys policy may."""
    master, = world.redis.masters
    master("DEL", "mlc:events", *master("KEYS", "mlc:*"))


@step(EMPTY, needs="single")
def replace_redis(world: World, _: str) -> None:
    world.redis.masters[0].stop("kill")
    single(world).switch_to(world.redis.new_node())
    world.log_in()


def copy_keys(source: Node, target: Node, names: list[str]) -> None:
    """Uses a client of its own, since a dump is no text."""
    reader = redis.Redis(unix_socket_path=str(source.socket))
    reads = reader.pipeline()
    for name in names:
        reads.dump(name).pttl(name)
    replies, writes = reads.execute(), target.client.pipeline(transaction=False)
    for name, dump, ttl in zip(names, replies[::2], replies[1::2]):
        if dump:
            writes.restore(name, max(ttl, 0), dump)
    writes.execute()


def change_url(world: World, new: Node) -> None:
    single(world).new_address(new)
    world.admin(f"ALTER SERVER redis OPTIONS (SET {world.redis.location})")


@step("Moving to a Redis", ["url", "address", "restarted"], needs="single", calm=True)
def copy_redis(world: World, switch: str) -> None:
    """Copies Redis key by key.  A row changes after its key is copied, and before the state is."""
    old, new = world.redis.masters[0], world.redis.new_node()
    copy_keys(old, new, [key for key in old("KEYS", "*") if not key.startswith("mlc:state")])
    world.sql(f"UPDATE item SET n = DEFAULT WHERE id = {WAITING}")
    world.await_quiet()
    copy_keys(old, new, old("KEYS", "mlc:state*"))
    if switch == "restarted":
        new.stop()
        new.start()
    if switch == "url":
        change_url(world, new)
    else:
        purges = "SELECT purges FROM mlcache.stat_servers"
        before = world.admin(purges)
        old.stop("kill")
        single(world).switch_to(new)
        # The manual says that a copy passes for a snapshot if it gets the library from a
        # session, and then restarts before this.
        until("the copy is purged", lambda: world.admin(purges) != before)


@step("Moving to a Redis", ["empty", "snapshot", "replica", "copy"], needs="single", calm=True)
def new_url(world: World, how: str) -> None:
    """With "copy", the new Redis was promoted before it got its keys one by one."""
    old, new = world.redis.masters[0], world.redis.new_node()
    world.await_quiet()
    if how != "empty":
        new.follow(old)
        new("REPLICAOF", "NO", "ONE")
        # Redis refuses to stop while it writes the first AOF after a full synchronization.
        until("the AOF is written", lambda: not any(
            new.client.info("persistence")[f"aof_rewrite_{state}"]
            for state in ("scheduled", "in_progress")))
    if how == "snapshot":
        new.stop()
        new.start()
    world.sql(f"UPDATE item SET n = DEFAULT WHERE id = {WAITING}")
    if how == "copy":
        world.await_quiet()
        for state in old("KEYS", "mlc:state*"):
            if old("TYPE", state) == "hash":
                new.client.hset(state, mapping=old.client.hgetall(state))
    change_url(world, new)
    if how == "empty":
        world.log_in()
    world.await_quiet()


def squeeze(world: World, policy: str) -> None:
    for master in world.redis.masters:
        master("CONFIG", "SET", "maxmemory-policy", policy,
               "maxmemory", master.client.info("memory")["used_memory"] * 3 // 4)
    time.sleep(2)
    world.redis.on_masters("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")


@step("Redis is full")
def fill_redis(world: World, _: str) -> None:
    squeeze(world, "noeviction")


@step("Redis refuses writes", needs="single", calm=True)
def refuse_writes(world: World, _: str) -> None:
    """Redis goes on answering reads, so it must be disarmed."""
    master, = world.redis.masters
    namespace, = world.admin("SELECT 'db' || oid FROM pg_database WHERE datname = 'postgres'")
    master("CONFIG", "SET", "min-replicas-to-write", 9)
    try:
        until("Redis is disarmed", lambda: master(
            "FCALL_RO", "mlc_peek", 1, f"item:{CANARIES[0]}", namespace)[0] == "unarmed")
    finally:
        master("CONFIG", "SET", "min-replicas-to-write", 0)


@step("Redis evicts", ["volatile-lru", "volatile-ttl"], needs="large")
def evict(world: World, policy: str) -> None:
    squeeze(world, policy)


@step("Hash slots move", TABLES, hosted="Hash slots move", needs="cluster")
def reshard(world: World, table: str) -> None:
    """Moves keys while they are written, and also the stream."""
    for key in [*keys(table, STEP), "mlc:events"]:
        cluster(world).move_slot_of(key)
        world.sql(f"UPDATE {table} SET n = DEFAULT WHERE %s = '{table}:' || id", key)


@step(LOSES_MASTER, hosted=LOSES_MASTER, needs="cluster")
def cluster_failover(world: World, _: str) -> None:
    cluster(world).fail_over()


@step(LOSES_MASTER, hosted=LOSES_MASTER, needs="cluster")
def restart_master(world: World, _: str) -> None:
    master = world.redis.masters[1]
    master.stop()
    master.start()
    cluster(world).await_agreement()


@step(EMPTY, hosted=EMPTY, needs="cluster")
def empty_master(world: World, _: str) -> None:
    master = world.redis.masters[2]
    master.stop("empty")
    master.start()
    cluster(world).await_agreement()
    world.log_in()
