"""Sites on one machine: each a PostgreSQL and a Redis, with links that can be cut.

A link is a symbolic link to the directory of the other server's socket.  Cutting it removes
that and ends the connection, so the subscriber keeps trying as it would across a network.
"""
import os
import shutil
import signal
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import mlctest
import psycopg2
import redis
from mlctest import PATIENCE, TIMEOUTS

BIN = Path(os.environ["MLC_PG_BINDIR"])
OLD = Path(os.environ.get("SITES_OLD_BINDIR", BIN))
WORK = Path(os.environ["MLC_WORK"])
NAMES = ["ams", "fra", "nyc", "sfo", "syd"]
servers = {}
sites = []


def run(program, *arguments, **options):
    return subprocess.run([BIN / program, *map(str, arguments)], check=True,
                          stdout=subprocess.PIPE, **options).stdout


def until(what, condition, pause=0.01):
    starting = psycopg2.OperationalError, redis.ConnectionError
    return mlctest.until(condition, what, despite=starting, pause=pause)


class Session:
    def __init__(self, dsn):
        self.dsn, self.connection = dsn, None

    def rows(self, query, *arguments):
        if not self.connection or self.connection.closed:
            self.connection = psycopg2.connect(self.dsn, client_encoding="UTF8",
                                               options=f"-c statement_timeout={PATIENCE}s")
            self.connection.autocommit = True
        with self.connection.cursor() as cursor:
            try:
                cursor.execute(query, arguments or None)
            except psycopg2.DatabaseError as error:
                if error.pgcode and not error.pgcode.startswith("57P"):
                    raise
                self.close()
                raise psycopg2.OperationalError(error)
            return cursor.fetchall() if cursor.description else []

    def __call__(self, query, *arguments):
        """Returns the first value of the result."""
        rows = self.rows(query, *arguments)
        return rows[0][0] if rows else None

    def close(self):
        if self.connection:
            self.connection.close()


class Server(Session):
    def __init__(self, name, skew, programs):
        self.home, self.skew, self.programs = WORK / name, skew, programs
        super().__init__(f"host={self.home} dbname=postgres")
        shutil.copytree(WORK / "template/data", self.home / "data")
        # PostgreSQL names the slot of a first synchronization by OIDs and the system identifier,
        # which all these copies share.
        run("pg_resetwal", f"--next-oid={100000 * (len(servers) + 1)}", self.home / "data")
        self.start()

    def start(self):
        environment = dict(os.environ)
        if self.skew:
            (self.home / "clock").write_text(str(self.skew))
            environment.update(LD_PRELOAD=f"{os.environ.get('LD_PRELOAD', '')} {WORK}/clock.so",
                               MLC_CLOCK=self.home / "clock")
        # Linux may share the CPUs out by session, and each backend has its own.
        with open(self.home / "log", "ab") as log:
            self.process = subprocess.Popen(
                [self.programs / "postgres", "-D", self.home / "data", "-k", self.home],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment,
                start_new_session=True)
        until("PostgreSQL", lambda: self("SELECT true"))

    def stop(self, how=signal.SIGQUIT):
        """By default without a checkpoint, as in a crash."""
        self.process.send_signal(how)
        self.process.wait()
        self.close()

    def configure(self, setting, value):
        self(f"ALTER SYSTEM SET {setting} = %s", value)
        self("SELECT pg_reload_conf()")
        until(setting, lambda: self(f"SHOW {setting}") == value)

    def log(self):
        return (self.home / "log").read_text(errors="replace")


class Site(Session):
    """A database on the server of that name.  It is empty, or else restored from a dump."""

    def __init__(self, name, schema="", dump=None, skew=0, encoding="UTF8", options="",
                 version=None, programs=BIN, named=True):
        if name not in servers:
            servers[name] = Server(name, skew, programs)
        self.name, self.server, self.hears = name, servers[name], []
        self.database = f"shop{len(sites)}"
        sites.append(self)
        super().__init__(f"host={self.server.home} dbname={self.database}")
        self.server(f"CREATE DATABASE {self.database} TEMPLATE template0 ENCODING '{encoding}'"
                    f" STRATEGY file_copy {options}")
        self.socket = f"{WORK}/{self.database}.sock"
        self.redis = redis.Redis(unix_socket_path=self.socket, decode_responses=True)
        self.start_redis()
        if dump:
            run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", self.dsn, input=dump)
            self("ALTER SERVER redis OPTIONS (SET url %s)", f"unix://{self.socket}")
            return
        self("CREATE EXTENSION mlcache VERSION '1.0'; ALTER EXTENSION mlcache UPDATE"
             + (f" TO '{version}'" if version else ""))
        self(f"CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %s, {TIMEOUTS})",
             f"unix://{self.socket}")
        self.script(schema)
        if named:
            self("SELECT mlcache.site(%s)", name)

    def script(self, text):
        run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", self.dsn, input=text.encode())

    def start_redis(self):
        self.redis_process = subprocess.Popen(
            [os.environ["MLC_REDIS_SERVER"], "--port", "0", "--unixsocket", self.socket,
             "--save", ""], stdout=subprocess.DEVNULL, start_new_session=True)
        until("Redis", self.redis.ping)

    def stop_redis(self):
        self.redis_process.kill()
        self.redis_process.wait()

    def namespace(self):
        return self("SELECT 'db' || oid FROM pg_database WHERE datname = current_catalog")

    def link(self, other):
        return WORK / f"{self.database}_from_{other.database}"

    def subscribe(self, other, options="binary"):
        self.link(other).symlink_to(other.server.home)
        self(f"CREATE SUBSCRIPTION {self.link(other).name} CONNECTION %s PUBLICATION mlcache"
             f" WITH ({options})", f"host={self.link(other)} dbname={other.database}")
        self.hears.append(other)

    def unsubscribe(self, other):
        self(f"DROP SUBSCRIPTION {self.link(other).name}")
        self.link(other).unlink()
        self.hears.remove(other)

    def deafen(self, other):
        """Cuts the link on which this site hears from the other."""
        self.link(other).unlink(missing_ok=True)
        until("the link to end", lambda: not self(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_subscription WHERE subname = %s",
            self.link(other).name))

    def dump(self):
        return run("pg_dump", "--no-subscriptions", self.dsn)

    def finding(self, name):
        return self("SELECT h::text FROM mlcache.health() h WHERE finding = %s", name)

    def advice(self, finding, pattern="SELECT .*"):
        """Waits for advice that has this pattern, and returns that part of it."""
        return until(f"{pattern} for {finding}", lambda: self(
            "SELECT max(substring(advice FROM %s)) FROM mlcache.health() WHERE finding = %s",
            pattern, finding))

    def loses(self, finding):
        """A finding about sites outlasts its cause by seconds, so call this late."""
        until(f"the end of {finding}", lambda: not self.finding(finding))

    def state_of(self, name):
        return self("SELECT string_agg(state, ', ' ORDER BY state) FROM mlcache.sites"
                    " WHERE name = %s", name)

    def flusher(self):
        return until("the flusher", lambda: self(
            "SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache flusher'"
            " AND datname = current_database()"))

    def sealed(self):
        """Waits until all is sealed; returns this site's id and its last batch."""
        return until(f"{self.name} to seal", lambda: self.rows(
            "SELECT id, applied FROM mlcache.sites WHERE local AND applied > 0 AND NOT EXISTS"
            " (SELECT FROM mlcache.site_outbox UNION ALL SELECT FROM mlcache.merge_queue)"))[0]

    def has(self, origin, number):
        return self("SELECT applied >= %s FROM mlcache.sites WHERE id = %s", number, origin)


def connect(*pairs):
    for one, other in pairs:
        one.subscribe(other)
        other.subscribe(one)


def shorten_audits(*group):
    """The audit of a new site or an altered table keeps stamps and batches for twice this time."""
    for site in group:
        site.server.configure("mlcache.audit_timeout", "2s")


def partition(*sides):
    for side in sides:
        for site in side:
            for other in site.hears:
                if other not in side:
                    site.deafen(other)


def heal():
    for site in sites:
        for other in site.hears:
            if not site.link(other).is_symlink():
                site.link(other).symlink_to(other.server.home)


def settle(group):
    """Waits until each of these sites has applied what all of them have written."""
    for origin, number in [site.sealed() for site in group]:
        for site in group:
            until(f"{site.name} to apply {origin} {number}", lambda: site.has(origin, number))


def agreed(group, query):
    """The rows that the query gives at all of these sites."""
    settle(group)
    results = {site.name: site.rows(query) for site in group}
    assert all(rows == results[group[0].name] for rows in results.values()), results
    return results[group[0].name]


def end():
    for server in servers.values():
        server.stop()
    for site in sites:
        site.stop_redis()


@contextmanager
def apart(group):
    """Meanwhile none of these sites hears from another."""
    settle(group)
    partition(*([site] for site in group))
    yield
    heal()
    settle(group)


@contextmanager
def stop_at(site, *points):
    """Holds the flusher at fault points; gives a function that waits until it is at one.

    That function first lets it pass the point that it is given."""
    def reached(past=None):
        if past:
            holder(call.format("unlock", past))
        until(" or ".join(points), lambda: site(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))

    call = "SELECT pg_advisory_{}(classid, objid) FROM mlcache.fault_lock('{}')"
    with closing(Session(site.dsn)) as holder:
        names = "site-turn", *points
        for name in names:
            holder(call.format("lock", name))
        site.server.configure("mlcache.fault_points",
                              "".join(f"{name}=wait, " for name in names) + "site-pause=skip")
        reached()       # So it knows the setting.
        holder(call.format("unlock", "site-turn"))
        yield reached
    site.server.configure("mlcache.fault_points", "")


def same(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


def error_of(session, query):
    """Returns the fields of the error that the query must raise."""
    try:
        session(query)
    except psycopg2.Error as error:
        return error.diag
    raise AssertionError(f"not refused: {query}")


def refusal(session, query, *arguments):
    try:
        session(query, *arguments)
    except psycopg2.Error as error:
        return error.pgcode
    return None
