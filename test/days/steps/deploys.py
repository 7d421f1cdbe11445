"""Changes of rules and of the foreign server."""
import json
import time
from contextlib import suppress

from psycopg2 import errors

from schema import CANARIES, PLAIN, TABLES, keys
from step import step
from waiting import until
from world import World

UNCHANGED, CHANGED, ANEW = "Deploying unchanged", "Changing a rule", "Detaching a rule"


def deploy(world: World, rules: str, prune: bool) -> None:
    world.sql("CALL mlcache.deploy_rules(%s, prune => %s)", rules, prune)


def change_an_option(world: World, table: str) -> None:
    option, one, other = "capture", "trigger", "wal"
    if table in ("account", "basket"):
        option, one, other = "ttl", "2 h", "1 h"
    world.rules[table][option] = other if world.rules[table].get(option) == one else one


@step(UNCHANGED)
def apply_rules(world: World, _: str) -> None:
    world.apply_rules()


@step(UNCHANGED)
def deploy_file(world: World, _: str) -> None:
    deploy(world, world.file_of_rules(), prune=True)


@step(CHANGED, TABLES, calm=True)
def alter_rule(world: World, table: str) -> None:
    change_an_option(world, table)
    world.apply_rules()


@step(CHANGED, TABLES, calm=True)
def deploy_change(world: World, table: str) -> None:
    change_an_option(world, table)
    deploy(world, world.file_of_rules(), prune=True)


@step(CHANGED, ["item", "price", "account", "basket"], calm=True)
def leave_out_ttl(world: World, table: str) -> None:
    """Such entries must expire all the same."""
    world.rules[table].pop("ttl", None)
    world.apply_rules()
    world.await_quiet()
    key, = keys(table, CANARIES[:1])

    def read_ttl() -> int:
        world.sql("SELECT mlcache.get(%s)", key)
        return int(world.redis("TTL", key))

    until("an entry that expires", lambda: read_ttl() > 0)


@step(ANEW, PLAIN + ["visit"], calm=True)
def attach_anew(world: World, table: str) -> None:
    world.apply_rules(f"SELECT mlcache.detach('{table}')")


@step(ANEW, ["page", "member"], calm=True)
def deploy_and_roll_back(world: World, table: str) -> None:
    """Only for keys that the application fills, since get() fails for a key without a rule."""
    deploy(world, world.file_of_rules(without=table), prune=True)
    deploy(world, world.file_of_rules(), prune=True)


@step(CHANGED, ["offer"], calm=True)
def move_shared_key(world: World, _: str) -> None:
    """Moves a key to a new table, after another role has attached that key to its own table."""
    def rules(*tables: str) -> str:
        return json.dumps([{"relation": t, "key": "offer:{id}", "ttl": "1 h"} for t in tables])

    world.admin("CREATE ROLE buyer LOGIN; GRANT CREATE ON SCHEMA public TO buyer;"
                "GRANT USAGE ON FOREIGN SERVER redis TO buyer")
    buyer = world.session("buyer")
    for sql, table in (world.sql, "offer"), (world.sql, "new_offer"), (buyer, "cost"):
        sql(f"CREATE TABLE {table} (id int PRIMARY KEY, owner name DEFAULT current_user);"
            f"INSERT INTO {table} VALUES (1)")
    deploy(world, rules("offer"), prune=False)
    buyer("CALL mlcache.deploy_rules(%s)", rules("cost"))
    buyer.close()
    # A refusal is right.
    with suppress(errors.InsufficientPrivilege, errors.ObjectNotInPrerequisiteState):
        deploy(world, rules("new_offer", "offer"), prune=False)
    value, = world.admin("SELECT mlcache.get('offer:1')")
    if json.loads(value)["owner"] != "app":
        world.note("1 another role's row", f"offer:1 gives {value}")
    world.admin("SELECT mlcache.detach(t) FROM unnest('{cost, offer, new_offer}'::regclass[]) t "
                "WHERE t IN (SELECT relation FROM mlcache.rules);"
                "DROP TABLE offer, new_offer; DROP OWNED BY buyer; DROP ROLE buyer")


@step("Changing a server")
def alter_server(world: World, _: str) -> None:
    timeout, = world.admin("SELECT option_value::int FROM pg_foreign_server, "
                           "pg_options_to_table(srvoptions) WHERE option_name = 'connect_timeout'")
    world.admin(f"ALTER SERVER redis OPTIONS (SET connect_timeout '{timeout + 1}')")


@step("Changing a server")
def rotate_password(world: World, _: str) -> None:
    """The manual's three steps."""
    redis = world.redis
    old, new = redis.passwords[0], redis.passwords[0] + "+"
    redis.on_all("ACL", "SETUSER", "mlcache", ">" + new)
    world.admin("ALTER USER MAPPING FOR PUBLIC SERVER redis OPTIONS (SET password %s)", new)
    time.sleep(3)
    redis.on_all("ACL", "SETUSER", "mlcache", "<" + old)
    redis.passwords = [new]
