"""What the result cache costs where it cannot help, in CPU time of the backend and in WAL."""
import itertools
import os
import re
import statistics
import time
from collections.abc import Iterator
from typing import NamedTuple

import psycopg
from harness import REPETITIONS, Database, in_turn

TURNS = 6
WARM_TURNS = 4
WIDE = ', '.join(f'c{n} {("int", "text")[n % 2]} DEFAULT {n}' for n in range(58))
SCHEMA = f"""
    CREATE TABLE log (id int PRIMARY KEY, v int DEFAULT 0, pad text DEFAULT repeat('x', 100))
        WITH (fillfactor = 50);
    CREATE TABLE wide_log (id int PRIMARY KEY, v int DEFAULT 0, {WIDE}) WITH (fillfactor = 50);
    CREATE TABLE item (LIKE log INCLUDING ALL) WITH (fillfactor = 50);
    CREATE TABLE wide_item (LIKE wide_log INCLUDING ALL) WITH (fillfactor = 50);
    CREATE TABLE purged (id int);
    CREATE TABLE batch (LIKE wide_log INCLUDING ALL);
    INSERT INTO log SELECT generate_series(0, 19999); INSERT INTO item TABLE log;
    INSERT INTO wide_log SELECT generate_series(0, 1999); INSERT INTO wide_item TABLE wide_log;
    CREATE TABLE source AS SELECT n AS id, jsonb_object_agg('k' || k, 'word ' || k * n) AS body
        FROM generate_series(1, 100) n, generate_series(1, 1000) k GROUP BY n;
    CREATE TABLE document (LIKE source);
    CREATE INDEX ON document ((body ->> 'k1')); CREATE INDEX ON document ((body ->> 'k2'));
    CREATE FUNCTION value_of(int) RETURNS int STABLE LANGUAGE plpgsql
        AS 'BEGIN RETURN (SELECT v FROM item WHERE id = $1); END'"""


class Case(NamedTuple):
    """{n} in a statement is a number that counts its runs."""
    title: str
    target: float
    statement: str
    runs: int = 1               # in a turn
    each_turn: str = ''         # these three are not measured
    each_run: str = ''
    first: str = ''


UPDATE = 'UPDATE %s SET v = v + 1 WHERE id = mod({n}, 1000)'
READ = 'SELECT * FROM %s WHERE id = 1500;'
WRITE = 'UPDATE item SET v = v + 1 WHERE id = 1'
SUM = 'SELECT sum(v) FROM item WHERE v <> -1 - {n}'
JOIN = 'SELECT sum(b.v) FROM item a JOIN item b ON b.id = a.id + 7 WHERE a.id < 900 AND a.v >= -{n}'
LIST = 'SELECT * FROM item WHERE id < 3000 AND v >= -{n} ORDER BY v, -id'
CALLS = 'SELECT sum(value_of(id)) FROM item WHERE id < 900 AND v >= -{n}'
TOKEN = "SELECT set_config('app.token', to_json(array_fill({n}, ARRAY[200]))::text, false)"
BY_CLAIM = "SELECT * FROM item WHERE id = (current_setting('app.token')::jsonb ->> 0)::int"
CASES = [
    Case('Unread: insert a row', .97, 'INSERT INTO log VALUES (20000 + {n})', 200),
    Case('Unread: update a row', .97, UPDATE % 'log', 200),
    Case('Unread: update a row of 60 columns', .97, UPDATE % 'wide_log', 200),
    Case('Unread: insert 2,000 rows', .97, 'INSERT INTO batch TABLE wide_log', 1, 'TRUNCATE batch'),
    Case('Unread: delete 2,000 rows', .97, 'DELETE FROM batch', 1,
         'TRUNCATE batch; INSERT INTO batch TABLE wide_log'),
    Case('Unread: COPY', .97, "COPY batch (id) FROM PROGRAM 'seq 2000'", 1, 'TRUNCATE batch'),
    Case('Unread: delete large indexed values', .97, 'DELETE FROM document', 1,
         'TRUNCATE document; INSERT INTO document TABLE source'),
    Case('Read once: delete 100,000 rows', .97, 'DELETE FROM purged', 1,
         'TRUNCATE purged; INSERT INTO purged SELECT generate_series(1, 100000)',
         first=READ % 'purged' * 3),
    Case('With entries: update a row', .95, UPDATE % 'item', 200, READ % 'item' * 3),
    Case('With entries: update a row of 60 columns', .95, UPDATE % 'wide_item', 200,
         READ % 'wide_item' * 3),
    Case('Never repeated: a row', .97, 'SELECT * FROM item WHERE id = 5 AND v >= -{n}', 300),
    Case('Never repeated: a sum', .97, SUM, 3),
    Case('Never repeated: a token of 1 kB', .97, BY_CLAIM, 300, each_run=TOKEN),
    Case('Always outdated: a row', .97, 'SELECT v FROM item WHERE id = 1', 100, each_run=WRITE),
    Case('Always outdated: a sum', .97, 'SELECT sum(v) FROM item', 3, each_run=WRITE),
    Case('Always outdated: 900 calls', .97, CALLS.format(n=0), 3, each_run=WRITE),
    Case('A hit under 10,000 savepoints', 1, READ % 'wide_item', 100,
         first='BEGIN; DELETE FROM log WHERE id = 0;' + f'SAVEPOINT s; {READ % "item"}' * 10000),
    # A shape without a history loads a statement at its second run.
    *[Case(f'A load: {title}', .9, statement, 1, 'SELECT forget()', statement)
      for title, statement in
      [('a sum', SUM), ('a join', JOIN), ('3,000 rows', LIST), ('900 calls', CALLS)]],
]


class Spent(NamedTuple):
    cpu: int                    # nanoseconds
    wal: int                    # bytes


Numbers = dict[str, Iterator[int]]


class Session:
    def __init__(self, database: str, case: Case, numbers: Iterator[int]) -> None:
        self.case, self.numbers = case, numbers
        self.connection = psycopg.connect(dbname=database, autocommit=True, prepare_threshold=10**9)
        pid = self.connection.info.backend_pid
        os.sched_setaffinity(pid, os.sched_getaffinity(0))
        self.clock = ~pid << 3 | 2      # clock_getcpuclockid() of Linux
        self.connection.execute('SET jit = off; SET max_parallel_workers_per_gather = 0')
        self.connection.execute(case.first)

    def send(self, statement: str, number: int) -> None:
        parameters = [str(number)] if '{n}' in statement else None
        self.connection.execute(statement.format(n='%s::int'), parameters, prepare=True)

    def turn(self, observer: Database) -> Spent:
        self.connection.execute(self.case.each_turn)
        start, spent = observer.value('SELECT pg_current_wal_insert_lsn()'), 0
        for number in itertools.islice(self.numbers, self.case.runs):
            if self.case.each_run:
                self.send(self.case.each_run, number)
            spent -= time.clock_gettime_ns(self.clock)
            self.send(self.case.statement, number)
            spent += time.clock_gettime_ns(self.clock)
        return Spent(spent, int(observer.value('SELECT pg_current_wal_insert_lsn() - %s', start)))


def take_turns(observer: Database, case: Case, numbers: Numbers) -> list[dict[str, Spent]]:
    """One process can be some percent faster than another, so each call has new sessions."""
    sessions = [(name, Session(name, case, numbers[name])) for name in in_turn(numbers)]
    turns = [{name: session.turn(observer) for name, session in sessions[::(-1) ** turn]}
             for turn in range(WARM_TURNS + TURNS)]
    for _, session in sessions:
        session.connection.close()
    return turns[WARM_TURNS:]


def measure(observer: Database, case: Case, numbers: Numbers) -> None:
    turns = [turn for _ in range(2 * REPETITIONS) for turn in take_turns(observer, case, numbers)]
    speeds = [turn['off'].cpu / turn['on'].cpu for turn in turns]
    total = sum(turn['off'].cpu for turn in turns) / sum(turn['on'].cpu for turn in turns)
    wal = statistics.median((turn['on'].wal + 1) / (turn['off'].wal + 1) for turn in turns)
    plain = statistics.median(turn['off'].cpu for turn in turns) / case.runs / 1000
    print(f'| {case.title} | {plain:,.0f} | {statistics.median(speeds):.2f} | {total:.2f} '
          f'| {case.target} | {wal:.2f} |', flush=True)


def run(db: Database) -> None:
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    db.stop_relay()
    forget = "CREATE FUNCTION forget() RETURNS void LANGUAGE sql AS '%s'"
    for name, setup in ('off', forget % ''), ('on', f"""
            CREATE EXTENSION mlcache; SELECT mlcache.cache_results();
            {forget % 'SELECT mlcache.reset_stats()'}"""):
        db.run(f'CREATE DATABASE "{name}"')
        for statements in SCHEMA, setup, 'VACUUM ANALYZE':
            Database(f'dbname={name}').run(statements)
    print('\n| | us without the cache | x the speed: median | in all | target | x the WAL |')
    print('|---' * 6 + '|')
    numbers: Numbers = {'off': itertools.count(), 'on': itertools.count()}
    for case in CASES:
        if re.search(os.environ.get('BENCH_PARTS', ''), case.title):
            measure(db, case, numbers)
