"""The database of the tests, and ways to wait for it."""
import os
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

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


def until(what, condition):
    deadline = time.monotonic() + 90
    while True:
        try:
            if found := condition():
                return found
        except (psycopg2.OperationalError, OSError) as error:
            found = error       # A server is starting.
        except psycopg2.DatabaseError as error:
            if error.pgcode:
                raise
            found = error       # It has crashed in the middle of the query.
        assert time.monotonic() < deadline, (
            what, found, sql("SELECT json_agg(s) FROM mlcache.stat_servers s"))
        time.sleep(0.01)


def commit(query, *arguments):
    sql(query, *arguments)
    return sql("SELECT mlcache.last_commit_version()")


def stat(column, server="edge"):
    return sql(f"SELECT {column} FROM mlcache.stat_servers WHERE server = %s", server)


def applied(version, server="edge"):
    until(f"{server} at {version}", lambda: (stat("applied", server) or "") >= version)


def finds(finding):
    return sql("SELECT count(*) FROM mlcache.health() WHERE finding = %s", finding) > 0


def setup_is_ok():
    return sql("SELECT ok FROM mlcache.check_setup() WHERE item = 'server edge'")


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


def define_edge(kind, url, password="secret-1", **options):
    sql("DROP SERVER IF EXISTS edge CASCADE")
    options = {"kind": kind, "url": url, "repeat_after": 0, "timeout": 60000, **options}
    listed = ", ".join(f"{name} '{value}'" for name, value in options.items())
    return commit(f"CREATE SERVER edge FOREIGN DATA WRAPPER mlcache OPTIONS ({listed});"
                  "CREATE USER MAPPING FOR PUBLIC SERVER edge OPTIONS (username 'id', password %s)",
                  password)


def change(first, last=None):
    return commit("UPDATE product SET n = n + 1 WHERE id BETWEEN %s AND %s", first, last or first)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status, body, headers=()):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *arguments):
        pass


def serve(handler, tls=None):
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


sql("""CREATE EXTENSION mlcache;
    CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %s, timeout '60000');
    CREATE TABLE product (id int PRIMARY KEY, n int);
    INSERT INTO product SELECT generate_series(1, 3000), 0""", os.environ["MLC_REDIS_URL"])
applied(commit("SELECT mlcache.attach('product', key => 'product:{id}')"), "redis")
