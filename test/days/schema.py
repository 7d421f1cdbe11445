"""The tables, rules and keys of a day."""
from typing import Any, Iterable

from postgres import Session

BASKET = "SELECT b.id, b.n, i.n AS m FROM basket b JOIN item i ON i.id = b.ref"
# Each table has the columns id, ref, n and note, and the keys TABLE:{id}.
RULES: dict[str, dict[str, str]] = {
    "item": {"ttl": "1 h"},
    "price": {"ttl": "1 h", "action": "update"},            # has a mirror
    "stock": {"action": "replicate"},
    "account": {"ttl": "1 h", "consistency": "strong"},
    "visit": {"ttl": "1 h"},                                # has partitions
    "page": {"action": "delete"},
    "member": {"action": "delete"},
    "basket": {"ttl": "1 h", "shape": "row", "query": BASKET + " WHERE b.id = {id}"},
}
SIDECAR_RULES = {table: {"action": "delete"} for table in ("item", "visit", "page", "member")}
# With a JSON file, all rules have the action delete too.  Only the prefix has a broad template.
HOSTED_RULES: dict[str, dict[str, Any]] = {
    "item": {},
    "visit": {},
    "page": {},
    "member": {},
    "basket": {"query": RULES["basket"]["query"]},
    "account": {"confirmed": True, "key": "account:{rest}",
                "query": "SELECT {rest}::text FROM account"},
}
TABLES = list(RULES)
# The tables that have no partitions, and a rule on the table itself.
PLAIN = [table for table in TABLES if table not in ("visit", "basket")]

# Each writer has its own rows, so that none waits for another or heals another's keys.
APP, STEP = range(1, 31), range(31, 51)
OPEN, PREPARED, LATE, STRONG, PROBE, AUDITED, WAITING, BEHIND = range(51, 59)
# No world has both audits and a watcher.
WATCHED = AUDITED
# Nobody writes the canaries, so their keys go only in a purge.
CANARIES = range(59, 64)
# The last five are in a partition that a step attaches.
IDS = [*range(1, 64), *range(200, 205)]

# Keys that belong to no row.  The logins resemble the keys of rows, a join and a prefix, but they
# match no template.
LOGIN_FORMS = ["member:session:", "item:session:", "visit:1:", "basket:guest-", "accounts:"]
LOGINS = [f"{form}{n}" for form in LOGIN_FORMS for n in range(20)]
FOREIGN = ["session:9f8e", "page:import_lock", "item:042", "stock:7:lock", "member:count"]
CROWD = [f"session:{n}" for n in range(20_000)]


def keys(table: str, ids: Iterable[int] = IDS) -> list[str]:
    return [f"{table}:{id}" for id in ids]


def rows(sql: Session, table: str, ids: Iterable[int] = IDS) -> dict[int, Any]:
    """Returns what the keys of these ids should hold."""
    source = f"({BASKET})" if table == "basket" else table
    return dict(sql(f"SELECT id, row_to_json(t) FROM {source} t WHERE id = ANY (%s)", list(ids)))


def create_tables(sql: Session) -> None:
    """Each write takes a new n from the sequence, so no old value can pass for the current one."""
    sql("CREATE SEQUENCE tick")
    columns = "(id int PRIMARY KEY, ref int DEFAULT 1, n int DEFAULT nextval('tick'), note text)"
    for table in TABLES:
        if table == "visit":
            sql(f"""CREATE TABLE visit {columns} PARTITION BY RANGE (id);
                CREATE TABLE visit_1 PARTITION OF visit FOR VALUES FROM (0) TO (40);
                CREATE TABLE visit_2 PARTITION OF visit FOR VALUES FROM (40) TO (200)""")
        else:
            sql(f"CREATE TABLE {table} {columns}")
        sql(f"INSERT INTO {table} SELECT i, i FROM generate_series(1, {CANARIES[-1]}) i")
    # The workers that take locks count here, and note each turn in the ledger.
    sql("""CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0);
        CREATE TABLE ledger (n int, token bigint, held tstzrange)""")
