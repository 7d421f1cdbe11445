"""Round times in each function that hands a time to a command.

Redis 7.2.0 to 7.2.4 spell a Lua number that is a multiple of 10^8 with an exponent, and then
refuse it as an integer.  Other releases pass these tests either way.
"""
from harness import LibraryTest, V

ROUND = 1000 * 24 * 3600 * 1000     # 1000 days in ms


class RoundTimes(LibraryTest):
    def both_expire(self):
        self.expires("k", ROUND)
        self.expires("mlc:{k}", ROUND)

    def test_lease_and_fill(self):
        self.assertEqual(self.get(lease=ROUND)[0], "lease")
        self.assertEqual(self.fill(ttl=ROUND), "ok")
        self.both_expire()

    def test_apply(self):
        self.apply(("r", "k", 120, "new", ROUND))
        self.both_expire()

    def test_deliver(self):
        self.fcall("mlc_deliver", [], "db", "n1", "r", ROUND, V(120), "k", "new")
        self.both_expire()

    def test_release(self):
        self.cache()
        self.quarantine("o1", timeout=ROUND)
        self.release("o1", 120, "new", ttl=ROUND)
        self.both_expire()

    def test_set(self):
        self.fcall("mlc_set", ["k", "mlc:tag:db:f"], "db", "n1", V(120), ROUND, "new")
        self.both_expire()

    def test_touch(self):
        self.cache()
        self.fcall("mlc_touch", ["k"], "db", "n1", V(120), ROUND)
        self.both_expire()

    def test_stale_copy(self):
        self.cache()
        before = set(self.r.keys())
        self.fcall("mlc_keep", ["k"], "db", ROUND)
        copy, = set(self.r.keys()) - before
        self.expires(copy, ROUND)

    def test_wait_for_a_lock(self):
        self.assertEqual(self.fcall("mlc_lock", [], "db", "a", "o1", "X", ROUND, 0)[0], "ok")
        self.assertEqual(self.fcall("mlc_lock", [], "db", "a", "o2", "X", ROUND, ROUND)[0], "busy")
        self.expires("mlc:waits:db", ROUND)
