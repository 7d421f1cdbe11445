"""events() of every installed client, on one Redis, or with MLC_CLUSTER on a Redis Cluster."""
import re

import redis
from mlctest import main, until
from rig import REDIS, applied, sql
from scenarios import CLUSTER, WIRE, Scenario, for_each_client, open_shop

STREAM = "mlc:events"


class Following(Scenario):
    def setUp(self):
        self.open()
        self.redis = (redis.RedisCluster("127.0.0.1", CLUSTER, decode_responses=True)
                      if CLUSTER else REDIS)
        self.cache.follow(self.end())

    def reopen(self, **options):
        self.doCleanups()
        self.open(**options)

    def end(self):
        return self.redis.xrevrange(STREAM, count=1)[0][0]

    def set(self, *values):
        for value in values:
            applied("SELECT mlcache.set(%s, %s)", self.free, value)

    def take(self, count):
        events = [self.cache.next_event() for _ in range(count)]
        self.position = events[-1]["position"]
        return [event["payload"] or event["op"] for event in events]

    def goes_on_from_the_end(self):
        self.assertEqual((self.take(1), self.position), (["gap"], self.end()))
        self.set("next")
        self.assertEqual(self.take(1), ["next"])


class Anywhere(Following):
    def test_an_event_has_its_fields(self):
        self.set("Füße 👟")
        event = self.cache.next_event()
        position, entry = self.redis.xrevrange(STREAM, count=1)[0]
        self.assertEqual(event, dict(op="set", key=self.free, payload="Füße 👟", rule=0, tag=None,
                                     pattern=None, version=entry["version"], position=position,
                                     deleted=False, template=None))
        applied("SELECT mlcache.invalidate_tag('front')")
        applied("SELECT mlcache.invalidate_pattern('ban*')")
        self.assertEqual([self.cache.next_event()[name] for name in ("tag", "pattern")],
                         ["front", "ban*"])

    def test_deletions_and_truncates_say_more(self):
        applied("INSERT INTO note VALUES (1); DELETE FROM note")
        applied("TRUNCATE note")
        self.assertIs(self.cache.next_event()["deleted"], True)
        self.assertEqual(self.cache.next_event()["template"], "note:{id}")

    def test_the_position_is_the_end(self):
        self.assertEqual(self.cache.position(), self.end())
        for command in ("XTRIM", STREAM, "MAXLEN", 0), ("DEL", STREAM):
            self.redis.execute_command(*command)
            position = self.cache.position()
            self.set("a")
            self.cache.follow(position)
            self.assertEqual(self.take(1), ["a"])

    def test_it_resumes_after_a_position(self):
        self.set("a", "b", "c")
        self.assertEqual(self.take(2), ["a", "b"])
        self.cache.follow(self.position)
        self.assertEqual(self.take(1), ["c"])

    def test_pages_join_up(self):
        applied("SELECT count(mlcache.set('page:' || n, n::text)) FROM generate_series(1, 2100) n")
        self.assertEqual(sorted(map(int, self.take(2100))), list(range(1, 2101)))

    def test_trimming_is_a_gap_only_where_it_takes_what_is_unread(self):
        self.set("a")
        self.redis.xtrim(STREAM, 2, approximate=False)
        self.assertEqual(self.take(1), ["a"])
        self.set("b", "c")
        self.redis.xtrim(STREAM, 1, approximate=False)
        self.goes_on_from_the_end()
        self.cache.follow("0")
        self.assertEqual(self.take(3), ["gap", "c", "next"])

    def test_a_stream_that_is_emptied_has_one_gap(self):
        for command in ("XTRIM", STREAM, "MAXLEN", 0), ("DEL", STREAM):
            self.redis.execute_command(*command)
            self.assertEqual(self.take(1), ["gap"])
            self.set("a")
            self.assertEqual(self.take(1), ["a"])

    def test_a_redis_that_has_gone_back_is_a_gap(self):
        self.set("a")
        self.take(1)
        self.redis.xdel(STREAM, self.position)
        self.set("b", "c")
        self.goes_on_from_the_end()

    def test_an_unread_event_that_a_consumer_deletes_is_a_gap(self):
        start = self.end()
        self.set("a")
        deleted = self.end()
        self.set("b")
        self.redis.xdel(STREAM, deleted)
        self.cache.follow(start)
        self.goes_on_from_the_end()

    def test_it_goes_on_from_an_end_that_was_deleted(self):
        start = self.end()
        self.set("a")
        deleted = self.end()
        self.redis.xdel(STREAM, deleted)
        self.cache.follow(start)
        self.assertEqual((self.take(1), self.position), (["gap"], deleted))
        self.assertEqual(self.cache.position(), deleted)
        self.set("b")
        self.assertEqual(self.take(1), ["b"])
        self.cache.follow(deleted)
        self.assertEqual(self.take(1), ["b"])

    def test_a_deleted_end_hides_no_trimming(self):
        self.set("a")
        deleted = self.end()
        self.redis.xdel(STREAM, deleted)
        self.set("b", "c")
        self.redis.xtrim(STREAM, 1, approximate=False)
        self.cache.follow(deleted)
        self.goes_on_from_the_end()

    def test_the_relay_announces_a_gap(self):
        sql("ALTER SERVER redis OPTIONS (SET stream '9999')")
        self.addCleanup(applied, "ALTER SERVER redis OPTIONS (SET stream '10000')")
        self.goes_on_from_the_end()

    def test_gaps_are_merged_except_from_0(self):
        self.redis.delete(STREAM)
        self.set("a")
        self.cache.follow(self.end())
        gap = [{"op": "truncate"}] * 15 + [{"op": "invalidate_pattern", "pattern": "*"}]
        for entry in gap * 2:
            self.redis.xadd(STREAM, entry)
        self.goes_on_from_the_end()
        self.cache.follow("0")
        self.assertEqual(self.take(34), ["a", *(["truncate"] * 15 + ["gap"]) * 2, "next"])

    def test_it_ends_with_the_cache(self):
        self.cache.close()
        self.assertIsNone(self.cache.next_event())

    def test_mistakes_are_named(self):
        self.fails("position of an event", self.cache.follow, "yesterday")
        self.fails("position of an event", self.cache.follow, 7)
        sql("ALTER SERVER redis OPTIONS (DROP stream)")
        self.addCleanup(applied, "ALTER SERVER redis OPTIONS (ADD stream '10000')")
        self.fails("option stream", lambda: (self.cache.follow(), self.cache.next_event()))


class OneRedis(Anywhere):
    def wait_in_redis(self):
        WIRE.commands.clear()
        self.cache.begin("next_event")
        until(lambda: WIRE.count(b"block"))

    def test_it_begins_at_its_call(self):
        self.reopen(user=self.allow(5))
        REDIS.delete(STREAM)
        REDIS.xadd(STREAM, {"op": "set", "payload": "old"}, id="1-1")
        self.cache.follow()
        self.set("new")
        self.assertEqual(self.take(1), ["new"])

    def test_or_else_with_a_gap(self):
        self.cache.follow()
        self.set("a", "b")
        REDIS.xtrim(STREAM, 1, approximate=False)
        self.goes_on_from_the_end()

    def test_a_flush_is_one_gap(self):
        self.wait_in_redis()
        REDIS.flushall()
        self.assertEqual(self.cache.answer()["op"], "gap")
        self.set("a")
        self.assertEqual(self.take(1), ["a"])

    def test_it_gets_past_a_row_that_takes_longer_than_the_timeout(self):
        self.reopen(timeout=0.2)
        self.cache.follow(self.end())
        self.set("x" * 600_000, "a")
        WIRE.rate = 2_000_000
        self.addCleanup(setattr, WIRE, "rate", None)
        self.assertEqual([len(value) for value in self.take(2)], [600_000, 1])

    def test_it_does_not_fetch_a_wide_row_again_while_idle(self):
        self.set("x" * 900_000)
        self.take(1)
        sent = REDIS.info("stats")["total_net_output_bytes"]
        self.wait_in_redis()
        until(lambda: WIRE.count(b"block") > 5)
        sent = REDIS.info("stats")["total_net_output_bytes"] - sent
        self.set("a")
        self.assertEqual(self.cache.answer()["payload"], "a")
        self.assertLess(sent, 900_000)

    def test_it_leaves_a_silent_connection(self):
        self.reopen(timeout=0.5)
        self.cache.follow(self.end())
        self.wait_in_redis()
        with WIRE.holding(b"xread") as held:
            until(held)
            WIRE.hold = None        # for new connections
            self.set("a")
            self.assertEqual(self.cache.answer()["payload"], "a")

    def test_reads_pass_it_and_it_ends_when_told_to(self):
        with WIRE.holding(b"xread") as held:
            self.cache.leave_waiting()
            until(held)
            self.all_read("old")
        self.assertIsNone(self.cache.unfollow())

    def test_it_closes_its_connection_when_it_is_left(self):
        self.all_read("old")
        others = set(WIRE.sockets)
        self.cache.follow(self.cache.position())
        self.set("a")
        self.take(1)
        own = WIRE.sockets - others
        self.assertTrue(own)
        self.cache.follow()
        until(lambda: not own & WIRE.sockets)

    def test_one_that_is_dropped_keeps_no_connection(self):
        self.all_read("old")
        position = self.end()
        self.set("a")
        others = set(WIRE.sockets)
        self.assertEqual([self.cache.poll(position) for _ in range(3)], ["a"] * 3)
        until(lambda: WIRE.sockets <= others)

    def test_nor_does_one_that_is_dropped_later(self):
        self.all_read("old")
        position = self.end()
        self.set("a", "b")
        others = set(WIRE.sockets)
        self.cache.drop_after_two(position)
        until(lambda: self.cache.collect() or WIRE.sockets <= others)

    def test_a_slow_loop_keeps_its_connection(self):
        self.all_read("old")
        for take in self.cache.begin_loop, lambda: self.take(2):
            position, others = self.end(), set(WIRE.sockets)
            self.cache.follow(position)
            self.set("a", "b")
            take()
            own = WIRE.sockets - others
            self.cache.poll(position)       # Its connection goes later than the loop's would.
            until(lambda: WIRE.sockets <= others | own)
            self.assertTrue(own and own <= WIRE.sockets)

    def largest_page(self):
        return max(int(count) for command in WIRE.commands
                   for count in re.findall(rb"xread\r\n\$5\r\ncount\r\n\$\d+\r\n(\d+)", command))

    def test_wide_events_are_replayed_in_short_pages(self):
        REDIS.delete(STREAM)
        self.set(*["x" * 200_000] * 3)
        WIRE.commands.clear()
        self.cache.follow("0")
        self.take(3)
        self.assertLessEqual(self.largest_page(), 10)

    def test_a_near_cache_reads_wide_events_in_short_pages(self):
        self.cache.get(self.key, near=True)
        until(lambda: WIRE.count(b"block"))
        WIRE.commands.clear()
        applied("SELECT count(mlcache.set('wide:' || n, repeat('x', 200000))) "
                "FROM generate_series(1, 20) n")
        end = self.end().encode()
        until(lambda: WIRE.count(end))
        self.assertLessEqual(self.largest_page(), 10)

    def set_small_then_wide(self):
        """The first page is full of small events, so the second would have 40 entries."""
        self.addCleanup(REDIS.config_set, "maxmemory", 0)
        REDIS.config_set("maxmemory", 2 ** 30)
        start = self.end()
        for count, width in (12, 1), (12, 200_000):
            applied("SELECT count(mlcache.set('wide:' || n, repeat('x', %s))) "
                    "FROM generate_series(1, %s) n", width, count)
        until(lambda: REDIS.fcall("mlc_state", 0, "-", start)[5])
        WIRE.commands.clear()

    def test_small_events_do_not_lengthen_the_page_of_wide_ones(self):
        self.set_small_then_wide()
        self.take(24)
        self.assertLess(self.largest_page(), 40)

    def test_nor_do_they_for_a_near_cache(self):
        self.cache.get(self.key, near=True)
        with WIRE.holding(b"xread") as held:
            until(held)
            self.set_small_then_wide()
        end = self.end().encode()
        until(lambda: WIRE.count(end))
        self.assertLess(self.largest_page(), 40)

    def test_it_ends_only_a_transaction_that_it_has_begun(self):
        state = "SELECT state FROM pg_stat_activity WHERE application_name = %s"
        self.reopen(pool=False, postgres={"autocommit": False, "application_name": self.client})
        self.cache.follow(self.cache.position())
        self.assertEqual(sql(state, self.client), "idle")
        self.cache.sql("BEGIN")
        self.cache.position()
        self.assertEqual(sql(state, self.client), "idle in transaction")

    def test_a_wrong_server_is_named(self):
        self.reopen(server="other")
        self.fails("no mlcache server other", self.cache.position)
        self.fails("no mlcache server other", lambda: (self.cache.follow(), self.take(1)))

    def test_it_warns_when_the_stream_is_turned_off(self):
        self.set("a")
        self.take(1)
        applied("ALTER SERVER redis OPTIONS (DROP stream)")
        try:
            until(lambda: self.redis.xlen(STREAM) == 1)
            self.assertEqual(self.take(1), ["gap"])
            self.wait_in_redis()
        finally:
            applied("ALTER SERVER redis OPTIONS (ADD stream '10000')")
        self.assertEqual(self.cache.answer()["op"], "gap")
        self.assertIn("the stream was turned off", str(self.cache.warnings()))

    def test_a_lost_connection_loses_nothing(self):
        self.wait_in_redis()
        with WIRE.holding(b"xread") as held:
            until(held)
            self.set("a", "b")
            with WIRE.cut():
                pass
        self.assertEqual([self.cache.answer()["payload"], *self.take(1)], ["a", "b"])


class Cluster(Anywhere):
    def test_it_follows_the_stream_to_another_master(self):
        source = self.redis.get_node_from_key(STREAM)
        target, = (node for node in self.redis.get_primaries() if node != source)
        old, new = (redis.Redis(node.host, node.port) for node in (source, target))
        old_id, new_id = (node.execute_command("CLUSTER", "MYID") for node in (old, new))
        slot = self.redis.keyslot(STREAM)
        new.execute_command("CLUSTER", "SETSLOT", slot, "IMPORTING", old_id)
        old.execute_command("CLUSTER", "SETSLOT", slot, "MIGRATING", new_id)
        keys = old.execute_command("CLUSTER", "GETKEYSINSLOT", slot, 1000)
        old.migrate(target.host, target.port, keys, 0, 60_000)
        self.set("a")
        self.assertEqual(self.take(1), ["a"])
        for node in new, old:
            node.execute_command("CLUSTER", "SETSLOT", slot, "NODE", new_id)
        self.set("b")
        self.assertEqual(self.take(1), ["b"])


open_shop()
sql("CREATE TABLE note (id int PRIMARY KEY)")
applied("SELECT mlcache.attach('note', 'note:{id}', action => 'update')")
globals().update(for_each_client(Cluster if CLUSTER else OneRedis))
main()
