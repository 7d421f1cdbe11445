"""Read sets: hits, recordings, writers, a backlog, memory, and hit ratios.

Most figures are CPU time, which other work on the machine changes least.
BENCH_PARTS chooses some of the parts.
"""
import os
import random
import resource
import time
from typing import Callable

from harness import (BIN, REPETITIONS, Database, Table, boost, children_cpu, cpu, create_table,
                     in_turn, other_server, pgbench, redis_pid)

ROWS = 20_000
CALLS = 1000                    # of one contender in one turn
SECONDS = 3

ONE = 'SELECT sum(v) FROM part WHERE id = $1'
HUNDRED = 'SELECT sum((SELECT v FROM part WHERE id = g)) FROM generate_series(1, $1) g'
QUERIES = {
    'a row by its key': 'SELECT * FROM part WHERE id = $1',
    'a join of 10 rows': 'SELECT * FROM part a JOIN part b ON b.id = a.v WHERE a.grp = $1',
    'a sum over 20,000 rows': 'SELECT sum(v) FROM part WHERE v >= $1',
}
PARTS = f"""
    CREATE TABLE part (id int PRIMARY KEY, grp int, v int);
    INSERT INTO part SELECT g, 1 + g / 10, 1 + g * 7 % {ROWS} FROM generate_series(1, {ROWS}) g;
    CREATE INDEX ON part (grp)"""


def cost(db: Database, script: Callable[[int], list[str]], calls: int) -> float:
    """The backend's CPU for each call, whose statements are sent one by one."""
    pid = db.conn.get_backend_pid()
    boost(pid)
    began = cpu(pid)
    for n in range(1, calls + 1):
        for statement in script(n):
            db.run(statement)
    return (cpu(pid) - began) / calls


def hits(db: Database) -> None:
    contenders = {
        'get': "mlcache.get('part:1')",
        'fetch': f"mlcache.fetch('one', '{ONE}', '{{1}}')",
        'query, 1 value': f"mlcache.query('{ONE}', '{{1}}')",
        'query, 100 values': f"mlcache.query('{HUNDRED}', '{{100}}')",
    }
    db.run("SELECT mlcache.attach('part', key => 'part:{id}')")
    db.wait_applied()
    source = 'L2' if db.value('SHOW mlcache.l1_size') == '0' else 'L1'
    figures = Table(f'a hit in {source}, prepared', 'us of the backend')
    for number, call in enumerate(contenders.values()):
        db.run(f'PREPARE hit{number} AS SELECT {call}; EXECUTE hit{number}')
    for _ in range(3 * REPETITIONS):
        for number, name in in_turn(enumerate(contenders)):
            figures.add(name, cost(db, lambda n, number=number: [f'EXECUTE hit{number}'], CALLS))
            if db.value('SELECT source FROM mlcache.last_read()') != source:
                raise RuntimeError(f'{name} was not a hit')
    figures.print(['get', 'fetch', 'query, 1 value'], digits=1)
    db.run("SELECT mlcache.detach('part')")


def recorded(db: Database, statement: str, calls: int) -> float:
    db.run('BEGIN')
    key = db.value("SELECT mlcache.begin_recording('bench')")
    took = cost(db, lambda n: [statement % n], calls)
    if not db.value('SELECT fill FROM mlcache.end_recording(%s)', key):
        raise RuntimeError(f'{statement} was not cached')
    db.run('COMMIT')
    return took


def unrecorded(db: Database, statement: str, calls: int) -> float:
    db.run('BEGIN')
    took = cost(db, lambda n: [statement % n], calls)
    db.run('COMMIT')
    return took


def recording(db: Database) -> None:
    bare = other_server('logical')
    bare.run(PARTS)
    bare.run('VACUUM ANALYZE part')
    contenders = {'without mlcache': (unrecorded, bare), 'not recorded': (unrecorded, db),
                  'recorded': (recorded, db)}
    for number, (title, query) in enumerate(QUERIES.items()):
        for session in db, bare:
            session.run(f'PREPARE query{number} (int) AS {query}')
        forms = {'prepared': f'EXECUTE query{number}(%d)', 'planned': query.replace('$1', '%d')}
        calls = 10 if 'sum' in title else CALLS // 5
        for how, statement in forms.items():
            figures = Table(f'{title}, {how}', 'us of the backend')
            for _ in range(3 * REPETITIONS):
                for name, (measure, session) in in_turn(contenders.items()):
                    figures.add(name, measure(session, statement, calls))
            figures.print(['without mlcache', 'not recorded'], digits=1)

    ends = {
        'two other statements': lambda n: [
            'BEGIN', f"SELECT md5('{n}')", f"SELECT md5('{n}')", 'COMMIT'],
        'begin and end': lambda n: [
            'BEGIN', f"SELECT set_config('bench.key', mlcache.begin_recording('{n}'), true)",
            "SELECT fill FROM mlcache.end_recording(current_setting('bench.key'))", 'COMMIT'],
    }
    figures = Table('a recording of nothing', 'us of the backend')
    for _ in range(3 * REPETITIONS):
        for name in in_turn(ends):
            figures.add(name, cost(db, ends[name], CALLS // 5))
    figures.print(['two other statements'], digits=1)


def loops(db: Database) -> None:
    """Calls in a PL/pgSQL loop, where no round trip hides what they cost."""
    def measure(name: str, statement: str, record: bool = False) -> Callable[[], float]:
        db.run(f"""
            CREATE FUNCTION {name}(first int, last int) RETURNS void LANGUAGE plpgsql AS $$
            DECLARE
                t text;
            BEGIN
                FOR n IN first .. last LOOP {statement}; END LOOP;
            END $$""")
        run_it = recorded if record else unrecorded
        return lambda: run_it(db, f'SELECT {name}(%d, {CALLS})', 1) / CALLS

    def compare(title: str, contenders: dict[str, Callable[[], float]]) -> None:
        figures = Table(f'{title}, in a loop', 'us of the backend')
        for contender in contenders.values():
            contender()
        for _ in range(5 * REPETITIONS):
            for name in in_turn(contenders):
                figures.add(name, contenders[name]())
        figures.print(list(contenders)[:1], digits=2)

    for number, (title, query) in enumerate(list(QUERIES.items())[:2]):
        statement = query.replace('SELECT', 'PERFORM').replace('$1', 'n % 50 + 1')
        compare(title, {'not recorded': measure(f'plain{number}', statement),
                        'recorded': measure(f'recorded{number}', statement, True)})

    db.run("SELECT mlcache.attach('part', key => 'part:{id}')")
    db.wait_applied()
    for keys in 1, CALLS:
        key = f'(n % {keys} + 1)::text'
        compare(f'hits of {keys} key(s)', {
            'get': measure(f'get{keys}', f"t := mlcache.get('part:' || {key})"),
            'query': measure(f'query{keys}', f"t := mlcache.query('{ONE}', ARRAY[{key}])")})
    db.run("SELECT mlcache.detach('part')")


def fill(db: Database, table: str) -> None:
    call = (f"mlcache.get('{table}:' || g)" if table != 'watched' else
            f"mlcache.query('SELECT * FROM {table} WHERE id = $1', ARRAY[g::text])")
    db.wait_applied()
    boost(db.conn.get_backend_pid())
    db.run(f'SELECT count({call}) FROM generate_series(1, {ROWS}) g')
    if db.value('SELECT source FROM mlcache.last_read()') == 'row':
        raise RuntimeError(f'{table} is not cached')


def spent(db: Database) -> dict[str, float]:
    """CPU so far of clients and backends that have ended, of the relay and of Redis."""
    clients = resource.getrusage(resource.RUSAGE_CHILDREN)
    backends = children_cpu(db.postmaster_pid())
    relay = db.relay_pid()
    return {'clients': (clients.ru_utime + clients.ru_stime) * 1e6, 'backends': backends,
            'relay': cpu(relay) if relay else 0, 'Redis': cpu(redis_pid())}


def writers(db: Database) -> None:
    """The relay is stopped for the first two tables, and the others are cached at the start."""
    uncached = ['plain', 'empty_trigger']
    rates = Table('16 writers, fsync off', 'transactions/s')
    costs = Table('CPU of clients, backends, relay and Redis', 'us a transaction')
    parts = {part: Table(f'CPU of {part}', 'us a transaction') for part in spent(db)}
    for table in 'empty_trigger', 'trigger_capture':
        create_table(db, table, ROWS)
    db.run(f"CREATE FUNCTION do_nothing() RETURNS trigger LANGUAGE c AS '{BIN}/delete'")
    db.run('CREATE TRIGGER n AFTER UPDATE ON empty_trigger FOR EACH ROW '
           'EXECUTE FUNCTION do_nothing()')
    db.run("SELECT mlcache.attach('trigger_capture', key => 'trigger_capture:{id}', "
           "capture => 'trigger')")
    for _ in range(REPETITIONS):
        for table in in_turn([*uncached, 'trigger_capture', 'watched']):
            if table in uncached:
                db.stop_relay()
            else:
                fill(db, table)
                boost(db.relay_pid())
            began = spent(db)
            script = f'\\set id random(1, {ROWS})\nUPDATE {table} SET v = v + 1 WHERE id = :id;\n'
            rate, (took,) = pgbench(db, table, [(script, 1)], 16, SECONDS)
            while db.value("SELECT count(*) FROM pg_stat_activity "
                           "WHERE application_name = 'pgbench'"):
                time.sleep(0.01)
            if table not in uncached:
                db.wait_applied()
            each = {part: (ran - began[part]) / len(took) for part, ran in spent(db).items()}
            rates.add(table, rate)
            costs.add(table, sum(each.values()))
            for part, figures in parts.items():
                figures.add(table, each[part])
            db.start_relay()
    rates.print(['plain'])
    costs.print(['plain'], digits=1)
    for figures in parts.values():
        figures.print(digits=1)


def backlog(db: Database) -> None:
    """Every change removes one entry."""
    for rows in 1, 100:
        rates = Table(f'a backlog in transactions of {rows}', 'changes/s')
        costs = Table('CPU of the relay and Redis', 'us a change')
        for _ in range(REPETITIONS):
            for table in in_turn(['keyed', 'watched']):
                fill(db, table)
                db.pause()
                db.run('SET synchronous_commit = off')
                db.run('CALL bench_write(%s, %s, %s)', table, ROWS, rows)
                version = db.commit_version()
                pids = db.relay_pid(), redis_pid()
                boost(pids[0])
                began, ran = time.monotonic(), cpu(*pids)
                db.resume()
                db.wait_applied(version)
                rates.add(table, ROWS / (time.monotonic() - began))
                costs.add(table, (cpu(*pids) - ran) / ROWS)
        rates.print(['keyed'])
        costs.print(['keyed'], digits=2)


def own_memory(pid: int) -> float:
    with open(f'/proc/{pid}/status', encoding='ascii') as status:
        return next(int(line.split()[1]) for line in status if line.startswith('RssAnon')) / 1024


def memory(db: Database) -> None:
    """Recordings that each read one row by its key, and so have a tag of their own."""
    db.run("""
        CREATE PROCEDURE bench_record(first int, last int) LANGUAGE plpgsql AS $$
        DECLARE
            key text;
        BEGIN
            FOR n IN first .. last LOOP
                key := mlcache.begin_recording(n::text, label => 'memory');
                PERFORM v FROM part WHERE id = n;
                key := (mlcache.end_recording(key)).reason;
                COMMIT;
            END LOOP;
        END $$""")
    boost(db.conn.get_backend_pid())
    boost(db.relay_pid())
    print('\n| registered | refused | evicted | shared, MB | relay, MB | backend, MB |')
    print('|---' * 6 + '|')
    done = 0
    for total in 10**4, 10**5, 10**6:
        db.run('CALL bench_record(%s, %s)', done + 1, total)
        db.wait_applied()
        done = total
        refused, evicted = db.row(
            "SELECT not_cached, evicted FROM mlcache.stat_queries WHERE query = 'memory'")
        shared = db.value(
            "SELECT pg_size_bytes(current_setting('mlcache.read_set_size'))") / 2**20
        print(f'| {total - refused:,} | {refused:,} | {evicted:,} | {shared:.1f} '
              f'| {own_memory(db.relay_pid()):.1f} '
              f'| {own_memory(db.conn.get_backend_pid()):.1f} |', flush=True)


RESULT_HITS = 'SELECT coalesce(sum(hits), 0) FROM mlcache.stat_results'
LISTINGS = {
    'email = $1': "WHERE email = 'User{n}'",
    'lower(email) = $1': "WHERE lower(email) = 'user{n}'",
    'a range of time': "WHERE at BETWEEN to_timestamp({n}00) AND to_timestamp({n}49)",
    'the newest twenty': 'ORDER BY at DESC LIMIT 20 OFFSET {n} % 5 * 20',
    'the top twenty, without an index': 'ORDER BY score DESC LIMIT 20 OFFSET {n} % 5 * 20',
    'path LIKE $1': "WHERE path LIKE '{n}/%'",
}


def hit_ratio(db: Database, clauses: str, counters: list[str], watched: bool) -> float:
    """Of reads with 20 arguments, first misses included, with a write after every tenth."""
    draw = random.Random(1)
    found = 0
    before = db.value(RESULT_HITS)
    for call in range(CALLS):
        if call % 10 == 0:
            counter = draw.choice(counters)
            db.run(f'UPDATE listed SET {counter} = {counter} + 1 WHERE id = %s',
                   draw.randint(1, ROWS // 4))
            if watched:
                db.wait_applied()
        query = f'SELECT *, {len(counters)} FROM listed ' + clauses.format(n=draw.randint(1, 20))
        if watched:
            found += db.row('SELECT mlcache.query(%s) IS NULL, (mlcache.last_read()).source',
                            query)[1] in ('L1', 'L2')
        else:
            db.conn.cursor().execute(query)
    return 100 * (found + int(db.value(RESULT_HITS) - before)) / CALLS


def ratios(db: Database) -> None:
    db.run(f"""
        CREATE TABLE listed AS
        SELECT g AS id, 'User' || g AS email, to_timestamp(g) AS at, g / 50 || '/' || g AS path,
            -g AS score, 0 AS views, 0 AS likes, 0 AS shares FROM generate_series(1, {ROWS // 4}) g;
        ALTER TABLE listed ADD PRIMARY KEY (id), ADD UNIQUE (email), ADD UNIQUE (at);
        CREATE UNIQUE INDEX ON listed (lower(email));
        ANALYZE listed""")
    for cache in "watch('listed')", 'cache_results()':
        db.run(f"SELECT mlcache.unwatch('listed'), mlcache.{cache}")
        print(f'\n| hits under {cache}, % | one counter | three counters |\n|---|---|---|')
        for name, clauses in LISTINGS.items():
            one, three = (hit_ratio(db, clauses, counters, cache.startswith('watch'))
                          for counters in (['views'], ['views', 'likes', 'shares']))
            print(f'| {name} | {one:.0f} | {three:.0f} |', flush=True)
    db.run('SELECT mlcache.cache_results(false)')


def run(db: Database) -> None:
    parts = {part.__name__: part
             for part in (hits, recording, loops, writers, backlog, memory, ratios)}
    db.run(PARTS)
    db.run('VACUUM ANALYZE part')
    for table in 'plain', 'keyed', 'watched':
        create_table(db, table, ROWS)
    db.run("SELECT mlcache.watch('part'), mlcache.watch('watched')")
    db.run("SELECT mlcache.attach('keyed', key => 'keyed:{id}')")
    db.wait_applied()
    for name in os.environ.get('BENCH_PARTS', ' '.join(parts)).split():
        parts[name](db)
