"""What mlcache.standby_rows costs writers, WAL and replay, while a standby caches a report."""
from __future__ import annotations

from harness import REPETITIONS, Database, Table, in_turn, wait_for
from incremental import REVENUE
from rechecks import LAST, SALE, cpu, make_databases
from results import standby

WRITES = {
    'Inserts of one row': (SALE, 200),
    'Updates of one row': (f'UPDATE sale SET total = total + 1 WHERE id = {LAST}', 200),
    'Updates of 200 rows': (f'UPDATE sale SET total = total + 1 WHERE id > {LAST} - 200'
                            f' AND id <= {LAST}', 5),
}
SETTINGS = ('off', 'on')


def spent(writer: Database, reader: Database) -> list[float]:
    """Waits for replay, and returns the writer's CPU time, that of replay, and WAL in bytes."""
    end = writer.value("SELECT pg_current_wal_flush_lsn() - '0/0'")
    wait_for(lambda: reader.value("SELECT pg_last_wal_replay_lsn() - '0/0' >= %s", end))
    startup = reader.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
    with open(f'/proc/{startup}/schedstat') as counts:
        return [cpu(writer), int(counts.read().split()[0]) / 1e9, float(end)]


def compare(title: str, writer: Database, reader: Database) -> None:
    text, times = WRITES[title]
    tables = [Table(f'{title}: the writer', 'in a second of CPU time'),
              Table(f'{title}: replay', 'in a second of CPU time'), Table(f'{title}: WAL', 'bytes')]
    for _ in range(8 * REPETITIONS):
        for setting in in_turn(SETTINGS):
            writer.run(f'SET mlcache.standby_rows = {setting}')
            before = spent(writer, reader)
            for _ in range(times):
                writer.run(text)
            writing, replay, wal = (b - a for a, b in zip(before, spent(writer, reader)))
            for table, figure in zip(tables, (times / writing, times / replay, wal / times)):
                table.add(setting, figure)
    for table in tables:
        table.print(['off'])


def run(db: Database) -> None:
    writer = make_databases(db)['on']
    with standby() as target:
        reader = Database(target)
        for _ in range(3):
            reader.run(REVENUE)
        for title in WRITES:
            compare(title, writer, reader)
