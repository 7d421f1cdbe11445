"""What the tests of the packages stand on: a session, agents, and a wire to Redis."""
import contextlib
import json
import os
import pathlib
import select
import socket
import subprocess
import sys
import threading
import time

import psycopg
import redis
from mlcproxy import Proxy
from mlctest import PATIENCE, TIMEOUTS, quiesce, until

HERE = pathlib.Path(__file__).resolve().parent
REDIS = redis.Redis(unix_socket_path=os.environ["MLC_REDIS_SOCKET"], decode_responses=True)
SESSION = psycopg.connect(autocommit=True, prepare_threshold=None)


def sql(query, *params):
    cursor = SESSION.execute(query, params or None)
    return (cursor.fetchone() or [None])[0] if cursor.description else None


def applied(change, *params):
    """Commits a change and waits until it has reached Redis."""
    sql(change, *params)
    quiesce(sql)


def configure(setting, value):
    sql(f"ALTER SYSTEM SET {setting} = '{value}'")
    sql("SELECT pg_reload_conf()")
    until(lambda: sql(f"SHOW {setting}") == value)


def set_deadline(test, timeout):
    """Sets for how long hits outlive a late relay, until the test ends."""
    test.addCleanup(configure, "mlcache.read_set_timeout", sql("SHOW mlcache.read_set_timeout"))
    configure("mlcache.read_set_timeout", timeout)
    quiesce(sql)


def serves_holders():
    """Has Redis got what earlier holders of locks have written?"""
    return REDIS.fcall("mlc_look", 0, sql("SELECT mlcache.lock_namespace()"))


def make_shop(server_options=f"url '{os.environ['MLC_REDIS_URL']}', stream '10000'"):
    if sql("SELECT to_regclass('product')"):
        return
    sql(f"""CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS ({server_options}, {TIMEOUTS});
            CREATE TABLE product (id serial PRIMARY KEY, name text)""")
    sql("SELECT mlcache.attach('product', key => 'product:{id}')")
    applied("SELECT mlcache.attach('product', tag => 'search')")


class Failed(Exception):
    """What the client has raised."""


class Agent:
    """A process that holds an installed client, and calls its methods when asked."""

    def __init__(self, client):
        command = ([sys.executable, HERE / "agent.py"] if client in ("blocking", "asyncio")
                   else ["node", HERE / "agent.js"])
        self.process = subprocess.Popen([*command, client], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def begin(self, method, *args, **options):
        print(json.dumps([method, args, options]), file=self.process.stdin, flush=True)
        return self

    def answer(self):
        if not select.select([self.process.stdout], [], [], PATIENCE)[0]:
            self.process.kill()
            raise AssertionError("the client hangs")
        answer = json.loads(self.process.stdout.readline())
        if "error" in answer:
            raise Failed(answer["error"])
        return answer["value"]

    def __getattr__(self, method):
        return lambda *args, **options: self.begin(method, *args, **options).answer()

    def stop(self):
        """A cache that is closed must let its process end."""
        try:
            self.process.communicate(timeout=PATIENCE)
        finally:
            self.process.kill()
        assert self.process.returncode == 0


class Wire(Proxy):
    """A way to the real Redis on which commands or their replies can be held up."""

    def __init__(self):
        self.path = os.path.join(os.environ["MLC_WORK"], f"wire.{os.getpid()}")
        self.commands = []
        self.hold = self.loss = None
        self.rate = None        # in bytes a second
        super().__init__(self.path, os.environ["MLC_REDIS_SOCKET"])

    def count(self, word):
        return sum(word in command for command in self.commands)

    @contextlib.contextmanager
    def holding(self, word, reply=False, split=False):
        """Holds up commands with this word, or their replies.  Yields: has one come?

        With split, the commands before it in a pipeline have been answered by then.
        """
        came, go = threading.Event(), threading.Event()
        self.hold = hold = word, reply, split, came, go
        try:
            yield came.is_set
        finally:
            if self.hold is hold:
                self.hold = None
            go.set()

    @contextlib.contextmanager
    def losing(self, word):
        """Loses what Redis sends with this word.  Yields: has something been lost?"""
        self.loss = word, (lost := threading.Event())
        try:
            yield lost.is_set
        finally:
            self.loss = None

    @contextlib.contextmanager
    def cut(self):
        os.rename(self.path, self.path + ".away")
        for each in list(self.sockets):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        try:
            yield
        finally:
            os.rename(self.path + ".away", self.path)

    def to_server(self, link, data):
        link.kept = command = data.lower()
        self.commands.append(command)
        if hold := self.hold:
            word, reply, split, came, go = hold
            if word in command and not reply:
                if split and command.rindex(b"*", 0, command.index(word)):
                    link.server.sendall(data[:command.index(word)])
                    data = data[command.index(word):]
                    select.select([link.server], [], [])
                came.set()
                go.wait()
        self._send(link.server, data)

    def to_client(self, link, data):
        if (loss := self.loss) and loss[0] in data:
            loss[1].set()
            return
        if hold := self.hold:
            word, reply, _, came, go = hold
            if word in link.kept and reply:
                came.set()
                while not go.wait(0.005):
                    # Later commands pass a reply that is held up.
                    if select.select([link.client], [], [], 0)[0]:
                        link.server.sendall(link.client.recv(65536))
        self._send(link.client, data)

    def _send(self, sink, data):
        if rate := self.rate:
            time.sleep(len(data) / rate)
        sink.sendall(data)
