"""Reads that every write changes, under mlcache.result_incremental and without a cache."""
import time

from harness import REPETITIONS, Database, Table, in_turn
from rechecks import BATCH, CHANGING, ROWS, SALE, compare, cpu, make_databases, selling

REVENUE = 'SELECT at::date, count(*), sum(total) FROM sale GROUP BY 1 ORDER BY 1'
FLOATS = CHANGING.replace('sum(total)', 'sum(total::float8)')


def maintain(db, table='sale'):
    for _ in range(6):
        db.run(SALE.replace('sale', table))
        db.run(REVENUE.replace('sale', table))


def compare_sizes(writer):
    table = Table('Revenue by day after 1,000 inserts, over ten times the rows',
                  'in a second of CPU time')
    writer.run('CREATE TABLE tenfold AS SELECT at, total FROM sale, generate_series(1, 10)'
               f' WHERE id <= {ROWS}; ANALYZE tenfold')
    readers = {name: Database('dbname=on') for name in ('sale', 'tenfold')}
    for name, reader in readers.items():
        maintain(reader, name)
    for _ in range(REPETITIONS):
        for name in in_turn(readers):
            began = cpu(readers[name])
            for _ in range(20):
                writer.run(BATCH.replace('sale', name))
                readers[name].run(REVENUE.replace('sale', name))
            table.add(name, 20 / (cpu(readers[name]) - began))
    table.print(['sale'])


def run(db):
    db.set('mlcache.result_incremental', 'on')
    others = make_databases(db)

    def load():
        maintain(others['on'])

    compare('A slow read that cannot be maintained', FLOATS, 40,
            between=lambda name: others[name].run(SALE))
    with selling('off'), selling('on'):
        compare('Revenue by day, once a second beside 1,000 inserts a second', REVENUE, 3, load,
                lambda name: time.sleep(0.5))
    compare('Inserts of one row beside a maintained result', SALE, 4000, load)
    compare('Inserts of 1,000 rows beside a maintained result', BATCH, 30, load)
    compare_sizes(others['on'])
