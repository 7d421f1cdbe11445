"""get_many() and gathered reads of every client, on one Redis or with MLC_CLUSTER on a cluster."""
import collections
import json

import redis
from mlctest import main, until
from rig import REDIS, applied, configure, sql
from scenarios import CLUSTER, WIRE, Scenario, for_each_client, open_shop

MGET = b"\r\nmget\r\n"
SERVER = redis.RedisCluster("127.0.0.1", CLUSTER, decode_responses=True) if CLUSTER else REDIS


class Anywhere(Scenario):
    def open(self, **options):
        """Makes twelve rows, whose names are "old"."""
        sql("INSERT INTO product (name) SELECT 'old' FROM generate_series(1, 11)")
        super().open(**options)
        self.keys = [f"product:{self.number - n}" for n in range(12)]

    def counted(self, read, *args, **options):
        """Returns the result, and the outcomes that it has added."""
        before = collections.Counter(self.cache.stats()["reasons"])
        result = read(*args, **options)
        return result, dict(collections.Counter(self.cache.stats()["reasons"]) - before)

    def names(self, keys, **options):
        found = self.cache.many(keys, **options)
        return [value and json.loads(value)["name"] for _, value in found]

    def settle(self, outcome="redis", **options):
        until(lambda: self.counted(self.names, self.keys, **options)[1] == {outcome: 12})

    def test_keys_follow_their_rows(self):
        self.open()
        self.assertEqual(self.cache.many([]), [])
        self.settle()
        applied(self.change)
        applied("DELETE FROM product WHERE id = %s", self.number - 1)
        self.assertEqual(self.counted(self.names, self.keys * 2),
                         (["new", None, *["old"] * 10], {"miss": 2, "redis": 10}))
        self.assertEqual([key for key, _ in self.cache.many(self.keys[::-1])], self.keys[::-1])
        version = self.cache.version()
        applied(self.change.replace("new", "newer"))
        self.assertEqual(self.names(self.keys[::2], min_version=version)[0], "newer")
        self.fails("string", self.cache.many, self.key)
        self.fails("string", self.cache.many, [1])

    def test_a_bad_key_costs_only_itself(self):
        self.open(pool=False)
        bad = ["", "mlc:a", "a}b", "product:\0"]
        for begin in "SELECT", "BEGIN", "SELECT pg_current_xact_id()":
            self.cache.sql(begin)
            found = self.cache.many([*bad, "product:x", *self.keys])
            self.assertEqual([(key, bool(value)) for key, value in found],
                             [("product:x", False), *((key, True) for key in self.keys)])
        self.cache.sql("COMMIT")
        self.assertIn("a key was left out", str(self.cache.warnings()))
        self.assertEqual(self.cache.stats()["reasons"]["transaction"], 13)

    def test_a_failing_loader_costs_only_its_key(self):
        self.open()
        self.assertEqual(self.cache.many(["share:1", "share:0", "share:2"]),
                         [["share:1", "12"], ["share:2", "6"]])
        self.assertIn("division by zero", str(self.cache.warnings()))

    def test_only_a_guard_of_ours_makes_a_hit(self):
        self.open()
        self.settle()
        guards = ["mlc:{%s}" % key for key in self.keys]
        entry = SERVER.get(guards[0])
        for key in self.keys[:4]:
            SERVER.set(key, '{"name": "marked"}')
        SERVER.delete(guards[1])
        SERVER.set(guards[2], entry[:-1] + "@other|")
        SERVER.set(guards[3], "||||||n|owner=1")
        self.assertEqual(self.names(self.keys[:4]), ["marked", "old", "old", "old"])

    def test_free_keys_and_hash_tags(self):
        self.open()
        keys = [self.free + end for end in ("ü", ":{a}", "{")]
        for key in keys:
            self.fill(key, "SELECT ''", tags=["search"])
        self.assertEqual(self.counted(self.cache.many, keys),
                         ([[key, ""] for key in keys], {"redis": 3}))

    def test_what_is_pending_is_shown(self):
        self.open()
        keys = ["counter:1", "counter:2"]
        until(lambda: self.cache.merge(keys[0], {"n": 0}) == "redis")
        sql("SELECT mlcache.flush('counter')")
        configure("mlcache.fault_points", "flusher-turn=skip")
        self.addCleanup(configure, "mlcache.fault_points", "")
        applied(self.change)
        before = json.loads(self.cache.many(keys)[0][1])["n"]
        self.assertEqual(self.cache.merge(keys[0], {"n": 1}), "redis")
        self.assertEqual(json.loads(self.cache.many(keys + self.keys)[0][1])["n"], before + 1)


class InCluster(Anywhere):
    def test_a_slot_that_has_moved_is_followed(self):
        self.open()
        self.settle()
        slot, source = SERVER.keyslot(self.key), SERVER.get_node_from_key(self.key)
        target, = (node for node in SERVER.get_primaries() if node != source)
        old, new = source.redis_connection, target.redis_connection
        old_id, new_id = (node.execute_command(b"CLUSTER", "MYID") for node in (old, new))
        new.execute_command(b"CLUSTER", "SETSLOT", slot, "IMPORTING", old_id)
        old.execute_command(b"CLUSTER", "SETSLOT", slot, "MIGRATING", new_id)
        names = old.execute_command(b"CLUSTER", "GETKEYSINSLOT", slot, 1000)
        old.migrate(target.host, target.port, names, 0, 60000)
        self.assertEqual(self.names(self.keys), ["old"] * 12)
        for node in new, old:
            node.execute_command(b"CLUSTER", "SETSLOT", slot, "NODE", new_id)
        SERVER.nodes_manager.initialize()
        applied(self.change)
        self.settle()
        self.assertEqual(self.names(self.keys), ["new", *["old"] * 11])


class OnOneRedis(Anywhere):
    def sent(self, read, *args, **options):
        WIRE.commands.clear()
        read(*args, **options)
        return b"".join(WIRE.commands)

    def test_hits_take_no_function_each_under_the_first_acl(self):
        self.open(user=self.allow(1))
        self.settle()
        until(lambda: b"mlc_peek" not in self.sent(self.names, self.keys))

    def test_evicted_keys_return(self):
        def sent_after_eviction():
            self.settle()
            REDIS.delete(*self.keys)
            return self.sent(self.names, self.keys)

        self.open()
        # A call of the relay in the middle of a look makes the client peek.
        until(lambda: b"mlc_peek" not in sent_after_eviction())
        until(lambda: self.names(self.keys) and REDIS.exists(*self.keys) == len(self.keys))

    def test_acls_without_the_look_suffice(self):
        self.allow(1)
        REDIS.execute_command("ACL", "SETUSER", "app", "-fcall")
        self.open(user="app")
        self.settle()
        self.assertNotIn(b"mlc_look", self.sent(self.names, self.keys))
        self.assertEqual(self.cache.warnings(), [])

    def test_a_key_that_the_acls_hide_costs_only_itself(self):
        self.open(user=self.allow(1))
        self.settle()
        self.assertEqual(self.counted(self.cache.many, ["counter:1", *self.keys])[1],
                         {"refused": 1, "redis": 12})

    def test_a_look_across_epochs_is_not_believed(self):
        self.open()
        self.settle()
        WIRE.commands.clear()
        with WIRE.holding(MGET, split=True) as came:
            self.cache.begin("many", self.keys)
            until(came)
            REDIS.execute_command("FCALL", "mlc_version", 0)
        self.assertEqual(len(self.cache.answer()), 12)
        self.assertEqual(b"".join(WIRE.commands).count(b"mlc_peek"), 12)

    def test_misses_are_loaded_in_one_statement(self):
        self.open(pool=False, postgres={"application_name": self.client})
        self.assertEqual(self.counted(self.names, self.keys), (["old"] * 12, {"miss": 12}))
        self.assertIn("mlcache.mget", sql(
            "SELECT query FROM pg_stat_activity WHERE application_name = %s", self.client))

    def test_what_is_too_old_or_out_of_reach_is_read_from_the_table(self):
        self.open(timeout=0.5)
        self.settle()
        sql("SELECT mlcache.pause('redis')")
        self.addCleanup(applied, "SELECT mlcache.resume('redis')")
        until(lambda: sql("SELECT state = 'paused' FROM mlcache.stat_servers"))
        sql(self.change)
        self.assertEqual(self.names(self.keys, min_version=self.cache.version())[0], "new")
        with WIRE.cut():
            self.assertEqual(self.counted(self.names, self.keys[1:]),
                             (["old"] * 11, {"unreachable": 11}))

    def test_the_near_cache(self):
        self.open()
        self.settle("near", near=True)
        applied(self.change)
        until(lambda: self.names(self.keys, near=True)[0] == "new")


class Gathering:
    def test_reads_of_one_turn_share_a_look(self):
        self.open()
        self.settle()
        values = [value for _, value in self.cache.many(self.keys)]
        self.assertEqual(self.cache.at_once(["mlc:a", *self.keys]), [["error"], *values])
        until(lambda: b"mlc_peek" not in self.sent(self.cache.at_once, self.keys))
        if self.client == "asyncio":
            self.assertEqual(self.cache.at_once(["product:\ud800", *self.keys])[1:], values)
            self.assertEqual(self.cache.at_once(self.keys, cancel=True), [["error"], *values[1:]])

    def test_loaders_of_one_turn_share_a_connection(self):
        self.open()
        keys = [f"{self.free}:{n}" for n in range(6)]
        self.assertEqual(self.cache.at_once(keys * 2, query="SELECT 1"), ["1"] * 12)
        self.assertEqual(self.counted(self.cache.at_once, keys, query="SELECT 2"),
                         (["1"] * 6, {"redis": 6}))
        if self.client == "asyncio":
            self.sent(self.cache.at_once, keys, query="SELECT 2")
            self.assertEqual(WIRE.count(b"mlc_get"), 1)


open_shop()
sql("CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0), (2, 0)")
sql("CREATE TABLE share (id int PRIMARY KEY); INSERT INTO share VALUES (0), (1), (2)")
sql("SELECT mlcache.attach('share', key => 'share:{id}', loader => 'SELECT (12 / $1)::text')")
configure("mlcache.buffer_keys", "100000")
applied("""SELECT mlcache.attach('counter', key => 'counter:{id}',
                                 merge => '{"n": "sum", "insert": true}')""")
for each, case in for_each_client(InCluster if CLUSTER else OnOneRedis).items():
    gathers = not CLUSTER and case.client != "blocking"
    globals()[each] = type(each, (Gathering, case), {}) if gathers else case
del case
main()
