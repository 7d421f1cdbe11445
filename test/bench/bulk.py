"""How long the change of another key waits behind something large.

One session changes a row again and again, and asks mlc_peek until the change is
served.  The longest wait from the large commit until wait_applied() counts.
"""
import os
import threading
import time
from collections.abc import Callable

from harness import CACHE, QUICK, Database, redis_client

ROWS = int(os.environ.get('BENCH_ROWS', '300000' if QUICK else '1000000'))
OTHERS = 2 * ROWS
WANTED = os.environ.get('BENCH_CASES', '').split()
THRESHOLD = 50_000

FILL = """
for i = ARGV[1], ARGV[2] do
    local key = ARGV[3] .. i
    redis.call('MSET', key, 'old', 'mlc:{' .. key .. '}', ARGV[4])
    if KEYS[1] then redis.call('ZADD', KEYS[1], 'inf', key) end
end"""
OTHER = "for i = ARGV[1], ARGV[2] do redis.call('SET', 'other:' .. i, 1) end"


def attach(options: str) -> str:
    return f"SELECT mlcache.attach('big', {options})"


KEY = "key => 'big:{id}'"
UPDATE = 'UPDATE big SET n = n + 1'
AT_THRESHOLD = f'{UPDATE} WHERE id <= {THRESHOLD}'
AT_THRESHOLD_OF_VALUES = f'{UPDATE} WHERE id <= {THRESHOLD // 2}'

# name: what is prepared, what is cached then, and the statement
CASES = {
    'invalidate': (attach(KEY), 'rows', UPDATE),
    'invalidate-trigger': (attach(KEY + ", capture => 'trigger'"), 'rows', UPDATE),
    'update': (attach(KEY + ", action => 'update'"), 'rows', UPDATE),
    'replicate': (attach(KEY + ", action => 'replicate'"), '', UPDATE),
    'replicate-trigger':
        (attach(KEY + ", action => 'replicate', capture => 'trigger'"), '', UPDATE),
    'invalidate-threshold': (attach(KEY), 'rows', AT_THRESHOLD),
    'replicate-threshold': (attach(KEY + ", action => 'replicate'"), '', AT_THRESHOLD_OF_VALUES),
    'tag-rule': (attach("tag => 'big:{id}'"), '', UPDATE),
    'watched': ("SELECT mlcache.watch('big')", 'read sets', UPDATE),
    'delete': (attach(KEY), 'rows', 'DELETE FROM big'),
    'truncate': (attach(KEY), 'rows', 'TRUNCATE big'),
    'pattern': ('SELECT 1', 'tagged', "SELECT mlcache.invalidate_pattern('big:*')"),
    'tag': ('SELECT 1', 'tagged', "SELECT mlcache.invalidate_tag('big')"),
    'attach-replicate': ('SELECT 1', '', attach(KEY + ", action => 'replicate'")),
    'detach': (attach(KEY), 'rows', "SELECT mlcache.detach('big')"),
}


class Prober(threading.Thread):
    def __init__(self, namespace: str) -> None:
        super().__init__()
        self.namespace = namespace
        self.longest = 0.0
        self.stopping = False

    def run(self) -> None:
        db, cache = Database(), redis_client(CACHE)
        peek = 'FCALL', 'mlc_peek', 1, 'lamp:1', self.namespace
        while not self.stopping:
            wanted = b'"n":%d}' % db.value('UPDATE lamp SET n = n + 1 RETURNING n')
            began = time.monotonic()
            while wanted not in b''.join(cache.execute_command(*peek)):
                time.sleep(0.002)
            self.longest = max(self.longest, time.monotonic() - began)
            time.sleep(0.02)
        db.conn.close()


def in_parts(count: int, call: Callable[[int, int], object]) -> None:
    for first in range(1, count + 1, 20_000):
        call(first, min(first + 19_999, count))


def fill(db: Database, what: str) -> None:
    """Copies the guard of one real entry, which is quicker than a million fills."""
    cache = redis_client(CACHE)
    if what == 'read sets':
        db.run("SELECT count(mlcache.query('SELECT n FROM big WHERE id = $1', ARRAY[g::text])) "
               "FROM generate_series(1, %s) g", ROWS // 10)
    elif what:
        db.run("SELECT mlcache.get('big:1')" if what == 'rows' else
               "SELECT mlcache.set('big:1', 'old', tags => '{big}')")
        db.wait_applied()
        guard = cache.get('mlc:{big:1}')
        index = [] if what == 'rows' else cache.keys('mlc:tag:*:t:big')
        in_parts(ROWS, lambda *part: cache.eval(FILL, len(index), *index, *part, 'big:', guard))


def relay_cpu(db: Database) -> float:
    with open(f'/proc/{db.relay_pid()}/schedstat', encoding='ascii') as stat:
        return int(stat.read().split()[0]) / 1e9


def measure(db: Database, name: str, namespace: str) -> None:
    prepare, cached, statement = CASES[name]
    db.run('CREATE TABLE big (id int, n int); INSERT INTO big SELECT generate_series(1, %s), 0; '
           'ALTER TABLE big ADD PRIMARY KEY (id)', ROWS)
    db.run(prepare)
    db.wait_applied()
    fill(db, cached)
    prober = Prober(namespace)
    prober.start()
    cpu = relay_cpu(db)
    db.run(statement)
    committed = time.monotonic()
    db.wait_applied()
    applied = time.monotonic() - committed
    prober.stopping = True
    prober.join()
    cpu = relay_cpu(db) - cpu
    print(f'| {name} | {prober.longest:.2f} | {applied:.1f} | {cpu:.1f} |', flush=True)
    db.run('DROP TABLE big')


def run(db: Database) -> None:
    cache = redis_client(CACHE)
    db.run("CREATE TABLE lamp (id int PRIMARY KEY, n int); INSERT INTO lamp VALUES (1, 0); "
           "SELECT mlcache.attach('lamp', key => 'lamp:{id}', action => 'replicate')")
    db.wait_applied()
    namespace = cache.keys('mlc:state:*')[0].decode().split(':')[2]
    in_parts(OTHERS, lambda first, last: cache.eval(OTHER, 0, first, last))
    print(f'\n{ROWS:,} rows beside {OTHERS:,} other keys, in seconds\n')
    print('| In front | Another key waits at most | `wait_applied` returns | CPU of the relay |')
    print('|---|---|---|---|')
    for name in WANTED or CASES:
        measure(db, name, namespace)
