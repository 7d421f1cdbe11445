"""Two databases share a stream, which Node's events() follows through failovers by Sentinel."""
import os
import pathlib
import signal
import subprocess
import threading
import unittest

import mlctest
import psycopg
from sentinel import Sentinel, spawn, until

HERE = pathlib.Path(__file__).resolve().parent
DATABASES = ["north", "south"]
signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the children are ended
SENTINEL = Sentinel()


def sql(database, query):
    with psycopg.connect(autocommit=True, dbname=database) as connection:
        cursor = connection.execute(query)
        return cursor.fetchone()[0] if cursor.description else None


class Follower:
    def __init__(self, kind):
        self.kind, self.lines = kind, []
        process = spawn(["node", HERE / "follower.js", kind, SENTINEL.port], text=True,
                        stdout=subprocess.PIPE, env=os.environ | {"PGDATABASE": DATABASES[0]})
        threading.Thread(target=self.listen, args=[process.stdout], daemon=True).start()

    def listen(self, output):
        for line in output:
            self.lines.append(line.strip())


class Failover(unittest.TestCase):
    def write(self):
        """Adds a row to each database, and waits until each follower has had all rows."""
        self.keys += [sql(name, f"INSERT INTO item DEFAULT VALUES RETURNING '{name}:' || id")
                      for name in DATABASES]
        for follower in self.followers:
            until(f"{self.keys} in {follower.kind}", lambda f=follower: {*self.keys} <= {*f.lines})

    def replicate(self):
        SENTINEL.add_replica()
        until("the replica's stream", lambda: (
            SENTINEL.replica.xlen("mlc:events") == SENTINEL.master.xlen("mlc:events")))

    def test_each_event_comes_once(self):
        self.keys, self.followers = [], [Follower("ioredis"), Follower("node-redis")]
        self.write()
        self.replicate()
        SENTINEL.promote().process.kill()
        self.write()

        # This master goes on answering.
        self.replicate()
        SENTINEL.promote()
        for name in DATABASES:
            namespace = sql(name, "SELECT mlcache.lock_namespace()")
            until("its arming", lambda ns=namespace: SENTINEL.master.fcall("mlc_state", 0, ns)[4])
        self.write()
        for follower in self.followers:
            events = follower.lines[min(map(follower.lines.index, self.keys)):]
            self.assertEqual(sorted(events), sorted(self.keys), follower.kind)


for database in DATABASES:
    sql("postgres", f"CREATE DATABASE {database}")
    sql(database, f"""CREATE EXTENSION mlcache;
        CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
            OPTIONS (url 'redis://127.0.0.1:{SENTINEL.port}', sentinel 'main', stream '1000',
                     {mlctest.TIMEOUTS});
        CREATE TABLE item (id serial PRIMARY KEY);
        SELECT mlcache.attach('item', key => '{database}:{{id}}')""")
    with psycopg.connect(autocommit=True, dbname=database) as session:
        session.execute("COMMENT ON TABLE item IS 'attached'")
        session.execute("SELECT mlcache.wait_applied(mlcache.last_commit_version(), '5 min')")
    unittest.addModuleCleanup(sql, "postgres", f"DROP DATABASE {database} WITH (FORCE)")
mlctest.main()
