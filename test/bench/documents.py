"""Attached queries: what a way back costs, and what it does to the hit ratio.

10,000 film pages over eight tables, with 60,000 rows of film_actor. Actors are
renamed, and each is on six pages. The peers are the page's query run for each
page of each change, and fetch() with one tag on the table of actors.
"""
import subprocess
import time

from harness import (BINDIR, CACHE, HERE, QUICK, REPETITIONS, Database, Table, in_turn, pgbench,
                     redis_client)

FILMS = 1000 if QUICK else 10_000
HOT = 1000                      # pages that are read
TURNS = min(REPETITIONS, 3)
SECONDS = 1 if QUICK else 2
PAGE = 'SELECT * FROM film_page WHERE film_id = $1'
RENAME = 'UPDATE actor SET name = md5(name) WHERE actor_id'
READS = {
    'attach_query': "SELECT mlcache.get('film:' || :id)",
    'one tag': f"SELECT mlcache.fetch('tagged:' || :id, '{PAGE}', ARRAY[(:id)::text], "
               "'1 h', '{actors}')",
    'no cache': 'SELECT json_agg(p) FROM film_page p WHERE film_id = :id',
}
WAYS = {
    'near': 'SELECT 1 FROM link JOIN near USING (m) WHERE n = {n}',
    'far': 'SELECT 1 FROM link a JOIN link b USING (m) JOIN link c ON c.m = b.m '
           'JOIN far ON far.m = c.m WHERE a.n = {n}',
}
IN_FRONT = {
    'nothing': 'SELECT',
    '12 locked ways back': 'INSERT INTO near VALUES (0)',
    '12 endless ways back': 'INSERT INTO far VALUES (0)',
    'a loader of 5 s': 'INSERT INTO slow VALUES (1)',
}


def changes(db: Database, rows: int) -> None:
    """From the commit of so many rows until their pages are gone, or loaded."""
    table = Table(f'{rows:,} changed actors on {6 * rows:,} places of pages', 'rows/s')
    sample = min(rows, 100)
    for _ in range(TURNS):
        db.wait_applied()
        db.run('BEGIN')
        db.run(f'{RENAME} <= {rows}')
        began = time.monotonic()
        db.run('COMMIT')
        db.run('SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)')
        table.add('way back', rows / (time.monotonic() - began))
        began = time.monotonic()
        db.run(f'SELECT count(load_page(film_id)) FROM film_actor WHERE actor_id <= {sample}')
        table.add('loader for each change', sample / (time.monotonic() - began))
    table.print(['loader for each change'])
    print('\nPages reached:', db.value(
        f'SELECT count(DISTINCT film_id) FROM film_actor WHERE actor_id <= {rows}'))


def traffic(db: Database) -> None:
    rate = Table('99 reads for each renamed actor', 'statements/s')
    hits = Table('Their hit ratio', '%')
    write = f'\\set id random(1, {FILMS})\n{RENAME} = :id;\n'
    for _ in range(TURNS):
        for name in in_turn(READS):
            db.wait_applied()
            if name != 'no cache':
                db.run(READS[name].replace(':id', 'n') + f' FROM generate_series(1, {HOT}) n')
            db.run('SELECT mlcache.reset_stats()')
            read = f'\\set id random(1, {HOT})\n{READS[name]};\n'
            rate.add(name, pgbench(db, 'documents', [(read, 99), (write, 1)], 2, SECONDS)[0])
            if name != 'no cache':
                hits.add(name, 100 * float(db.value(
                    'SELECT hit_ratio FROM mlcache.stat_rules WHERE key = %s',
                    'fetch' if name == 'one tag' else 'film:{id}')))
    rate.print(['one tag', 'no cache'])
    hits.print(digits=1)


def held_up(db: Database) -> None:
    """From the commit of another key until it is in Redis, just after a change that is slow."""
    table = Table('Another key arrives behind', 'ms')
    redis = redis_client(CACHE)
    locker = Database()
    db.run("""CREATE TABLE lamp (id int PRIMARY KEY, n int); INSERT INTO lamp VALUES (1, 0);
        CREATE TABLE link AS SELECT n, 0 AS m FROM generate_series(1, 5000) n;
        CREATE TABLE near (m int); CREATE TABLE far (m int); CREATE TABLE slow (id int)""")
    db.run("SELECT mlcache.attach('lamp', key => 'lamp:{id}', action => 'replicate')")
    db.run("SELECT mlcache.attach('slow', key => 'slow:{id}', action => 'refresh', "
           "loader => 'SELECT $1::text FROM pg_sleep(5)')")
    for name, query in WAYS.items():
        db.run("SELECT mlcache.attach_query(%s || i || ':{n}', %s) FROM generate_series(1, 12) i",
               name, query)
    for _ in range(TURNS):
        for name in in_turn(IN_FRONT):
            db.wait_applied()
            if name == '12 locked ways back':
                locker.run('BEGIN; LOCK link')
            db.run(IN_FRONT[name])
            time.sleep(0.01)
            lit = b'"n":%d}' % db.value('UPDATE lamp SET n = n + 1 RETURNING n')
            began = time.monotonic()
            while not (redis.get('lamp:1') or b'').endswith(lit):
                time.sleep(0.0002)
            table.add(name, 1000 * (time.monotonic() - began))
            locker.run('ROLLBACK')
            time.sleep(1.1)     # until the loader has given up, and the ways back have rested
    table.print(['nothing'], digits=1)
    db.run('DROP TABLE lamp, link, near, far, slow CASCADE')


def run(db: Database) -> None:
    subprocess.run([f'{BINDIR}/psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-v', f'films={FILMS}',
                    '-f', f'{HERE}/../t/documents/films.sql', '-c', 'VACUUM ANALYZE'], check=True)
    db.run('CREATE FUNCTION load_page(int) RETURNS json LANGUAGE plpgsql AS '
           f"'BEGIN RETURN (SELECT json_agg(p) FROM ({PAGE}) p); END'")
    db.run('SELECT count(load_page(n)) FROM generate_series(1, 10) n')
    db.run("SELECT mlcache.attach_query('film:{id}', %s)", PAGE)
    db.wait_applied()
    db.run('SELECT mlcache.reset_stats()')
    for rows in 1, 100, FILMS:
        changes(db, rows)
    print('\nWays back that gave up:', db.value('SELECT sum(purges) FROM mlcache.stat_rules'))
    db.run("SELECT mlcache.attach('actor', tag => 'actors')")
    traffic(db)
    db.run('DROP TABLE language, film, actor, film_actor, category, film_category, inventory, '
           'rental CASCADE')
    held_up(db)
