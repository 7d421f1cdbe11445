"""Other PostgreSQL servers that come to the day's Redis."""
import json
import os
from contextlib import contextmanager
from typing import Iterator

from postgres import BIN, Postgres
from schema import BEHIND
from step import step
from waiting import until
from world import World

REFUSED = "SELECT 1 FROM mlcache.health() WHERE finding = 'Redis used by another database'"


@contextmanager
def running(server: Postgres) -> Iterator[Postgres]:
    try:
        yield server
    finally:
        server.stop()


@step("A failover is given up", calm=True)
def give_up_failover(world: World, _: str) -> None:
    """Promotes a clone beside the primary, and caches a row that only the clone had."""
    key = f"page:{BEHIND}"
    settings = [*world.settings(), "primary_conninfo="]
    with running(Postgres(world.machine, BIN, settings, world.primary)) as clone:
        clone.sql("SELECT pg_promote()")
        until("the clone is refused", lambda: clone.sql(REFUSED))
    world.redis("SET", key, json.dumps({"id": BEHIND}))
    until("the row of the clone goes",
          lambda: world.redis("GET", key) != json.dumps({"id": BEHIND}))


@step("Another service", calm=True)
def second_service(world: World, _: str) -> None:
    """Its database has the same OID, and so the same namespace."""
    key = "counter:other:1"
    with running(Postgres(world.machine, BIN, world.settings())) as service:
        service.sql(f"""CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS ({world.redis.location}, {os.environ["MLC_TIMEOUTS"]});
            CREATE USER MAPPING FOR PUBLIC SERVER redis
                OPTIONS (username 'mlcache', password '{world.redis.passwords[-1]}');
            CREATE TABLE other (id int)""")
        service.sql("SELECT mlcache.attach('other', 'counter:other:{id}', action => 'delete')")
        until("the service is refused", lambda: service.sql(REFUSED))
        for change in "INSERT INTO other VALUES (1)", "TRUNCATE other":
            world.redis("SET", key, "old")
            service.sql(change)
            until("the service's key goes", lambda: not world.redis("EXISTS", key))
