"""What an application does beside the flusher: attaching, holding rows, and writing on."""
import json
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from world import Session, Site, until

# Once it is switched on, autovacuum takes many minutes for this table, as for any large one.
SLOW_TO_VACUUM = """
CREATE TABLE post (id int PRIMARY KEY, n int DEFAULT 0, note char(99) DEFAULT '')
    WITH (fillfactor = 10, autovacuum_enabled = off,
          autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1);
INSERT INTO post SELECT generate_series(1, 15000);
"""
VACUUM_PID = """SELECT pid FROM pg_stat_progress_vacuum
    WHERE datname = current_catalog AND relid = 'post'::regclass"""


def attach(table: str, key: str = "{id}", **rules: str) -> str:
    merge = json.dumps({**rules, "insert": True})
    return f"SELECT mlcache.attach('{table}', '{table}:{key}', merge => '{merge}');"


def no_audit(table: str) -> str:
    """Follows attach() in its transaction, where an audit in the background would disturb."""
    return ("UPDATE mlcache.site_definition SET to_audit = false"
            f" WHERE relation = '{table}'::regclass;")


def merge(key: str, **operands: object) -> str:
    return f"SELECT mlcache.merge('{key}', '{json.dumps(operands)}');"


def merge_in_redis(site: Site, key: str, *operands: object) -> None:
    call = "FCALL", "mlc_merge", 1, key, site.namespace(), *operands
    until("Redis to take a change", lambda: site.redis.function_list()
          and site.redis.execute_command(*call) == "ok")


def start_autovacuum(site: Site) -> int:
    """Returns the process that vacuums SLOW_TO_VACUUM."""
    site.server.configure("autovacuum_naptime", "1s")
    site.server.configure("autovacuum", "on")
    site("ALTER TABLE post SET (autovacuum_enabled = on)")
    return int(until("autovacuum", lambda: site(VACUUM_PID)))


def like_two_posts() -> str:
    """Takes its rows in the opposite order to the flusher's."""
    low, high = sorted(random.sample(range(1, 41), 2))
    return (f"UPDATE post SET n = n + 1 WHERE id = {high}; SELECT pg_sleep(0.03);"
            f"UPDATE post SET n = n + 1 WHERE id = {low}")


def spare_in_deadlocks(group: list[Site]) -> None:
    """A session that looks for a deadlock while the flusher stalls would be its victim."""
    for site in group:
        site.server.configure("deadlock_timeout", "20s")


def waiters(site: Site, kind: str = "client backend") -> int:
    return int(site("SELECT count(*) FROM pg_stat_activity"
                    " WHERE wait_event_type = 'Lock' AND backend_type = %s", kind))


@contextmanager
def open_transaction(site: Site, statements: str) -> Iterator[Session]:
    with closing(Session(site.dsn)) as session:
        session("BEGIN;" + statements)
        yield session
        session("COMMIT")


@contextmanager
def writers(sites: list[Site], transaction: Callable[[], str]) -> Iterator[list[str]]:
    """Runs a session for each element.  Gives what they have committed, and raises any error."""
    def write(site: Site) -> None:
        with closing(Session(site.dsn)) as session:
            while not over.is_set():
                statements = transaction()
                session(statements)
                committed.append(statements)

    over = threading.Event()
    committed: list[str] = []
    with ThreadPoolExecutor(len(sites)) as pool:
        sessions = [pool.submit(write, site) for site in sites]
        try:
            yield committed
        finally:
            over.set()
            for session in sessions:
                session.result()
