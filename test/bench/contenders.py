"""The ways to delete a changed row's key that peers.py compares.

Each has only what it needs: the application a bare server, the glue logical WAL without
mlcache, and both a Redis that mlcache does not know.
"""
import contextlib
import subprocess
import time
from collections.abc import Iterator

from harness import (BIN, CACHE, GLUE, QUICK, Database, create_slot, create_table, driver,
                     drop_slot, redis_client, wait_for)

ROWS = 10_000 if QUICK else 50_000
BYTES = 128                     # of a value
LAST_ID = -1                    # the row that is written after all others


def rows_written(count: int) -> list[int]:
    """The ids of the first rows that bench_write() and application.c change."""
    return [1 + n * 611953 % ROWS for n in range(count)]


class Uncached:
    """A table whose keys nobody deletes."""

    def __init__(self, name: str, db: Database, table: str, socket: str = GLUE) -> None:
        self.name, self.db, self.table, self.socket = name, db, table, socket
        self.redis = redis_client(socket)
        self.cache_arguments: tuple[str, ...] = ()      # for application.c
        create_table(db, table, ROWS)
        db.run('CREATE EXTENSION IF NOT EXISTS pg_prewarm')

    def warm_up(self) -> None:
        """After a start of the servers."""
        self.db.run('SELECT pg_prewarm(%s), pg_prewarm(%s)', self.table, f'{self.table}_pkey')
        self.finish()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Around a measurement."""
        yield

    def catch_up(self) -> None:
        """Returns when the keys of all commits so far have gone."""

    def finish(self) -> None:
        """Returns when all work for those commits is done."""

    def check(self, changed: int) -> None:
        """Fails unless exactly the keys of so many first rows have gone."""

    def redis_pid(self) -> int:
        return int(self.redis.info('server')['process_id'])

    def processes(self) -> list[int]:
        self.db.run('SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()')
        server = [pid for pid, in self.db.cursor.fetchall()]
        return [*server, self.redis_pid()]


class Cached(Uncached):
    """A table whose rows are all cached when a measurement begins."""
    has_guards = False

    def __init__(self, name: str, db: Database, table: str, socket: str = GLUE) -> None:
        super().__init__(name, db, table, socket)
        self.prefix = f'{table}:'
        self.cache_arguments = socket, self.prefix

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        driver(self.socket, 'fill', self.prefix, ROWS, BYTES, int(self.has_guards))
        yield

    def count_keys(self, ids: list[int]) -> int:
        return sum(self.redis.exists(*(f'{self.prefix}{each}' for each in ids[at:at + 1000]))
                   for at in range(0, len(ids), 1000))

    def check(self, changed: int) -> None:
        ids = rows_written(ROWS)
        if self.count_keys(ids[:changed]) != 0:
            raise RuntimeError(f'{self.name} has left keys of changed rows')
        if self.count_keys(ids[changed:]) != ROWS - changed:
            raise RuntimeError(f'{self.name} has deleted keys of other rows')


class OwnDelete(Cached):
    """The application sends DEL after each commit."""

    def __init__(self, name: str, db: Database, table: str) -> None:
        super().__init__(name, db, table)
        self.cache_arguments += ('delete',)


class Follower(Cached):
    """A process decodes the WAL, and deletes keys in the order of the commits."""

    def __init__(self, name: str, db: Database, table: str, socket: str = GLUE) -> None:
        super().__init__(name, db, table, socket)
        db.run(f"INSERT INTO {table} VALUES ({LAST_ID}, 0, '')")

    def decoder(self) -> int:
        return int(self.db.value('SELECT active_pid FROM pg_replication_slots'))

    def senders(self) -> list[int]:
        """The processes between the WAL and Redis."""
        return [self.decoder()]

    def write_last(self) -> None:
        self.redis.set(f'{self.prefix}{LAST_ID}', 'x')
        self.db.run(f'UPDATE {self.table} SET v = v + 1 WHERE id = {LAST_ID}')

    def await_last(self) -> None:
        # Faster polling would show in the CPU time of Redis.
        wait_for(lambda: not self.redis.exists(f'{self.prefix}{LAST_ID}'), pause=0.004)

    def catch_up(self) -> None:
        self.write_last()
        self.await_last()


class Rule(Follower):
    def __init__(self, name: str, db: Database, action: str, capture: str = 'wal') -> None:
        super().__init__(name, db, f'{action}_{capture}', CACHE)
        self.action = action
        self.has_guards = action == 'invalidate'        # as a guarded read leaves them
        # Shorter delays let all three deletions fall into the measurement.
        db.set('mlcache.delete_delays', '100ms, 300ms')
        db.run('SELECT mlcache.attach(%s, %s, action => %s, capture => %s)',
               self.table, self.prefix + '{id}', action, capture)
        db.wait_applied()
        self.finish()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        purges = 'SELECT purges FROM mlcache.stat_servers'
        before = self.db.value(purges)
        with super().running():
            yield
        if self.db.value(purges) != before:
            raise RuntimeError('the keys were purged, not deleted one by one')

    def finish(self) -> None:
        if self.action == 'delete':
            time.sleep(0.35)    # polling would add to the CPU time of Redis


class Glue(Follower):
    """pgoutput_glue.c, with a new slot for each measurement."""
    consumer: subprocess.Popen[bytes]

    def __init__(self, name: str, db: Database, table: str) -> None:
        super().__init__(name, db, table)
        db.run(f'CREATE PUBLICATION keys FOR TABLE {table} (id)')

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        create_slot(self.db, 'glue', 'pgoutput')
        command = [f'{BIN}/pgoutput_glue', f'host={self.db.conn.info.host}', 'glue', 'keys',
                   self.socket, self.prefix]
        with super().running(), subprocess.Popen(command) as self.consumer:
            try:
                self.catch_up()
                yield
            finally:
                self.consumer.terminate()
        drop_slot(self.db, 'glue')

    def senders(self) -> list[int]:
        return [*super().senders(), self.consumer.pid]

    def processes(self) -> list[int]:
        return [*super().processes(), self.consumer.pid]
