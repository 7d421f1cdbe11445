"""A primary as a service runs it, the network before it, and sidecars from the start script."""
import asyncio
import atexit
import contextlib
import itertools
import os
import pathlib
import re
import signal
import socket
import subprocess
import threading
import urllib.parse

import psycopg2
import redis
from mlctest import PATIENCE, until

WORK = pathlib.Path(os.environ["MLC_WORK"])
SCRIPT = f"{os.environ['MLC_PG_BINDIR']}/mlcache-sidecar"
PASSWORD = "hush'hush /@\\%"
cache = redis.Redis(unix_socket_path=os.environ["MLC_REDIS_SOCKET"], decode_responses=True)
numbers = itertools.count(1)


def tool(name, *arguments):
    return subprocess.run(
        [f"{os.environ['MLC_PRIMARY_BINDIR']}/{name}", *arguments],
        check=True,
        stdout=subprocess.PIPE,
        text=True,
    ).stdout


def execute(connection, text, *values):
    """Returns the first value of the result, if there is one."""
    with connection.cursor() as cursor:
        cursor.execute(text, values or None)
        return cursor.fetchone()[0] if cursor.description and cursor.rowcount else None


def fill(*keys):
    cache.mset(dict.fromkeys(keys, "old"))


def readable_forms(text):
    """The name and the bytes of each form in which people save a file, and that is read."""
    windows = "\ufeff" + text.replace("\n", "\r\n")
    return [(name, windows.encode(name)) for name in ("utf-8", "utf-16-le", "utf-16-be")]


def unreadable_forms(text):
    """The name, the bytes and the pattern of the refusal.  Only line 2 goes beyond ASCII."""
    return [
        (name, text.encode(name), f"neither UTF-8 nor UTF-16 .*, in line {line}\n"
                                  f".*DETAIL: .*{cause}.*\n.*HINT: +Save the file as UTF-8")
        for name, line, cause in [("cp1252", 2, "Windows code page"),
                                  ("utf-16-le", 1, "UTF-16 without the mark"),
                                  ("utf-16-be", 1, "UTF-16 without the mark")]
    ]


class Server:
    def connect(self, **options):
        connection = psycopg2.connect(
            **{"host": self.dir, "port": self.port, **self.login, **options}
        )
        connection.autocommit = True
        return connection

    def sql(self, text, *values, **options):
        with contextlib.closing(self.connect(**options)) as connection:
            return execute(connection, text, *values)

    def set(self, name, value):
        self.sql(f"ALTER SYSTEM SET {name} = %s", value, user="postgres")
        self.sql("SELECT pg_reload_conf()", user="postgres")
        until(lambda: self.sql(f"SHOW {name}", user="postgres") == value, name)


class Primary(Server):
    """The role "app" owns the database.  The role "cache" comes only over TLS, with a password."""

    login = {"user": "app", "dbname": "shop"}

    def __init__(self, copy_of=None):
        self.dir = WORK / f"primary{next(numbers)}"
        self.log = self.dir.with_suffix(".log")
        # An address of its own, on which no other test and no client takes ports.
        self.host = f"127.{os.getpid() // 250 % 250 + 1}.{os.getpid() % 250}.{next(numbers)}"
        self.port = 25432
        if copy_of:
            tool(
                "pg_basebackup",
                "-D",
                self.dir,
                "-h",
                copy_of.dir,
                "-p",
                str(self.port),
                "-U",
                "postgres",
                "-NRcfast",
            )
            (self.dir / f".s.PGSQL.{self.port}.lock").unlink()
        else:
            self.initialize()
        self.start()
        atexit.register(self.stop)
        if not copy_of:
            self.sql(
                (
                    "CREATE ROLE app LOGIN; CREATE ROLE cache LOGIN REPLICATION PASSWORD %s IN ROLE"
                    " pg_read_all_data;ALTER ROLE cache SET default_transaction_read_only = on"
                ),
                PASSWORD,
                user="postgres",
                dbname="postgres",
            )
            self.sql("CREATE DATABASE shop OWNER app", user="postgres", dbname="postgres")

    def initialize(self):
        tool(
            "initdb",
            "-D",
            self.dir,
            "-U",
            "postgres",
            "-A",
            "trust",
            "-N",
            "--no-locale",
            "-E",
            "UTF8",
        )
        subprocess.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=primary"
            " -keyout server.key -out server.crt".split(),
            cwd=self.dir,
            check=True,
            capture_output=True,
        )
        (self.dir / "pg_hba.conf").write_text(
            "local all all trust\nlocal replication postgres trust\nhostssl all cache 127.0.0.0/8"
            " scram-sha-256\n"
        )
        lines = [
            "wal_level = logical",
            "ssl = on",
            "fsync = off",
            "max_prepared_transactions = 2",
            "max_wal_senders = 20",
            "timezone = 'Asia/Tokyo'",
            "datestyle = 'German'",
            f"port = {self.port}",
        ]
        if "output_plugin_libraries" in tool("postgres", "--describe-config"):
            lines.append("output_plugin_libraries = 'wal2json, pgoutput'")
        (self.dir / "postgresql.conf").write_text("\n".join(lines))

    def start(self, options=""):
        tool(
            "pg_ctl",
            "-D",
            self.dir,
            "-l",
            self.log,
            "-o",
            f"-k {self.dir} -h {self.host} {options}",
            "start",
        )

    def stop(self, mode="immediate"):
        if (self.dir / "postmaster.pid").exists():
            tool("pg_ctl", "-D", self.dir, "-m", mode, "stop")

    def slots(self):
        return self.sql("SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots ORDER BY 1)")

    @contextlib.contextmanager
    def waiting_commit(self, text):
        """Within it, the statement's commit is in WAL and waits for a standby.  Others do not."""
        self.set("synchronous_commit", "local")
        self.set("synchronous_standby_names", "absent")
        self.sql(
            "CHECKPOINT; CHECKPOINT", user="postgres"
        )  # its process tells commits of the setting
        writer = threading.Thread(target=self.sql, args=[f"SET synchronous_commit = on; {text}"])
        writer.start()
        try:
            until(
                lambda: self.sql(
                    "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
                ),
                "the wait",
            )
            yield
        finally:
            self.set("synchronous_standby_names", "")
            writer.join()


class Network:
    """One address that leads to a primary, with a delay in each direction."""

    host = "127.0.0.1"

    def __init__(self, primary, delay=0.003):
        self.primary, self.delay, self.ends = primary, delay, set()
        listener = socket.create_server((self.host, 0))
        self.port = listener.getsockname()[1]
        self.loop = asyncio.new_event_loop()
        self.loop.run_until_complete(asyncio.start_server(self.join, sock=listener))
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def alter(self, data):
        return data

    async def open_primary(self):
        return await asyncio.open_connection(self.primary.host, self.primary.port)

    async def carry(self, source, sink):
        self.ends.add(sink)
        with contextlib.suppress(OSError):
            while data := await source.read(1 << 20):
                await asyncio.sleep(self.delay)
                sink.write(self.alter(data))
                await sink.drain()
        self.ends.discard(sink)
        sink.close()

    async def join(self, from_client, to_client):
        with contextlib.suppress(OSError):
            from_server, to_server = await self.open_primary()
            await asyncio.gather(
                self.carry(from_client, to_server), self.carry(from_server, to_client)
            )
        to_client.close()

    def cut(self):
        async def abort():
            for end in list(self.ends):
                end.transport.abort()

        asyncio.run_coroutine_threadsafe(abort(), self.loop).result()


class OddNetwork(Network):
    """It makes up process ids, as Neon's proxy does.  And it spoils the value of
    client_connection_check_interval, so that the primary refuses it as on Windows."""

    def alter(self, data):
        data = re.sub(rb"(?s)(K\0\0\0\x0c).{4}", lambda key: key[1] + b"\x7f" * 4, data)
        return data.replace(b"check_interval', '2s'", b"check_interval', '2?'")

    async def open_primary(self):
        return await asyncio.open_unix_connection(
            f"{self.primary.dir}/.s.PGSQL.{self.primary.port}"
        )


class Pooler(Server):
    """A PgBouncer in transaction mode, with one session that all its clients share."""

    login = {"user": "cache", "dbname": "shop"}

    def __init__(self, primary):
        self.dir, self.port = WORK / f"pooler{next(numbers)}", primary.port
        self.url = f"postgres://cache@/shop?host={self.dir}&port={self.port}"
        self.dir.mkdir()
        version = subprocess.check_output(["pgbouncer", "--version"], text=True).split()[1]

        # A connection for replication then takes a session for itself.
        self.passes_replication = tuple(map(int, version.split(".")[:2])) >= (1, 23)
        sessions = 2 if self.passes_replication else 1
        (self.dir / "ini").write_text(
            f"[databases]\nshop = host={primary.dir} port={primary.port} user=cache\n"
            f"[pgbouncer]\nlisten_port = {self.port}\nunix_socket_dir = {self.dir}\n"
            f"auth_type = any\npool_mode = transaction\ndefault_pool_size = {sessions}\n"
            "ignore_startup_parameters = replication\n"
        )
        with self.dir.with_suffix(".log").open("w") as log:
            self.process = subprocess.Popen(["pgbouncer", self.dir / "ini"], stdout=log, stderr=log)
        atexit.register(self.stop)
        until(self.session, "the pooler", despite=(psycopg2.OperationalError,))

    def stop(self):
        self.process.kill()
        self.process.wait()

    def session(self):
        """What the next client finds."""
        return self.sql(
            "SELECT json_object_agg(name, setting) FROM pg_settings"
            " WHERE name <> 'application_name'"
        )


class Sidecar(Server):
    login = {"user": "postgres", "dbname": "postgres"}
    port = 5432

    def __init__(self, address, rules, *options, database="shop", runner=(), **variables):
        self.command = [*runner, SCRIPT]
        self.dir = WORK / f"sidecar{next(numbers)}"
        self.log = self.dir.with_suffix(".log")
        self.environment = {
            **os.environ,
            "MLCACHE_SIDECAR_DIR": str(self.dir),
            "MLCACHE_REDIS_URL": (
                f"{os.environ['MLC_REDIS_URL']}?timeout={PATIENCE}000&connect_timeout={PATIENCE}000"
            ),
            "MLCACHE_PRIMARY_URL": (
                f"postgres://cache:{urllib.parse.quote(PASSWORD, safe='')}"
                f"@{address.host}:{address.port}/{database}?sslmode=require"
            ),
            **variables,
        }
        # As in the profile of the other tests, no late deletion takes the keys of a later case.
        self.options = ("--mlcache.delete_late_after=0", *options)
        self.start(rules)
        atexit.register(self.stop)

    def start(self, rules=None):
        """Without rules, it takes the last ones.  The log begins anew."""
        file = self.dir.with_suffix(".rules")
        if rules is not None:
            file.write_bytes(rules.encode() if isinstance(rules, str) else rules)
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*self.command, file, *self.options], env=self.environment, stdout=log, stderr=log
            )
        return self

    def stop(self):
        self.process.terminate()
        return self.process.wait(PATIENCE)

    def crash(self):
        os.kill(
            int((self.dir / "sidecar-data/postmaster.pid").read_text().split()[0]), signal.SIGQUIT
        )
        return self.process.wait(PATIENCE)

    def complaint(self):
        """What the health check says, or "" if it passes."""
        assert self.process.poll() is None, self.log.read_text()
        check = subprocess.run(
            [*self.command, "health"], env=self.environment, capture_output=True, text=True
        )
        assert check.returncode == bool(check.stderr), check
        return check.stderr

    def healthy(self):
        def passes():
            if complaint := self.complaint():
                raise UserWarning(complaint)
            return True

        until(passes, "the health check", despite=(UserWarning,), pause=0.1)
        return self

    def reader(self):
        return self.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache reader'")

    def switch(self, *names):
        self.set(
            "mlcache.fault_points",
            ",".join(name if "=" in name else f"{name}=skip" for name in names),
        )

    def attach(self, table, columns, template, confirmed=False):
        self.sql(f"CREATE FOREIGN TABLE IF NOT EXISTS {table} ({columns}) SERVER main")
        self.sql(
            "SET mlcache.confirm_template = %s; SELECT mlcache.attach(%s, %s, action => 'delete')",
            template if confirmed else "",
            table,
            template,
        )
