"""Keys that an application spells in its own way, and templates that a newcomer gets wrong."""
from contextlib import suppress

from psycopg2 import errors

from step import step
from world import World

from .deploys import CHANGED


def confirm(template: str) -> str:
    return f"SET LOCAL mlcache.confirm_template = '{template}';"


def attach(template: str) -> str:
    return f"SELECT mlcache.attach('quote', '{template}', action => 'delete')"


def check_deletion(world: World, attaching: str, key: str) -> None:
    """Attaches a rule to a table of its own, and expects a change of its row to delete the key."""
    world.sql("CREATE TABLE quote (ticker char(5), is_open boolean, market int, price numeric);"
              "INSERT INTO quote VALUES ('XY', true, NULL, 10.50)")
    try:
        world.sql(attaching)
        world.await_quiet()
        world.redis("SET", key, "old")
        world.sql("DELETE FROM quote")
        world.await_quiet()
        if world.redis("UNLINK", key):
            world.note("1 stale key", f"{key!r} stays")
    finally:
        world.sql("SELECT mlcache.detach_query(key) FROM mlcache.documents WHERE key ~ '^quote';"
                  "SELECT mlcache.detach(relation, key) FROM mlcache.rules WHERE key ~ '^quote';"
                  "DROP TABLE quote")


@step(CHANGED, ["quote"], calm=True)
def spell_values(world: World, _: str) -> None:
    template = "quote:{ticker}:{is_open}:{market}:{price}"
    check_deletion(world, confirm(template) + attach(template), "quote:XY:True:None:10.5")


@step(CHANGED, ["quote"], calm=True)
def cache_under_digest(world: World, _: str) -> None:
    check_deletion(world, confirm("quote:{rest}") + "SELECT mlcache.attach_query('quote:{rest}', "
                   "'SELECT {rest}::text FROM quote', 'delete')", "quote:\0\7")


@step(CHANGED, ["quote"], calm=True)
def attach_glob(world: World, _: str) -> None:
    """A refusal is right."""
    with suppress(errors.ObjectNotInPrerequisiteState):
        check_deletion(world, attach("quote:*"), "quote:XY")
