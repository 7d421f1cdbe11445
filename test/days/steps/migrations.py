"""DDL and maintenance."""
from promises import HOSTED_DDL, HOSTED_REWRITE
from schema import PLAIN, TABLES
from step import statements, step
from waiting import until
from world import World

from .writes import among

DDL, BESIDE_SIDECAR = "TRUNCATE", "With a sidecar, any DDL"
NEW_PARTITION = ("DROP TABLE IF EXISTS visit_3; CREATE TABLE visit_3 (LIKE visit INCLUDING ALL);"
                 "INSERT INTO visit_3 (id) SELECT generate_series(200, 204)",
                 "ALTER TABLE visit ATTACH PARTITION visit_3 FOR VALUES FROM (200) TO (300)")

statements("truncate", DDL, TABLES,
           "LOCK {t}; CREATE TEMP TABLE kept ON COMMIT DROP AS TABLE {t}; TRUNCATE {t};"
           f"INSERT INTO {{t}} SELECT * FROM kept WHERE NOT {among(0, 9)}",
           sidecar=BESIDE_SIDECAR, hosted=HOSTED_REWRITE)
statements("add_column", DDL, TABLES,
           "ALTER TABLE {t} DROP IF EXISTS extra, ADD extra int DEFAULT 7",
           sidecar=BESIDE_SIDECAR, hosted=HOSTED_DDL)
statements("drop_column", DDL, TABLES,
           "ALTER TABLE {t} DROP IF EXISTS extra", sidecar=BESIDE_SIDECAR, hosted=HOSTED_DDL)
statements("rename_column", DDL, TABLES,
           "ALTER TABLE {t} RENAME note TO remark", "ALTER TABLE {t} RENAME remark TO note")
statements("change_type", DDL, TABLES,
           "ALTER TABLE {t} ALTER n TYPE bigint", sidecar=BESIDE_SIDECAR, hosted=HOSTED_REWRITE)
statements("widen_key", DDL, PLAIN, "ALTER TABLE {t} ALTER id TYPE bigint", hosted=HOSTED_REWRITE)
statements("attach_partition", DDL, ["visit"], *NEW_PARTITION,
           sidecar=BESIDE_SIDECAR, hosted=HOSTED_REWRITE)
statements("rename_table", "Renaming a table", TABLES,
           "ALTER TABLE {t} RENAME TO other", "ALTER TABLE other RENAME TO {t}")
statements("create_index", "CREATE INDEX", PLAIN, "CREATE INDEX CONCURRENTLY ON {t} (ref)",
           hosted=HOSTED_DDL)
statements("vacuum_full", "VACUUM FULL", TABLES, "VACUUM FULL {t}",
           sidecar=BESIDE_SIDECAR, hosted=HOSTED_REWRITE)


@step("Swapping a table", PLAIN, calm=True)
def swap_table(world: World, table: str) -> None:
    world.apply_rules(f"""LOCK {table}; CREATE TABLE new (LIKE {table} INCLUDING ALL);
        INSERT INTO new TABLE {table}; SELECT mlcache.detach('{table}');
        ALTER TABLE {table} RENAME TO old; ALTER TABLE new RENAME TO {table}""")
    world.sql("DROP TABLE old")


@step("Swapping a table", PLAIN, calm=True)
def swap_table_by_name(world: World, table: str) -> None:
    """The migration does not mention mlcache."""
    world.sql(f"""BEGIN; LOCK {table}; CREATE TABLE new (LIKE {table} INCLUDING ALL);
        INSERT INTO new TABLE {table};
        ALTER TABLE {table} RENAME TO old; ALTER TABLE new RENAME TO {table}; COMMIT""")
    world.sql("DROP TABLE old")


@step("Dropping the view", ["draft"], calm=True)
def drop_view_of_query(world: World, table: str) -> None:
    """The alert must begin although nobody calls health().  Each time has a key of its own."""
    number, = world.sql("SELECT nextval('tick')")
    key = f"{table}:{number}:{{id}}"
    world.sql(f"CREATE TABLE {table} (id int PRIMARY KEY)")
    world.sql("SELECT mlcache.attach_query(%s, %s, action => 'delete')",
              key, f"SELECT id FROM {table} WHERE id = {{id}}")
    view, = world.sql("SELECT view::text FROM mlcache.documents WHERE key = %s", key)
    world.sql(f"DROP VIEW {view} CASCADE; DROP TABLE {table}")
    until("the alert", lambda: world.has_alerted("query dropped", key))
    world.admin("DELETE FROM mlcache.dropped_query WHERE key = %s", key)
