"""COPY into a table with a strong rule, and attaching many tables at once."""
import time
from typing import Any

from harness import BIN, QUICK, REPETITIONS, WORK, Table, in_turn

ROWS = 300_000 if QUICK else 1_000_000
TABLES = 500
RULE = "SELECT mlcache.attach('loaded', key => 'loaded:{id}', consistency => 'strong')"
CONTENDERS = {
    'no rule': 'SELECT',
    'empty trigger in C': 'CREATE TRIGGER n AFTER INSERT ON loaded FOR EACH ROW '
                          'EXECUTE FUNCTION do_nothing()',
    'strong': RULE,
    'strong, keys hashed': RULE + "; SET mlcache.fault_points = 'capture-runs=skip'",
}


def timed(db: Any, sql: str) -> float:
    start = time.monotonic()
    db.run(sql)
    return time.monotonic() - start


def settle(db: Any) -> float:
    start = time.monotonic()
    if not db.value("SELECT mlcache.wait_applied(mlcache.last_commit_version(), '10 min')"):
        raise RuntimeError('the relay did not catch up')
    return time.monotonic() - start


def copy(db: Any) -> None:
    path = f'{WORK}/primary/rows'
    took = Table(f'COPY of {ROWS} rows', 's')
    after = Table('from its commit until it is applied', 's')
    db.run(f"COPY (SELECT g, g, repeat('x', 50) FROM generate_series(1, {ROWS}) g) TO '{path}'")
    db.run(f"CREATE FUNCTION do_nothing() RETURNS trigger LANGUAGE c AS '{BIN}/delete'")
    for _ in range(REPETITIONS):
        for name in in_turn(CONTENDERS):
            db.run('CREATE TABLE loaded (id int PRIMARY KEY, v int, pad text)')
            db.run(CONTENDERS[name])
            settle(db)
            took.add(name, timed(db, f"COPY loaded FROM '{path}'"))
            after.add(name, settle(db))
            db.run('DROP TABLE loaded; RESET mlcache.fault_points')
    took.print(['no rule'], digits=2)
    after.print(digits=2)


def run(db: Any) -> None:
    names = [f'many{i}' for i in range(TABLES)]
    took = Table(f'{TABLES} tables in one transaction', 's')
    took.add('CREATE TABLE',
             timed(db, ';'.join(f'CREATE TABLE {name} (id int PRIMARY KEY)' for name in names)))
    took.add('attach', timed(db, "SELECT mlcache.attach(('many' || i)::regclass, "
                                 "key => 'many' || i || ':{id}') "
                                 f"FROM generate_series(0, {TABLES - 1}) i"))
    took.add('until it is applied', settle(db))
    took.print(digits=2)
    # One rule stays, so that the relay reads the WAL of every contender.
    db.run('DROP TABLE ' + ', '.join(names[1:]))
    copy(db)
    db.run(f'DROP TABLE {names[0]}')
