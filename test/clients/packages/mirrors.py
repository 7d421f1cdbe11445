"""Every client keeps a mirror by the manual's recipe, through lost events and failovers."""
import contextlib
import json
import pathlib
import re
import signal
import subprocess
import sys
import threading
import unittest

import mlctest
import psycopg
import redis
import rig
from mlctest import TIMEOUTS, main
from rig import HERE, Agent, sql
from scenarios import CLIENTS

sys.path.append(str(HERE.parent / "history"))
from sentinel import Sentinel, Server, spawn, until  # noqa: E402

STREAM = "mlc:events"
signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the servers are ended


def rows_of(table):
    query = f"SELECT json_object_agg('{table}:' || id, t) FROM {table} t"
    return mlctest.until(lambda: [sql(query) or {}], despite=(psycopg.OperationalError,))[0]


def manual(page, pattern):
    return re.findall(pattern, (HERE.parents[2] / "docs" / page).read_text("utf-8"), re.M)


class Recipe:
    """The manual's consumer in any language, with its very commands and least rights."""

    END, PAGE, WAIT = manual("reference/events.md", r"^\d\. .*`(X[A-Z]+ [^`]*)`")

    def __init__(self, server):
        lines = manual("reference/redis.md", "^ACL SETUSER app .*")
        for line in lines[0], lines[4]:
            server.execute_command(*line.split())
        self.redis = redis.Redis("127.0.0.1", server.port, username="app", password="secret",
                                 decode_responses=True)

    def send(self, command, last=""):
        words = command.replace("ID", last).split()
        return mlctest.until(lambda: [self.redis.execute_command(*words)],
                             despite=(redis.ConnectionError,))[0]

    def position(self):
        return mlctest.until(lambda: self.send(self.END))[0][0]

    def follow(self, last):
        self.next_event = self.events(last).__next__

    def events(self, last):
        while (entries := self.send(self.PAGE, last)) and entries[0][0] == last:
            for last, entry in entries[1:]:
                yield ({"op": "gap"} if entry.get("pattern") == "*"
                       else dict.fromkeys(["key", "template", "payload", "deleted"]) | entry)
            if len(entries) == 1:
                self.send(self.WAIT, last)
        yield {"op": "gap"}

    def end(self):
        self.redis.close()


class Mirror(threading.Thread):
    """It ends once it has the row 0."""

    def __init__(self, name, cache, table):
        super().__init__(name=name, daemon=True)
        self.cache, self.table, self.rows = cache, table, None
        self.start()

    def load(self):
        self.cache.follow(self.cache.position())
        self.rows = rows_of(self.table)

    def run(self):
        self.load()
        while f"{self.table}:0" not in self.rows:
            event = self.cache.next_event()
            if event["op"] == "gap" or event["template"] == self.table + ":{id}":
                self.load()
            elif event["payload"]:
                self.rows[event["key"]] = json.loads(event["payload"])
            elif not event["deleted"] and (row := rows_of(self.table).get(event["key"])):
                self.rows[event["key"]] = row
            else:
                self.rows.pop(event["key"], None)
        self.cache.end()


class Mirrors(unittest.TestCase):
    def begin(self, table, options, address, **others):
        sql(f"CREATE SERVER {table} FOREIGN DATA WRAPPER mlcache OPTIONS ({options}, stream '100')")
        sql(f"""CREATE TABLE {table} (id serial PRIMARY KEY, n int DEFAULT 0, body text);
                ALTER TABLE {table} ALTER body SET STORAGE EXTERNAL""")
        sql(f"SELECT mlcache.attach('{table}', '{table}:{{id}}', action => 'update', "
            f"servers => '{{{table}}}')")
        self.table, self.agents = table, {client: Agent(client) for client in CLIENTS}
        for agent in self.agents.values():
            self.addCleanup(agent.process.kill)
            agent.open(address, {}, False, None, server=table, timeout=1)
        self.mirrors = [Mirror(*each, table) for each in (self.agents | others).items()]
        self.change("INSERT INTO {} (n) SELECT generate_series(1, 600)")    # more than it keeps
        self.change("TRUNCATE {}")
        self.change("INSERT INTO {} (body) SELECT repeat('x', 30000) FROM generate_series(1, 20)")
        self.churn()
        self.change("ALTER TABLE {} REPLICA IDENTITY FULL")
        self.churn()

    def change(self, statement):
        sql(statement.format(self.table))
        rows = rows_of(self.table)
        for mirror in self.mirrors:
            until(f"{statement} in {mirror.name}", lambda each=mirror: each.rows == rows)

    def churn(self):
        self.change("UPDATE {} SET n = n + 1")
        self.change("UPDATE {} SET id = DEFAULT WHERE id % 3 = 0")
        self.change("DELETE FROM {0} WHERE id = (SELECT min(id) FROM {0})")

    def end(self):
        self.change("INSERT INTO {} VALUES (0)")
        for mirror in self.mirrors:
            mirror.join()
        for agent in self.agents.values():
            agent.stop()

    @contextlib.contextmanager
    def lost_in_a_failover(self):
        """Promotes a standby that lacks the block's changes, at the primary's address."""
        def run(*command):
            subprocess.run(command, check=True, user=data.owner(), cwd=data.parent)

        data = pathlib.Path(sql("SHOW data_directory"))
        run("pg_basebackup", "-D", "standby", "--checkpoint=fast", "--no-sync", "-R")
        yield
        run("pg_ctl", "-sD", data, "stop", "-m", "immediate")
        data.rename(data.with_name("failed"))
        data.with_name("standby").rename(data)
        run("pg_ctl", "-sD", data, "-l", "log", "start")
        run("pg_ctl", "-sD", data, "promote")
        lost, rig.SESSION = rig.SESSION, psycopg.connect(autocommit=True)
        lost.close()

    def test_a_promoted_postgres_has_lost_commits(self):
        def guide_is_true():
            return ({key: server.hget(key, "n") for key in server.keys("mirror:*")}
                    == {"mirror:" + key: str(row["n"]) for key, row in rows_of("moved").items()})

        path = pathlib.Path("moved.sock").absolute()
        server = Server(f"unixsocket {path}\n")
        url = f"redis://127.0.0.1:{server.port}"
        self.begin("moved", f"url '{url}', {TIMEOUTS}", str(path), recipe=Recipe(server))
        server.client_kill_filter(user="app")
        self.churn()
        server.flushall()
        self.churn()
        guide, = manual("events.md", "```python\n([^`]*)")
        guide = guide.replace("gadget", "moved").replace("redis://127.0.0.1:6379", url)
        self.addCleanup(spawn([sys.executable, "-c", guide]).kill)
        with self.lost_in_a_failover():
            self.churn()
            until("the guide's mirror", guide_is_true)
        self.change("SELECT")
        self.churn()
        self.end()
        until("the guide's mirror after the failover", guide_is_true)

    def test_a_sentinel_replaces_masters(self):
        sentinel = Sentinel()
        self.begin("watched", f"url 'redis://127.0.0.1:{sentinel.port}', sentinel 'main', "
                   + TIMEOUTS, {"sentinel": sentinel.port})
        sentinel.add_replica()
        sentinel.promote().process.kill()
        self.churn()
        sentinel.add_replica()
        sentinel.promote()      # This master goes on answering.
        self.churn()
        self.end()

    def test_the_master_of_a_cluster_freezes(self):
        other, master, replica = nodes = [
            Server(f"cluster-enabled yes\ncluster-config-file nodes{number}\n"
                   "cluster-node-timeout 600000\n") for number in range(3)]
        slot = master.execute_command("CLUSTER", "KEYSLOT", STREAM)
        master.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, slot)
        other.execute_command("CLUSTER", "ADDSLOTSRANGE", slot + 1, 16383)
        for at, node in enumerate(nodes):
            node.execute_command("CLUSTER", "SET-CONFIG-EPOCH", at + 1)
        for at, node in enumerate(nodes):
            node.execute_command("CLUSTER", "MEET", "127.0.0.1", nodes[at - 1].port)
        name = master.execute_command("CLUSTER", "MYID")
        until("the meeting", lambda: replica.execute_command("CLUSTER", "REPLICATE", name))
        until("the cluster", lambda: all(
            node.cluster("INFO")["cluster_state"] == "ok" for node in nodes))
        self.begin("sharded", f"url 'redis://127.0.0.1:{other.port}', cluster 'true'", other.port)
        until("the replica", lambda: replica.info("replication")["master_link_status"] == "up")
        master.process.send_signal(signal.SIGSTOP)
        replica.execute_command("CLUSTER", "FAILOVER", "TAKEOVER")
        self.churn()
        master.process.send_signal(signal.SIGCONT)
        self.end()


sql("CREATE EXTENSION mlcache")
main()
