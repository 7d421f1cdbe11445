"""Audits beside the writers.  Each must find a planted value, and accuse no true one."""
import json
from typing import Container

from schema import APP, AUDITED, STEP, TABLES, keys, rows
from step import step
from waiting import until
from world import World


def spoil_key(world: World, table: str) -> str:
    """Gives one key a wrong number, once no purge is pending that would remove it."""
    world.await_quiet()
    key, = keys(table, [AUDITED])
    row = rows(world.sql, table, [AUDITED])[AUDITED]
    world.redis("SET", key, json.dumps(row | {"n": -1}), "KEEPTTL")
    return key


def compare_keys(world: World, table: str) -> dict[str, str]:
    return dict(world.admin("SELECT key, class FROM mlcache.compare(%s, %s)",
                            table, table + ":{id}"))


def check_verdicts(world: World, verdicts: dict[str, str], spoiled: str,
                   unsure: Container[str] = ()) -> None:
    # A reader may have replaced the spoiled value, and then there was nothing to find.
    if spoiled not in verdicts and '"n": -1' in (world.redis("GET", spoiled) or ""):
        world.note("8 missed", f"{spoiled} is wrong, and the verdicts are {verdicts}")
    for key, verdict in verdicts.items():
        if key != spoiled and key not in unsure:
            world.note("8 accused", f"{key} is called {verdict}")


@step("audit()", [table for table in TABLES if table not in ("page", "member", "basket")],
      calm=True)
def audit(world: World, table: str) -> None:
    spoiled = spoil_key(world, table)
    # Replicated rows are really missing while they are loaded after a purge.
    verdicts = dict(world.admin("SELECT key, class FROM mlcache.audit(%s, repair => true) "
                                "WHERE class <> 'missing'", table))
    check_verdicts(world, verdicts, spoiled)


@step("audit()", ["page"], calm=True)
def audit_own_keys(world: World, table: str) -> None:
    """A stale key of the application must raise an alert."""
    spoiled = spoil_key(world, table)
    if spoiled in world.admin("SELECT key FROM mlcache.audit(%s, repair => true)", table):
        until("the alert", lambda: world.has_alerted("violations", "copies"))


@step("compare()", ["page"], calm=True)
def compare(world: World, table: str) -> None:
    spoiled = spoil_key(world, table)
    verdicts = compare_keys(world, table)
    world.redis("DEL", spoiled)
    # The application's own keys are really stale until the relay has deleted them.
    check_verdicts(world, verdicts, spoiled, unsure=keys(table, [*APP, *STEP]))


@step("compare()", calm=True)
def compare_shapes(world: World, _: str) -> None:
    """Compares values that a program has rounded, parsed, nested and listed."""
    world.admin("""CREATE TABLE ware (id int PRIMARY KEY, shelf int, price numeric, extras text);
        INSERT INTO ware SELECT i, i / 10, CASE i WHEN 1 THEN 1 / 1.19 ELSE i END,
            CASE i WHEN 2 THEN 'null' ELSE '{}' END FROM generate_series(1, 30) i""")
    shown = "(SELECT id, shelf, round(price, 2) AS price, extras::jsonb FROM ware) w"
    true = world.admin(f"""SELECT key FROM mlcache.compare('ware', 'ware:{{id}}',
        (SELECT jsonb_object_agg('ware:' || id, w) FROM {shown})) WHERE class = 'stale'""")
    if true:
        world.note("8 accused", f"{true} are called stale")

    row, = world.admin(f"SELECT to_jsonb(w) FROM {shown} WHERE id = 10")
    for template, key, old in [("ware:{id}", "ware:10", row | {"maker": {"name": "Old"}}),
                               ("shelf:{shelf}", "shelf:1", [row])]:
        totals, = world.admin("SELECT FROM mlcache.compare('ware', %s, %s);"
                              "SELECT mlcache.last_comparison()", template, json.dumps({key: old}))
        if "1 fresh" in totals:
            world.note("8 missed", f"{old} is called fresh")
    world.admin("DROP TABLE ware")
