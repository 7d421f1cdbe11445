"""Appending to the stream, and the record of what it has."""
import redis
from harness import LibraryTest, V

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
        self.addCleanup(self.r.config_set, "maxmemory", 0)
        self.r.config_set("maxmemory", 20_000_000)
        for i in range(200):
            self.fcall("mlc_stream_add", [STREAM], ("db", "other")[i % 2], "", 0, 1000, V(100), "",
                       "update key 1 2 1", V(200), "k", "x" * 50_000)
            # A lower cap trims nothing until its namespace appends.
            self.assertEqual(self.fcall("mlc_stream_fit", [], "idle", 1, 20_000_000), 0)
        self.assertEqual(self.r.xlen(STREAM), 79)
        self.assertEqual(self.fcall("mlc_stream_fit", [], "db", 1000, 20_000_000), 79)

    def fill(self, count, width, ns="db", r=None):
        step = 500_000 // (width + 500)
        for done in range(0, count, step):
            now = min(step, count - done)
            self.fcall("mlc_stream_add", [STREAM], ns, "", 0, 100_000, V(100), "",
                       f"update key 1 2 {now}", V(200), *["k", "x" * width] * now, r=r)

    def fit(self, maxmemory, ns="db", r=None):
        return self.fcall("mlc_stream_fit", [], ns, 100_000, maxmemory, r=r)

    def test_a_new_library_cuts_no_stream_that_fits(self):
        self.fill(1000, 1)
        self.fill(20, 100_000)
        self.load(self.r)
        maxmemory = 4 * self.r.memory_usage(STREAM, samples=0) + 1000
        self.assertEqual((self.fit(maxmemory), self.r.xlen(STREAM)), (0, 1020))

    def test_pending_entries_of_a_group_cut_nothing(self):
        self.fill(4000, 1)
        self.r.xgroup_create(STREAM, "search", "0")
        self.r.xreadgroup("search", "worker", {STREAM: ">"})
        for _ in "without totals", "with them":
            self.load(self.r)
            self.assertEqual((self.fit(2_000_000), self.r.xlen(STREAM)), (0, 4000))

    def test_a_stream_that_has_room_again_is_not_short(self):
        self.fill(20, 100_000)
        self.fill(1000, 1)
        self.load(self.r)
        self.assertEqual([self.fit(7_000_000) > 0 for _ in range(2)], [True, False])

    def test_numbered_databases_have_one_share_between_them(self):
        self.addCleanup(self.r.config_set, "maxmemory", 0)
        self.r.config_set("maxmemory", 20_000_000)
        other = redis.Redis(unix_socket_path=self.server.socket, db=1)
        self.addCleanup(other.close)
        serial = self.fcall("mlc_claims", [], "other", 1, r=other)[0]
        self.fcall("mlc_claim", [], "other", 1, serial, "b-1", "label", 1, "v1", 0, "", r=other)
        self.fit(20_000_000, "other", other)
        self.fill(100, 50_000)
        self.assertGreater(self.r.xlen(STREAM), 70)
        self.fill(100, 50_000, "other", other)
        self.fit(20_000_000)
        lengths = self.r.xlen(STREAM), other.xlen(STREAM)
        self.assertTrue(min(lengths) >= 30 and sum(lengths) < 80, lengths)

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
