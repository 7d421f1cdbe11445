"""merge() of every client, on one Redis or with MLC_CLUSTER on a cluster."""
import json
import re
import time

from mlctest import main, until
from rig import REDIS, applied, configure, sql
from scenarios import CLUSTER, WIRE, Scenario, for_each_client, open_shop


class Anywhere(Scenario):
    table = "item"

    def open(self, **options):
        super().open(**options)
        until(lambda: all(self.cache.merge(f"item:-{n}", {"views": 0}) == "redis"
                          for n in range(1, 5)))        # at each master of a cluster

    def add(self, views):
        return self.cache.merge(self.key, {"views": views})

    def stored(self, columns="views"):
        sql("SELECT mlcache.flush('item')")
        return sql(f"SELECT concat_ws(' ', {columns}) FROM item WHERE id = %s", self.number)

    def test_operands_mean_the_same_on_both_ways(self):
        for begin, taker in ("SELECT", "redis"), ("BEGIN", "postgres"):
            self.open(pool=False)
            self.cache.sql(begin)
            self.assertEqual(self.cache.merge_row(self.key, """
                SELECT 9007199254740993 AS views, 0.10000000000000000001 AS price,
                       '2030-01-02 03:04:05.25+02'::timestamptz AS seen, ARRAY['ü', 'a"'] AS tags,
                       '"%s" 👟' AS name"""), taker)
            self.cache.sql("COMMIT")
            self.assertEqual(self.stored("views, price, seen AT TIME ZONE 'UTC', tags, name"),
                             '9007199254740993 0.10000000000000000001 2030-01-02 01:04:05.25 '
                             '{"a\\"",ü} "%s" 👟')
            self.doCleanups()

    def test_a_time_without_a_zone_means_the_same_on_both_ways(self):
        for begin, taker in ("SELECT", "redis"), ("BEGIN", "postgres"):
            self.open(pool=False)
            self.cache.sql("SET TimeZone = 'America/New_York'")
            self.cache.sql(begin)
            self.assertEqual(self.cache.merge(self.key, {"seen": "2030-06-01 12:00"}), taker)
            self.cache.sql("SELECT 1 / (current_setting('TimeZone') = 'America/New_York')::int")
            self.cache.sql("COMMIT")
            self.assertEqual(self.stored("seen AT TIME ZONE 'UTC'"), "2030-06-01 12:00:00")
            self.doCleanups()

    def test_reads_show_what_is_pending(self):
        self.open(hold=True)
        self.stored()
        configure("mlcache.fault_points", "flusher-turn=skip")
        self.addCleanup(configure, "mlcache.fault_points", "")
        if not CLUSTER:
            self.keep_near(self.readers()[2])
        for n, read in enumerate(self.readers()[1::-1] * 3, 1):
            self.assertEqual(self.add(1), "redis")
            self.assertEqual(json.loads(read(near=True))["views"], n)
        self.assertEqual(self.cache.merge(self.key, {"views": 1, "name": None}), "postgres")
        self.assertEqual(json.loads(self.cache.get(self.key))["views"], 7)


class OnOneRedis(Anywhere):
    def test_a_lost_answer_is_told_and_the_change_not_repeated(self):
        self.open(retries=True)
        with WIRE.losing(b"ok\r\n") as lost:
            self.cache.begin("merge", self.key, {"views": 1})
            until(lost)
        with WIRE.cut():
            pass
        self.fails("MergeUnknown", self.cache.answer)
        self.assertEqual(self.add(10), "redis")
        self.assertEqual(self.stored(), "11")

    def test_calls_that_overlap_keep_their_order(self):
        self.open()
        names = [f"step-{n:03}" for n in range(300)]
        changes = [{"name": name, "views": "many" if name == names[7] else 1} for name in names]
        for pause in 0, 0.2, 1.1:       # the connection goes idle, and then the claim gets old
            time.sleep(pause)
            del WIRE.commands[:]
            takers = self.cache.merge_unawaited(self.key, changes)
            self.assertEqual(takers, ["redis"] * 7 + ["error"] + ["redis"] * 292)
            self.assertEqual(re.findall(r"step-\d+", b"".join(WIRE.commands).decode()), names)
        self.assertEqual(self.stored("name, views"), "step-299 897")

    def test_a_text_that_cannot_be_encoded_costs_only_its_call(self):
        self.open()
        changes = [{"views": 1, "name": "\ud83d" if n == 10 else "x"} for n in range(20)]
        takers = self.cache.merge_unawaited(self.key, changes)
        self.assertEqual(takers[:10] + takers[11:], ["redis"] * 19)
        self.assertEqual(self.stored(), str(20 - takers.count("error")))    # Node replaces it

    def test_nobody_waits_for_the_call_that_tries_redis_again(self):
        if self.client == "blocking":
            self.skipTest("its calls do not overlap")
        self.open(retry_after=1)

        def second_goes_to_postgres():
            with WIRE.cut():
                self.cache.version()        # meanwhile the client sees its connection end
                self.assertEqual(self.add(1), "postgres")
            time.sleep(1.1)     # retry_after
            return self.cache.merge_unawaited(self.key, [{"views": 1}] * 2) == ["redis", "postgres"]
        until(second_goes_to_postgres)

    def test_what_redis_does_not_take_goes_through_sql(self):
        self.open(user=self.allow())
        self.assertEqual(self.cache.merge(self.key, {"views": 1, "name": None}), "postgres")
        REDIS.execute_command("ACL", "SETUSER", "app", "clearselectors")
        self.assertEqual(self.add(10), "postgres")
        with WIRE.cut():
            self.cache.version()        # meanwhile the client sees its connection end
            self.assertEqual(self.add(100), "postgres")
        self.assertEqual(self.stored("views, name"), "111")

    def test_a_full_buffer_is_passed_by(self):
        self.open()
        configure("mlcache.buffer_keys", "1")
        self.addCleanup(configure, "mlcache.buffer_keys", "100000")
        takers = []
        until(lambda: self.cache.merge("item:-1", {"views": 1})
              and takers.append(self.add(1)) or "postgres" in takers)
        self.assertEqual(self.stored(), str(len(takers)))

    def test_without_the_buffer_a_merge_is_a_commit_and_leaves_redis_alone(self):
        configure("mlcache.buffer_keys", "0")
        self.addCleanup(configure, "mlcache.buffer_keys", "100000")
        Scenario.open(self)
        WIRE.commands.clear()
        self.assertEqual([self.add(1), WIRE.count(b"mlc_merge")], ["postgres", 0])
        configure("mlcache.buffer_keys", "100000")
        until(lambda: self.add(0) == "redis")
        self.assertEqual(self.stored(), "1")

    def test_a_rollback_takes_the_change_back(self):
        self.open(pool=False)
        self.cache.sql("BEGIN")
        self.add(1)
        self.assertEqual(json.loads(self.cache.get(self.key))["views"], 1)
        self.cache.sql("ROLLBACK")
        self.assertEqual(self.stored(), "0")

    def test_wrong_changes_are_refused(self):
        self.open()
        self.fails("MLCARG", self.add, "many")
        self.fails("changes must", self.cache.merge, self.key, {})
        self.fails("merge", self.cache.merge, "product:1", {"name": "x"})


open_shop()
configure("mlcache.buffer_keys", "100000")
sql("""CREATE TABLE item (id serial PRIMARY KEY, name text, views int8 DEFAULT 0, price numeric,
                          seen timestamptz, tags text[])""")
applied("SELECT mlcache.attach('item', key => 'item:{id}', merge => %s)", json.dumps(dict(
    name="last", views="sum", price="sum", seen="greatest", tags="union")))
globals().update(for_each_client(Anywhere if CLUSTER else OnOneRedis))
main()
