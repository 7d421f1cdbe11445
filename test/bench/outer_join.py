"""A count over a LEFT JOIN whose optional side is written, maintained and without a cache."""
from __future__ import annotations

import itertools

from harness import Database
from rechecks import ROWS, compare, make_databases

BY_SHOP = ('SELECT shop.id, count(sale.id) FROM shop LEFT JOIN sale ON sale.shop = shop.id'
           ' GROUP BY shop.id ORDER BY shop.id')


def change(number: int, shops: int) -> str:
    """Every tenth write gives the last shop its first sale, or takes that away again."""
    if number % 20 == 0:
        return f'INSERT INTO sale (shop) VALUES ({shops})'
    if number % 10 == 0:
        return f'DELETE FROM sale WHERE shop = {shops}'
    return f'INSERT INTO sale (shop) VALUES ({number * 7 % shops})'


def compare_counts(writers: dict[str, Database], shops: int, writes: int, times: int) -> None:
    numbers = {name: itertools.count() for name in writers}

    def write(name: str) -> None:
        for number in itertools.islice(numbers[name], writes):
            writers[name].run(change(number, shops))

    for writer in writers.values():
        writer.run(f"""
            SET synchronous_commit = off; DROP TABLE IF EXISTS shop, sale;
            CREATE TABLE shop (id int PRIMARY KEY); CREATE TABLE sale (id serial, shop int);
            INSERT INTO shop SELECT generate_series(0, {shops});
            INSERT INTO sale (shop) SELECT n % {shops} FROM generate_series(1, {ROWS}) n;
            CREATE INDEX ON sale (shop)""")
        writer.run('VACUUM ANALYZE shop, sale')
    for _ in range(4):
        write('on')
        writers['on'].run(BY_SHOP)
    compare(f'Each of {shops:,} shops with its number of sales, after {writes:,} writes',
            BY_SHOP, times, between=write)


def run(db: Database) -> None:
    db.set('mlcache.result_incremental', 'on')
    writers = make_databases(db)
    compare_counts(writers, 10, 10, 4)
    compare_counts(writers, 1000, 10, 4)
    compare_counts(writers, 1000, 1000, 1)
