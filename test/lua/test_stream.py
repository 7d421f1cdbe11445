"""Appending to the stream, and the record of what it has."""
import redis
from harness import LibraryTest, V
from mlctest import until

STREAM = "mlc:events"


class Stream(LibraryTest):
    def setUp(self):
        super().setUp()
        self.fcall("mlc_stream", [], "db", 1000, 0, V(100))
        self.record()

    def record(self, last_turn=-1):
        return self.fcall("mlc_streamed", [], "db", 1, last_turn)

    def call(self, turn, complete=100, page="", nonce="n1"):
        return ("mlc_stream_add", [STREAM], "db", nonce, turn, 1000, V(complete), page,
                "invalidate key 1 1 1", V(200), "k")

    def test_runs_become_events(self):
        self.fcall(*self.call(1), "truncate key 2 0 1", V(300),
                   "update key 3 2 2", V(400), "a", "A", "b", "")
        self.assertEqual([[(name.decode(), value.decode()) for name, value in entry.items()]
                          for _, entry in self.r.xrange(STREAM)], [
            [("op", "invalidate"), ("key", "k"), ("version", V(200)), ("rule", "1")],
            [("op", "truncate"), ("version", V(300)), ("rule", "2")],
            *([("op", "update"), ("key", key), ("version", V(400)), ("rule", "3"),
               ("payload", payload)] for key, payload in (("a", "A"), ("b", "")))])

    def test_a_run_may_have_a_version_for_each_event(self):
        self.fcall(*self.call(1), "invalidate key 1 1 2", V(300) + V(400), "a", "b")
        self.assertEqual([(entry[b"key"], entry[b"version"].decode())
                          for _, entry in self.r.xrange(STREAM)],
                         [(b"k", V(200)), (b"a", V(300)), (b"b", V(400))])

    def test_a_run_may_have_one_more_field(self):
        self.fcall(*self.call(1), "invalidate key 1 1 2 deleted 1", V(300), "a", "b",
                   "truncate key 2 0 1 template  a b\n{id}", V(400),
                   "invalidate key 1 1 1", V(500), "c")
        self.assertEqual([entry.popitem() for _, entry in self.r.xrange(STREAM)], [
            (b"rule", b"1"), (b"deleted", b"1"), (b"deleted", b"1"),
            (b"template", b" a b\n{id}"), (b"rule", b"1")])

    def test_a_call_trims_to_the_cap(self):
        self.fcall(*self.call(1), "invalidate key 1 1 3000", V(300), *range(3000))
        self.assertIn(self.r.xlen(STREAM), range(1000, 1200))

    def test_namespaces_have_one_share_between_them(self):
        self.limit(20_000_000)
        for i in range(200):
            self.fill(1, 50_000, ("db", "other")[i % 2])
            # A lower cap trims nothing until its namespace appends.
            self.assertEqual(self.fit(20_000_000, "idle", cap=1), 0)
        self.assertIn(self.r.xlen(STREAM), (78, 79))
        self.assertEqual(self.fit(20_000_000), self.r.xlen(STREAM))

    def limit(self, maxmemory):
        self.addCleanup(self.r.config_set, "maxmemory", 0)
        self.r.config_set("maxmemory", maxmemory)

    def connect(self, **options):
        r = redis.Redis(unix_socket_path=self.server.socket, **options)
        self.addCleanup(r.close)
        return r

    def fill(self, count, width, ns="db", r=None):
        """Returns the last id.  Later events have a later time."""
        step = 500_000 // (width + 500)
        for done in range(0, count, step):
            now = min(step, count - done)
            self.fcall("mlc_stream_add", [STREAM], ns, "", 0, 100_000, V(100), "",
                       f"update key 1 2 {now}", V(200), *["k", "x" * width] * now, r=r)
        last_id = (r or self.r).xrevrange(STREAM, count=1)[0][0]
        until(lambda: self.now() > int(last_id.split(b"-")[0]))
        return last_id

    def fit(self, maxmemory, ns="db", r=None, cap=100_000):
        db = (r or self.r).get_connection_kwargs().get("db", 0)
        serial = self.fcall("mlc_claims", [], ns, db, r=r)[0]
        self.fcall("mlc_claim", [], ns, db, serial, ns + "-1", "label", 1, "v1", 0, "", r=r)
        return self.fcall("mlc_stream_fit", [], ns, cap, maxmemory, r=r)

    def test_a_new_library_cuts_only_what_the_share_asks(self):
        self.fill(20, 100_000)
        self.fill(1000, 1)
        self.fit(0)
        self.load(self.r)
        self.assertEqual((self.fit(11_000_000), self.r.xlen(STREAM)), (0, 1020))
        self.assertEqual((self.fit(7_000_000), self.r.xlen(STREAM)), (1012, 1012))
        self.load(self.r)
        self.assertEqual([self.fit(7_000_000), self.fit(8_000_000)], [1012, 0])

    def test_small_events_get_long_pages_although_wide_ones_follow(self):
        self.limit(500_000_000)
        self.fit(500_000_000)
        self.fill(100, 100_000)
        position = self.fill(900, 1)
        self.fill(2700, 1)
        self.fill(20, 100_000)
        self.assertGreater(self.fcall("mlc_state", [], "db", position)[5], 1500)

    def test_a_former_master_takes_the_later_ledger(self):
        self.fill(20, 100_000)
        self.fit(0)
        later = self.r.hget("mlc:state:db", "stream ledger")
        self.r.hdel("mlc:state:db", "stream ledger")
        self.load(self.r)
        self.fit(0)
        self.r.hset("mlc:state:db", "stream ledger", later)
        self.assertEqual((self.fit(7_000_000), self.r.xlen(STREAM)), (12, 12))

    def test_events_that_the_ledger_lacks_go_last(self):
        self.fill(20, 100_000)
        for _ in range(300):
            self.r.xadd(STREAM, {"op": "invalidate"})
        self.fill(4, 100_000)
        self.fit(5_000_000)
        self.assertEqual(self.r.xlen(STREAM), 308)

    def test_a_group_takes_nothing_of_the_share(self):
        self.fill(4000, 1)
        self.r.xgroup_create(STREAM, "search", "0")
        for worker in range(1000):
            self.r.xreadgroup("search", worker, {STREAM: ">"}, count=4)
        for _ in "without a copy of the ledger", "with one":
            self.load(self.r)
            self.assertEqual((self.fit(2_000_000), self.r.xlen(STREAM)), (0, 4000))

    def test_without_xtrim_a_lower_maxmemory_is_an_error(self):
        self.addCleanup(self.r.execute_command, "ACL", "DELUSER", "few")
        self.r.execute_command("ACL", "SETUSER", "few", "on", ">secret", "~*", "+@all", "-xtrim")
        few = self.connect(username="few", password="secret")
        self.fill(20, 100_000)
        for _ in "at first", "and again":
            with self.assertRaisesRegex(redis.ResponseError, "ACL|user executing"):
                self.fit(7_000_000, r=few)
        self.assertEqual((self.fit(7_000_000), self.r.xlen(STREAM)), (12, 12))

    def test_numbered_databases_have_one_share_between_them(self):
        self.limit(20_000_000)
        other = self.connect(db=1)
        self.fit(20_000_000, "other", other)
        self.fill(100, 50_000, "other", other)
        self.assertGreater(other.xlen(STREAM), 70)
        self.fill(100, 50_000)
        self.fit(20_000_000)        # The other's relay has stopped.
        lengths = self.r.xlen(STREAM), other.xlen(STREAM)
        self.assertTrue(min(lengths) >= 30 and sum(lengths) < 80, lengths)
        other.delete(STREAM)
        self.fit(20_000_000)
        self.fill(100, 50_000)
        self.assertGreater(self.r.xlen(STREAM), 70)

    def test_a_reader_learns_of_wide_events_ahead(self):
        self.limit(50_000_000)
        self.fit(50_000_000)
        before_wide = self.fill(300, 1)
        before_small = self.fill(20, 100_000)
        self.fill(3000, 1)
        end = self.fill(600, 1)  # one chunk, whose time no other has

        def length(after):
            return self.fcall("mlc_state", [], "db", after)[5]

        self.assertEqual((length(before_wide), length(end)), (10, 0))
        self.assertGreater(length(before_small), 3000)
        self.fit(0)
        self.assertEqual(length(before_wide), 0)

    def test_a_call_waits_for_its_turn(self):
        self.refuses("MLCCAS", *self.call(2))
        self.fcall(*self.call(1))
        self.refuses("MLCCAS", *self.call(1))
        self.fcall(*self.call(2))

    def test_a_dead_relay_appends_nothing(self):
        self.refuses("MLCNONCE", *self.call(1, nonce="n0"))

    def test_pages_last_until_the_mark_has_passed_them(self):
        self.fcall(*self.call(1, 150, V(200) + "aa"))
        self.fcall(*self.call(2, 200, V(300) + "bb"))
        self.assertEqual(self.record(), [V(200), V(300) + "bb"])
        self.fcall(*self.call(1, 300))
        self.assertEqual(self.record(), [V(300)])

    def test_a_call_behind_a_refusal_makes_a_gap(self):
        for last_turn, op in (1, b"invalidate"), (0, b"invalidate_pattern"):
            self.assertEqual(self.fcall(*self.call(1)), 1)
            self.record(last_turn)
            self.fcall("mlc_stream", [], "db", 1000, 1, V(100))
            self.assertEqual(self.r.xrevrange(STREAM, count=1)[0][1][b"op"], op)

    def test_a_new_history_has_no_record(self):
        self.fcall(*self.call(1, 150, V(200) + "aa"))
        self.fcall("mlc_disarm", [], "db", "n2", "1")
        self.fcall("mlc_begin", [], "db", "n2", "1", V(50))
        self.fcall("mlc_stream", [], "db", 1000, 1, V(50))
        self.assertEqual(self.record(), [V(50)])
