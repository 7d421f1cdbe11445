"""Every client keeps a mirror by the manual's recipe, while Redis loses events and masters."""
import json
import signal
import sys
import threading
import unittest

from mlctest import TIMEOUTS, main
from rig import HERE, Agent, sql
from scenarios import CLIENTS

sys.path.append(str(HERE.parent / "history"))
from sentinel import Sentinel, Server, until  # noqa: E402

STREAM = "mlc:events"
signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the servers are ended


def rows_of(table):
    return sql(f"SELECT json_object_agg('{table}:' || id, t) FROM {table} t") or {}


class Mirror(threading.Thread):
    """It ends once it has the row 0."""

    def __init__(self, client, address, table):
        super().__init__(name=client, daemon=True)
        self.cache, self.table, self.rows = Agent(client), table, None
        self.cache.open(address, {}, False, None, server=table, timeout=1)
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
    def begin(self, table, options, address):
        sql(f"CREATE SERVER {table} FOREIGN DATA WRAPPER mlcache OPTIONS ({options}, stream '100')")
        sql(f"""CREATE TABLE {table} (id serial PRIMARY KEY, n int DEFAULT 0, body text);
                ALTER TABLE {table} ALTER body SET STORAGE EXTERNAL""")
        sql(f"SELECT mlcache.attach('{table}', '{table}:{{id}}', action => 'update', "
            f"servers => '{{{table}}}')")
        self.table, self.mirrors = table, [Mirror(client, address, table) for client in CLIENTS]
        for mirror in self.mirrors:
            self.addCleanup(mirror.cache.process.kill)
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
            mirror.cache.stop()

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
