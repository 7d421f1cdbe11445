"""What logical WAL costs: the bytes of an update, and the relay's reading of others' commits."""
from harness import (PREFIX, QUICK, REPETITIONS, Database, Table, cpu, create_table, create_writer,
                     other_server)

WIDTHS = 100, 1000              # bytes of a row's text
UPDATES = 1000
ROWS = 10_000 if QUICK else 50_000


def bytes_of_update(db: Database, width: int) -> float:
    """The WAL of a commit that changes one integer of a row, which stays in its page."""
    table = f'width_{width}'
    db.run(f'CREATE TABLE {table} (id int PRIMARY KEY, v int, pad text) WITH (fillfactor = 80)')
    db.run(f"INSERT INTO {table} VALUES (1, 0, repeat('x', {width}))")
    before = db.value('SELECT pg_current_wal_insert_lsn()')
    db.run('CALL bench_write(%s, %s, 1, 1)', table, UPDATES)
    return float(db.value('SELECT pg_current_wal_insert_lsn() - %s', before)) / UPDATES


def volume() -> None:
    """Neither server has mlcache, since every reader of logical WAL causes this cost."""
    servers = other_server('bare'), other_server('logical')
    print('\n### bytes of WAL for a commit that changes one integer\n')
    print('| | wal_level = replica | wal_level = logical |\n|---|---|---|')
    for width in WIDTHS:
        cells = ' | '.join(f'{bytes_of_update(db, width):,.0f}' for db in servers)
        print(f'| a row with {width:,} bytes of text | {cells} |')


def reading(db: Database) -> None:
    create_table(db, 'ruled', 1)
    db.run(f"SELECT mlcache.attach('ruled', '{PREFIX}{{id}}')")
    db.run('CREATE DATABASE other')
    other = Database('dbname=other')
    create_writer(other)
    create_table(other, 'unruled', ROWS)

    costs = Table("a backlog of another database's single-row commits", 'us of CPU a commit')
    for _ in range(REPETITIONS):
        db.pause()
        other.run("CALL bench_write('unruled', %s, 1)", ROWS)
        relay = db.relay_pid()
        before = cpu(relay)
        db.resume()
        db.wait_applied()
        costs.add('the relay', (cpu(relay) - before) / ROWS)
    costs.print(digits=2)


def run(db: Database) -> None:
    volume()
    reading(db)
