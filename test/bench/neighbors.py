"""What a free lock costs beside the waiters of another lock, and beside a silent server."""
import os
import signal
import time

from harness import CACHE, GLUE, REPETITIONS, Database, Table, in_turn, redis_client, wait_for
from threshold import redis_cpu

LOCKS = 2000
ROUNDS = 500
WAITERS = 200


def free_lock(db: Database, waiters: int) -> float:
    """Redis' CPU time to take and release one, in microseconds."""
    cache, namespace = redis_client(CACHE), db.value('SELECT mlcache.lock_namespace()')
    cache.delete(f'mlc:waits:{namespace}')
    for i in range(waiters + 1):
        cache.execute_command('FCALL', 'mlc_lock', 0, namespace, 'busy', f'w{i}', 'X', 60000, 60000)
    cpu = redis_cpu()
    db.run("SELECT mlcache.lock_acquire('cart:' || g), mlcache.lock_release('cart:' || g) "
           "FROM generate_series(1, %s) g", LOCKS)
    return (redis_cpu() - cpu) * 1e6 / LOCKS


def guarded_write(db: Database, state: str) -> float:
    """Microseconds to lock, read and set a free key, once the second server is in that state."""
    wait_for(lambda: state == db.value(
        "SELECT max(state) FROM mlcache.stat_servers WHERE server = 'second'"))
    began = time.monotonic()
    for _ in range(ROUNDS):
        db.run("SELECT mlcache.lock_acquire_xact('n'); "
               "SELECT mlcache.set('n', (coalesce(mlcache.get('n'), '0')::int + 1)::text)")
    return (time.monotonic() - began) * 1e6 / ROUNDS


def run(db: Database) -> None:
    locks = Table("Redis' CPU time for a free lock", 'us')
    for _ in range(REPETITIONS):
        for waiters in in_turn([0, WAITERS]):
            locks.add(f'{waiters} waiters', free_lock(db, waiters))
    locks.print(['0 waiters'])

    db.run(f"CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url 'unix://{GLUE}')")
    db.run("CREATE TABLE item (id int PRIMARY KEY); SELECT mlcache.attach('item', key => 'i:{id}')")
    second = redis_client(GLUE).info('server')['process_id']
    writes = Table('Lock, read and write on the first of two servers', 'us')
    for _ in range(REPETITIONS):
        writes.add('both answer', guarded_write(db, 'armed'))
        os.kill(second, signal.SIGSTOP)
        try:
            writes.add('the second is silent', guarded_write(db, 'down'))
        finally:
            os.kill(second, signal.SIGCONT)
    writes.print(['both answer'])
