"""Runs application.c, whose writers update one row in each commit."""
import contextlib
import subprocess
from collections.abc import Callable, Iterator
from typing import NamedTuple

from harness import BIN, Database, wait_for


class Application(NamedTuple):
    pid: int
    backends: list[int]
    commit: Callable[[int, int], list[float]]   # how many, and how many a second or 0


@contextlib.contextmanager
def application(db: Database, table: str, rows: int, writers: int,
                *cache: str) -> Iterator[Application]:
    """Its sessions are warm.  cache: the program's last arguments."""
    conninfo = f'host={db.conn.info.host} dbname={db.conn.info.dbname} application_name={table}'
    command = [f'{BIN}/application', conninfo, table, str(rows), str(writers), *cache]

    def backends() -> list[int]:
        db.run('SELECT pid FROM pg_stat_activity '
               'WHERE application_name = %s AND datname = current_database()', table)
        return [pid for pid, in db.cursor.fetchall()]

    def answer() -> list[float]:
        assert process.stdout is not None
        line = process.stdout.readline()
        if not line:
            raise RuntimeError('the application has failed')
        return [float(word) for word in line.split()]

    def commit(count: int, rate: int) -> list[float]:
        print(count, rate, file=process.stdin, flush=True)
        return answer()

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as process:
        answer()
        yield Application(process.pid, backends(), commit)
    wait_for(lambda: not backends())
