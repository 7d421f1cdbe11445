"""A shop's reads and orders, with the result cache and without, by the CPU time of one session."""
import itertools
import os
import random
import sys

from harness import QUICK, REPETITIONS, Database, Table, in_turn
from rechecks import cpu

PRODUCTS = 10_000               # and as many customers
STATEMENTS = 2000 if QUICK else 10_000      # in a turn
WARM_UP = 20_000                # statements
POPULARITY = list(itertools.accumulate(1 / rank for rank in range(1, PRODUCTS + 1)))
SHOP = f"""
    CREATE TABLE product (id int PRIMARY KEY, category int, name text, price numeric, stock int);
    CREATE TABLE sale (id serial PRIMARY KEY, customer int, product int, day int, total numeric);
    INSERT INTO product
    SELECT n, n % 50, md5(n::text), n % 499, 1e6 FROM generate_series(1, {PRODUCTS}) n;
    INSERT INTO sale (customer, product, day, total)
    SELECT 1 + n % {PRODUCTS}, 1 + n * 7 % 9973, n / 1000, n % 499
    FROM generate_series(0, 359999) n;
    CREATE INDEX ON product (category);
    CREATE INDEX ON sale (customer); CREATE INDEX ON sale (day)"""
PAGES = {
    'SELECT * FROM product WHERE id = {product}': 70,
    'SELECT s.id, name, total FROM sale s JOIN product p ON p.id = product'
    ' WHERE customer = {customer} ORDER BY s.id DESC LIMIT 10': 20,
    'SELECT * FROM product WHERE category = {product} % 50 ORDER BY price, id LIMIT 20': 10,
}
REVENUE = 'SELECT day, sum(total) FROM sale WHERE day BETWEEN %s GROUP BY 1 ORDER BY 1'
# Each order changes the last month.
REPORTS = {REVENUE % '330 AND 359': 0.5, REVENUE % '300 AND 329': 0.5}
ORDER = """INSERT INTO sale (customer, product, day, total) VALUES ({customer}, {product}, 359, 1);
    UPDATE product SET stock = stock - 1 WHERE id = {product} RETURNING stock"""


def turn(sessions, chance, weights):
    """Each session's CPU seconds for the same statements, whose results must be equal."""
    began = {name: cpu(db) for name, db in sessions.items()}
    for text in chance.choices(list(weights), weights.values(), k=STATEMENTS):
        product, customer = chance.choices(range(1, PRODUCTS + 1), cum_weights=POPULARITY, k=2)
        for name in in_turn(sessions):
            sessions[name].run(text.format(product=product, customer=customer))
        if sessions['on'].cursor.fetchall() != sessions['off'].cursor.fetchall():
            sys.exit(f'the results differ: {text}')
    return {name: cpu(db) - began[name] for name, db in sessions.items()}


def open_shop(db, name):
    db.run(f'CREATE DATABASE "{name}"')
    owner = Database(f'dbname={name}')
    owner.run(SHOP)
    owner.run('VACUUM ANALYZE')
    if name == 'on':
        owner.run('CREATE EXTENSION mlcache; SELECT mlcache.cache_results()')
    session = Database(f'dbname={name}')
    os.sched_setaffinity(session.conn.get_backend_pid(), {max(os.sched_getaffinity(0))})
    return session


def measure(db, table, weights):
    """Each case gets new shops, so that it inherits neither sales nor cached results."""
    sessions = {name: open_shop(db, name) for name in ('off', 'on')}
    chance = random.Random(1)
    for _ in range(WARM_UP // STATEMENTS):
        turn(sessions, chance, weights)
    for _ in range(REPETITIONS):
        for name, seconds in turn(sessions, chance, weights).items():
            table.add(name, STATEMENTS / seconds)
    table.print(['off'])
    for name, session in sessions.items():
        session.conn.close()
        db.run(f'DROP DATABASE "{name}" WITH (FORCE)')


def run(db):
    db.set('max_parallel_workers_per_gather', 0)    # their time would not be counted
    for title, reads in ('Pages', PAGES), ('Pages and reports', PAGES | REPORTS):
        for orders in 1, 5, 25:
            table = Table(f'{title}, {orders} orders for 100 pages', 'in a second of CPU time')
            measure(db, table, reads | {ORDER: orders})
