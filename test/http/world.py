"""The database of the tests, and ways to wait for it."""
import glob
import os
import ssl
import struct
import threading
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import mlctest
import psycopg2

local = threading.local()


def sql(query, *arguments):
    """Returns the first value of the result.  Each thread has a connection of its own."""
    if not hasattr(local, "connection") or local.connection.closed:
        local.connection = psycopg2.connect("")
        local.connection.autocommit = True
    with closing(local.connection.cursor()) as cursor:
        cursor.execute(query, arguments or None)
        row = cursor.fetchone() if cursor.description else None
        return row[0] if row else None


def warnings(query):
    """Runs the query, and returns the warnings that it gives."""
    sql("SELECT")
    local.connection.notices.clear()
    sql(query)
    return "".join(text for text in local.connection.notices if text.startswith("WARNING"))


def until(what, condition):
    def tolerant():
        try:
            return condition()
        except psycopg2.DatabaseError as error:
            if error.pgcode:
                raise
            raise psycopg2.OperationalError(error)      # It has crashed in the middle of the query.

    try:
        return mlctest.until(tolerant, what, despite=(psycopg2.OperationalError, OSError))
    except AssertionError as error:
        raise AssertionError(error, sql("SELECT json_agg(s) FROM mlcache.stat_servers s")) from None


def commit(query, *arguments):
    sql(query, *arguments)
    return sql("SELECT mlcache.last_commit_version()")


def stat(column, server="edge"):
    return sql(f"SELECT {column} FROM mlcache.stat_servers WHERE server = %s", server)


def applied(version, server="edge"):
    until(f"{server} at {version}", lambda: (stat("applied", server) or "") >= version)


def is_saved(version):
    oid = sql("SELECT oid FROM pg_foreign_server WHERE srvname = 'edge'")
    for path in glob.glob(f"primary/data/pg_stat/mlcache.http.*.{oid}"):
        with open(path, "rb") as file:
            return struct.unpack("Q", file.read(8).ljust(8, b"\0"))[0] >= int(version[8:], 16)


def finds(finding):
    return sql("SELECT count(*) FROM mlcache.health() WHERE finding = %s", finding) > 0


def advice(finding):
    query = "SELECT max(advice) FROM mlcache.health() WHERE finding = %s"
    return until(finding, lambda: sql(query, finding))


def advice_ends(finding, *values):
    """Runs what health() advises, with these values for its blanks."""
    applied(commit(advice(finding).replace("'...'", "%s"), *values))
    until(f"the end of {finding}", lambda: not finds(finding))


def setup_is_ok():
    return sql("SELECT ok FROM mlcache.check_setup() WHERE item = 'server edge'")


def setup(item):
    return sql("SELECT row_to_json(c) FROM mlcache.check_setup() c WHERE item = %s", item)


def configure(setting, value):
    sql(f"ALTER SYSTEM SET {setting} = {value}")
    sql("SELECT pg_reload_conf()")


def log():
    with open("primary/log", encoding="utf-8") as file:
        return file.read()


def relay():
    return sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache relay'")


def kill_relay(signal):
    """SIGKILL takes all of PostgreSQL through crash recovery."""
    pid = until("a relay", relay)
    os.kill(pid, signal)
    until("another relay", lambda: relay() not in (None, pid))


def define_edge(kind, url, password="secret-1", server="edge", **options):
    sql(f"DROP SERVER IF EXISTS {server} CASCADE")
    options = {"kind": kind, "url": url, "repeat_after": 0, "timeout": 2000 * mlctest.PATIENCE,
               **options}
    listed = ", ".join(f"{name} '{value}'" for name, value in options.items() if value is not None)
    create = f"CREATE SERVER {server} FOREIGN DATA WRAPPER mlcache OPTIONS ({listed});"
    if password is None:
        return commit(create)
    return commit(f"{create} CREATE USER MAPPING FOR PUBLIC SERVER {server}"
                  " OPTIONS (username 'id', password %s)", password)


def change(first, last=None):
    return commit("UPDATE product SET n = n + 1 WHERE id BETWEEN %s AND %s", first, last or first)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status, body, headers=()):
        self.send_response(status)
        listed = headers.items() if isinstance(headers, dict) else headers
        for name, value in [("Content-Length", len(body)), *listed]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def handle(self):
        # The relay hangs up on a call to a server that is dropped.
        with suppress(ConnectionError, ssl.SSLEOFError):
            super().handle()

    def log_message(self, *arguments):
        pass


def serve(handler, tls=None, port=0):
    server = ThreadingHTTPServer(("127.0.0.1", port), handler)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


class Proxy(Handler):
    """Notes the urls that it is asked for, and confirms purges without passing them on."""
    asked = []

    def do_PURGE(self):
        self.asked.append(self.path)
        self.answer(200, "mlcache: purged")


PROXY = f"http://127.0.0.1:{serve(Proxy, port=int(os.environ['MLC_PROXY_PORT'])).server_port}"

sql(f"""CREATE EXTENSION mlcache;
    CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %s, {mlctest.TIMEOUTS});
    CREATE TABLE product (id int PRIMARY KEY, n int);
    INSERT INTO product SELECT generate_series(1, 3000), 0""", os.environ["MLC_REDIS_URL"])
applied(commit("SELECT mlcache.attach('product', key => 'product:{id}')"), "redis")
