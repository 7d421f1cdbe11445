"""What the measurements share: connections, the peers' processes, tables.

Environment: PGHOST and its like; MLC_PG_BINDIR; MLC_CACHE_SOCKET, a Redis that
mlcache serves, and MLC_GLUE_SOCKET, one for the peers; MLC_BENCH_BIN, where the
drivers were built; MLC_WORK.
"""
import atexit
import contextlib
import glob
import json
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator

import psycopg2
import redis
from mlctest import until

HERE = os.path.dirname(os.path.abspath(__file__))
BINDIR = os.environ['MLC_PG_BINDIR']
CACHE = os.environ['MLC_CACHE_SOCKET']
GLUE = os.environ['MLC_GLUE_SOCKET']
BIN = os.environ['MLC_BENCH_BIN']
WORK = os.environ['MLC_WORK']
VERSUS = os.environ.get('BENCH_VERSUS')     # a socket's descriptor
REPETITIONS = int(os.environ.get('BENCH_TURNS' if VERSUS else 'BENCH_REPETITIONS', '5'))
QUICK = os.environ.get('BENCH_QUICK', '') == '1'
NICE = int(os.environ.get('BENCH_NICE', '0'))
PROFILES = os.environ.get('BENCH_PERF')
ORDER = random.Random(os.environ.get('BENCH_SEED'))
PREFIX = 'item:'
PAD = 100                       # bytes of a row beside its numbers
TICK = 1e6 / os.sysconf('SC_CLK_TCK')       # microseconds


def log(*words):
    print(time.strftime('%H:%M:%S'), *words, file=sys.stderr, flush=True)


def boost(pid):
    """Measured processes go before what else the machine does, if asked to."""
    if NICE:
        os.setpriority(os.PRIO_PROCESS, pid, NICE)
        # Linux weighs sessions first, where it groups processes by them; one
        # that others are in, such as the caller's, is left as it is
        group = f'/proc/{pid}/autogroup'
        if os.getsid(pid) == pid and os.path.exists(group):
            with open(group, 'w', encoding='ascii') as out:
                out.write(str(NICE))


def renice():
    """In a child, before it becomes what is measured: in a session of its own."""
    if NICE:
        os.setsid()
        boost(os.getpid())


class Database:
    """One session, each statement its own transaction."""

    def __init__(self, conninfo=''):
        self.conninfo = conninfo
        self.connect()

    def connect(self) -> None:
        self.conn = psycopg2.connect(self.conninfo)
        self.conn.autocommit = True
        self.cursor = self.conn.cursor()

    def run(self, query, *args):
        self.cursor.execute(query, args or None)

    def value(self, query, *args):
        self.run(query, *args)
        return self.cursor.fetchone()[0]

    def row(self, query, *args):
        self.run(query, *args)
        return self.cursor.fetchone()

    def set(self, name, value):
        """A setting of the whole server, in force when this returns."""
        self.run(f"ALTER SYSTEM SET {name} = '{value}'")
        before = self.value("SELECT pg_conf_load_time()")
        self.run("SELECT pg_reload_conf()")
        wait_for(lambda: self.value("SELECT pg_conf_load_time()") != before)

    def state(self):
        return self.value("SELECT state FROM mlcache.stat_servers WHERE server = 'redis'")

    def pause(self):
        """Stops the relay by a signal, while it waits and so holds no lock.

        After mlcache.pause() it would read older WAL again, which the peers' new slots do not.
        """
        self.wait_applied()
        self.stop_process(self.relay_pid())

    def stop_process(self, pid):
        """Stops a process that decodes, in the same way."""
        self.paused = pid
        atexit.register(self.resume)
        while True:
            os.kill(self.paused, signal.SIGSTOP)
            wait_for(lambda: process_state(self.paused) == 'T')
            if self.value("SELECT wait_event_type IN ('Activity', 'Extension', 'Client') "
                          "FROM pg_stat_get_activity(%s)", self.paused):
                return
            os.kill(self.paused, signal.SIGCONT)
            time.sleep(0.005)

    def resume(self):
        atexit.unregister(self.resume)
        os.kill(self.paused, signal.SIGCONT)

    def commit_version(self):
        self.run("SET synchronous_commit = on")
        self.run("UPDATE bench_last SET n = n + 1")
        self.run("RESET synchronous_commit")
        return self.value("SELECT mlcache.last_commit_version()")

    def wait_applied(self, version=None, timeout=600):
        if not self.value("SELECT mlcache.wait_applied(%s, %s * interval '1 s')",
                          version or self.commit_version(), timeout):
            sys.exit('not applied in time: %s' % (self.row(
                "SELECT state, last_error FROM mlcache.stat_servers WHERE server = 'redis'"),))

    def stop_relay(self):
        self.set('mlcache.relay_enabled', 'off')
        wait_for(lambda: self.relay_pid() is None)

    def start_relay(self):
        """With everything applied that was written meanwhile."""
        self.set('mlcache.relay_enabled', 'on')
        wait_for(lambda: self.relay_pid() is not None)
        self.wait_applied()
        wait_for(lambda: self.state() == 'armed')

    def postmaster_pid(self):
        return int(stat_fields(self.conn.get_backend_pid())[1])

    def relay_pid(self):
        return self.value("SELECT max(pid) FROM pg_stat_activity "
                          "WHERE backend_type = 'mlcache relay' AND datname = current_database()")


def restart_redis(socket: str) -> None:
    """Redis executes its program anew, and so keeps the process id that test/bench/run knows."""
    client = redis_client(socket)
    before = client.info('server')['run_id']

    def is_back() -> bool:
        with contextlib.suppress(redis.ConnectionError):
            return client.info('server')['run_id'] != before
        return False

    with contextlib.suppress(redis.ConnectionError):
        client.execute_command('DEBUG', 'RESTART')
    wait_for(is_back)


def restart_postgres(sessions: list[Database]) -> None:
    """Restarts the servers of these sessions, and connects the sessions again."""
    user = os.environ['MLC_RUN_AS']
    identity = {'user': user, 'group': user, 'extra_groups': []} if user else {}
    commands = [subprocess.Popen([f'{BINDIR}/pg_ctl', 'restart', '-s', '-D', 'data', '-l', 'log'],
                                 cwd=home, stdin=subprocess.DEVNULL, **identity)
                for home in {db.conn.info.host for db in sessions}]
    if any([command.wait() for command in commands]):
        raise RuntimeError('a server has not restarted')
    for db in sessions:
        db.conn.close()
        db.connect()


def starts(count: int, db: Database, *others: Database) -> Iterator[int]:
    """Yields so many times, each after a new start of both Redis and of these sessions' servers.

    Each start puts code and data at other addresses, which changes a server's speed by several
    per cent until it stops.  The first session is in the database that has the rules.
    """
    for number in range(count):
        for socket in CACHE, GLUE:
            restart_redis(socket)
        restart_postgres([db, *others])
        # Without this the slot cannot advance, and each relay reads the WAL of all earlier starts.
        db.run('CHECKPOINT')
        db.wait_applied()
        wait_for(lambda: db.state() == 'armed')
        yield number


def wait_for(condition, timeout=None, pause=0.005):
    """The pause does not grow, since some of these waits are measured."""
    until(condition, patience=timeout, pause=pause, longest_pause=pause)


def stat_fields(pid):
    """The fields of a process's stat file that follow its name."""
    with open(f'/proc/{pid}/stat', encoding='ascii') as stat:
        return stat.read().rsplit(')', 1)[1].split()


def process_state(pid):
    return stat_fields(pid)[0]


def children_cpu(pid):
    """Microseconds that the children of a process ran, once they have ended."""
    return sum(map(int, stat_fields(pid)[13:15])) * TICK


def cpu(*pids):
    """Microseconds that these processes have run, with all their threads."""
    # This is the id that clock_getcpuclockid() gives on Linux.
    return sum(time.clock_gettime_ns(~int(pid) << 3 | 2) for pid in pids) / 1000


def redis_pid():
    return redis_client(CACHE).info('server')['process_id']


def servers_cpu(db: Database) -> float:
    """Microseconds that the cache's Redis and all of PostgreSQL's processes have run."""
    living = db.value('SELECT array_agg(pid) FROM pg_stat_activity')
    return cpu(redis_pid(), *living) + children_cpu(db.postmaster_pid())


def redis_client(socket):
    return redis.Redis(unix_socket_path=socket)


def driver(socket, *words):
    """Seconds the driver says it took."""
    out = subprocess.run([f'{BIN}/driver', socket, *map(str, words)], check=True,
                         capture_output=True, text=True, preexec_fn=renice)
    return float(out.stdout)


def recvlogical(slot, endpos):
    command = [f'{BINDIR}/pg_recvlogical', '-d', os.environ['PGDATABASE'], '--slot', slot,
               '--start', '--no-loop', '-f', '-', '-F', '0', '--endpos', endpos]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                               preexec_fn=renice)
    if NICE:
        db = Database()
        wait_for(lambda: process.poll() is not None or db.value(
            "SELECT count(*) FROM pg_replication_slots WHERE slot_name = %s AND active", slot))
        db.run("SELECT active_pid FROM pg_replication_slots WHERE slot_name = %s AND active", slot)
        for pid, in db.cursor.fetchall():
            boost(pid)
        db.conn.close()
    return process


def pgbench(db, name, scripts, clients, seconds):
    """Transactions a second, and of each script the ms its transactions took,
    ascending.  scripts: of (text, weight)."""
    prefix = f'{WORK}/{name}'
    command = [f'{BINDIR}/pgbench', '-n', '-M', 'prepared', '-T', str(seconds), '-c', str(clients),
               '-j', str(min(clients, 2)), '-D', 'n=0', '-l', '--log-prefix', prefix + '.log']
    for number, (text, weight) in enumerate(scripts):
        path = f'{prefix}.{number}.pgbench'
        with open(path, 'w', encoding='ascii') as out:
            out.write(text)
        command += ['-f', f'{path}@{weight}']
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=renice)
    if NICE:
        wait_for(lambda: db.value("SELECT count(*) FROM pg_stat_activity "
                                  "WHERE application_name = 'pgbench'") == clients)
        db.run("SELECT pid FROM pg_stat_activity WHERE application_name = 'pgbench'")
        for pid, in db.cursor.fetchall():
            boost(pid)
    out = process.communicate()[0]
    if process.returncode != 0:
        raise RuntimeError('pgbench failed')
    took = [[] for _ in scripts]
    for path in glob.glob(prefix + '.log.*'):
        with open(path, encoding='ascii') as lines:
            for line in lines:
                field = line.split(' ', 4)
                took[int(field[3])].append(int(field[2]) / 1000)
        os.unlink(path)
    return float(re.search(r'^tps = ([0-9.]+)', out, re.M).group(1)), [sorted(t) for t in took]


def quantile(values, q):
    """Of ascending values."""
    return values[min(int(len(values) * q), len(values) - 1)] if values else float('nan')


def create_slot(db, name, plugin):
    db.run("SELECT pg_create_logical_replication_slot(%s, %s)", name, plugin)


def drop_slot(db, name):
    """Once its receiver has gone."""
    wait_for(lambda: not db.value(
        "SELECT count(*) FROM pg_replication_slots WHERE slot_name = %s AND active", name))
    db.run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
           "WHERE slot_name = %s", name)


class Profile:
    """perf on the relay, into BENCH_PERF/NAME.txt; nothing without BENCH_PERF."""

    def __init__(self, name):
        self.data = f'{PROFILES}/{name}' if PROFILES else None
        self.process = None

    def start(self, db):
        if self.data:
            self.process = subprocess.Popen(
                ['perf', 'record', '-q', '-F', '999', '-g', '-p', str(db.relay_pid()),
                 '-o', self.data + '.data'], stderr=subprocess.DEVNULL)
            time.sleep(0.5)

    def stop(self):
        if self.data:
            self.process.send_signal(signal.SIGINT)
            self.process.wait()
            with open(self.data + '.txt', 'w') as out:
                subprocess.run(['perf', 'report', '-i', self.data + '.data', '--stdio',
                                '--no-children', '-g', 'none', '--percent-limit', '0.5'],
                               stdout=out, stderr=subprocess.DEVNULL, check=True)


def give_way(name, figure):
    """Tells test/bench/versus a figure, and waits until the other builds have had their turn."""
    os.write(int(VERSUS), json.dumps([name, float(figure)]).encode() + b'\n')
    if not os.read(int(VERSUS), 1):
        sys.exit('test/bench/versus has ended')


class Table:
    """Figures of several contenders, measured in turn."""

    def __init__(self, title, unit):
        self.title = title
        self.unit = unit
        self.figures = {}

    def add(self, contender, figure):
        self.figures.setdefault(contender, []).append(figure)
        log(f'{self.title}: {contender} {figure:,.4g} {self.unit}')
        if VERSUS:
            give_way(f'{self.title}: {contender}', figure)

    def ratio(self, contender, peer):
        """Median of the ratios of each turn."""
        return statistics.median(a / b for a, b in zip(self.figures[contender], self.figures[peer]))

    def print(self, peers=(), digits=0):
        print(f'\n### {self.title}\n')
        head = ['', f'median, {self.unit}', 'least - most'] + [f'x {peer}' for peer in peers]
        print('| ' + ' | '.join(head) + ' |')
        print('|' + '---|' * len(head))
        for contender, figures in self.figures.items():
            cells = [contender, f'{statistics.median(figures):,.{digits}f}',
                     f'{min(figures):,.{digits}f} - {max(figures):,.{digits}f}']
            for peer in peers:
                cells.append(f'{self.ratio(contender, peer):.2f}')
            print('| ' + ' | '.join(cells) + ' |')
        sys.stdout.flush()

    def change_from(self, peer: str) -> 'Table':
        """By how many per cent each figure differs from the peer's figure of the same turn."""
        changes = Table(f'{self.title}, against {peer}', '%')
        changes.figures = {
            contender: [100 * (a / b - 1) for a, b in zip(figures, self.figures[peer])]
            for contender, figures in self.figures.items() if contender != peer}
        return changes

    def print_means(self, digits: int = 0) -> None:
        """For figures that each come from a start of their own."""
        print(f'\n### {self.title}\n')
        print(f'| | mean, {self.unit} | standard error | single starts | starts |')
        print('|' + '---|' * 5)
        for contender, figures in self.figures.items():
            count = len(figures)
            error = f'{statistics.stdev(figures) / count ** 0.5:,.{digits}f}' if count > 1 else ''
            print(f'| {contender} | {statistics.mean(figures):,.{digits}f} | {error} '
                  f'| {min(figures):,.{digits}f} to {max(figures):,.{digits}f} | {count} |')
        sys.stdout.flush()


def in_turn(contenders):
    """The contenders in another order every time."""
    order = list(contenders)
    ORDER.shuffle(order)
    return order


def prepare():
    """A database with mlcache, one server, and the procedure that writes."""
    db = Database()
    db.run("CREATE EXTENSION mlcache")
    db.run(f"CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'unix://{CACHE}')")
    for socket in CACHE, GLUE:
        boost(redis_client(socket).info('server')['process_id'])
    db.run("CREATE TABLE bench_last (n int)")
    db.run("INSERT INTO bench_last VALUES (0)")
    create_writer(db)
    return db


def other_server(name):
    """A server without mlcache that test/bench/run has started: bare, logical or statements."""
    db = Database(f'host={WORK}/{name}')
    create_writer(db)
    return db


def create_writer(db):
    # total rows of 1 .. size (or total), each once, scattered, so many rows a transaction
    db.run("""
        CREATE PROCEDURE bench_write(target regclass, total int, rows int, size int = NULL)
        LANGUAGE plpgsql AS $$
        DECLARE
            n int := 0;
        BEGIN
            size := coalesce(size, total);
            WHILE n < total LOOP
                IF rows = 1 THEN
                    EXECUTE format('UPDATE %s SET v = v + 1 WHERE id = $1', target)
                        USING (1 + n::bigint * 611953 % size)::int;
                ELSE
                    EXECUTE format('UPDATE %s SET v = v + 1 WHERE id = ANY($1)', target)
                        USING ARRAY(SELECT (1 + i::bigint * 611953 % size)::int
                                    FROM generate_series(n, n + rows - 1) i);
                END IF;
                COMMIT;
                n := n + rows;
            END LOOP;
        END $$""")


def create_table(db, name, rows):
    db.run(f"CREATE TABLE {name} (id int PRIMARY KEY, v int NOT NULL, pad text NOT NULL) "
           "WITH (fillfactor = 50, autovacuum_enabled = off)")
    db.run(f"INSERT INTO {name} SELECT 1 + i::bigint * 611953 %% {rows}, 0, repeat('x', {PAD}) "
           f"FROM generate_series(0, {rows} - 1) i".replace('%%', '%'))
    db.run(f"VACUUM ANALYZE {name}")
