"""A master's listing of its indexes, and a state that moves before it is armed."""
import binascii

import redis
from harness import V
from mlctest import until
from test_server import OwnServer

NS = "db{tag}"
FILL = """
for first = 1, 250000, 1000 do
    local pairs = {}
    for i = first, first + 999 do
        pairs[#pairs + 1] = string.format('%d', 1e15 - i)
        pairs[#pairs + 1] = string.format('{1}%d', i)
    end
    redis.call('ZADD', KEYS[1], unpack(pairs))
end
"""


class Listing(OwnServer):
    tcp = True
    options = ("--cluster-enabled", "yes", "--cluster-require-full-coverage", "no")

    def setUp(self):
        self.r = self.start().r
        self.r.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: b"cluster_state:ok" in self.r.execute_command("CLUSTER", "INFO"))
        self.load(self.r)
        self.fcall("mlc_place", [], NS, "7")
        self.begin(ns=NS)

    def set(self, number, version=120, ttl=0, ns=NS):
        indexes = [f"mlc:state:{{{number}}}tag:{ns}:{what}" for what in ("f", "t:t")]
        return self.fcall("mlc_set", [f"{{{number}}}key", *indexes], ns, "n1", V(version), ttl, "x")

    def open(self, token, next_token="", ns=NS):
        return self.fcall("mlc_listing_open", [], ns, token, next_token)

    def untag(self, token="a", ns=NS):
        """How many members went, the slots that are not here, and how many slots were asked."""
        answer = self.fcall("mlc_untag_listed", [], ns, "t:t", V(200), 100, token)
        _, went, _, asked, missing, _ = answer
        return went, missing, asked

    def test_life_of_an_index(self):
        self.set(1)
        self.assertEqual(self.open("", "a"), 0)
        self.set(2)
        self.set(3, version=300)
        self.fcall("mlc_enter", [f"mlc:state:{{4}}tag:{NS}:t:t"], "{4}key", 0)
        self.assertEqual(self.untag(), (2, [], 3))
        self.assertEqual(self.untag(), (0, [], 1))

        # A scan finds the older one, and a new listing has only what is there.
        self.assertEqual(self.open("a", "b"), 1)
        self.fcall("mlc_listing_scan", [], NS, 0, 1000)
        self.assertEqual(self.open("b"), 1)
        self.refuses("MLCNONCE", "mlc_untag_listed", [], NS, "t:t", V(200), 100, "a")
        self.assertEqual(self.untag("b"), (1, [], 2))

        # One that has left stays listed.
        slot = binascii.crc_hqx(b"3", 0) % 16384
        self.r.execute_command("CLUSTER", "DELSLOTS", slot)
        self.assertEqual([self.untag("b") for _ in range(2)], [(0, ["3"], 1)] * 2)
        self.r.execute_command("CLUSTER", "ADDSLOTS", slot)
        self.r.delete(f"mlc:state:{{3}}tag:{NS}:t:t")
        self.assertEqual([self.untag("b") for _ in range(2)], [(0, [], 1), (0, [], 0)])

        # Tidying drops one whose entries have expired.
        self.set(5, ttl=1)
        until(lambda: self.fcall("mlc_tidy", [], NS, 0, 1000) and not self.r.keys("*{5}*"))
        self.assertEqual(self.untag("b"), (0, [], 0))

        # The name of another namespace begins with this one's.
        other = NS + ":t"
        self.begin(ns=other)
        self.open("", "c", ns=other)
        self.set(6, ns=other)
        self.assertEqual((self.untag("b"), self.untag("c", ns=other)), ((0, [], 0), (1, [], 1)))

    def test_a_lost_listing_stays_lost(self):
        self.set(1)
        self.assertEqual([self.open("a", "b"), self.open("a")], [0, 0])
        self.refuses("MLCNONCE", "mlc_untag_listed", [], NS, "t:t", V(200), 100, "a")

    def test_a_full_index(self):
        index = f"mlc:state:{{1}}tag:{NS}:t:t"

        def get(key):
            return self.fcall("mlc_get_tagged", [key, index], "token", 60000, NS, 0)[0]

        self.r.eval(FILL, 1, index)
        self.r.zrem(index, "{1}2")
        self.assertEqual(self.set(1), [1, 0, 0])
        self.assertEqual([get("{1}key"), get("{1}new")], ["hit", "quarantined"])

        # A member can be set again.  Another key only loses its old value.
        self.assertEqual(self.set(1, version=125), [1, 0, 0])
        self.r.zrem(index, "{1}key")
        self.r.zadd(index, {"{1}other": 9e12})
        self.assertEqual(self.set(1, version=130), [0, 0, 1])
        self.assertEqual((self.r.zcard(index), self.r.exists("{1}key")), (250000, 0))

        # A member whose entry has expired makes room.
        self.r.zadd(index, {"{1}1": 1})
        self.assertEqual([get("{1}new"), get("{1}newer")], ["lease", "quarantined"])

        # A user who may not count the members does not get past the limit.
        self.r.execute_command("ACL", "SETUSER", "default", "-zcard")
        self.addCleanup(self.r.execute_command, "ACL", "SETUSER", "default", "+zcard")
        for call in (lambda: get("{1}newer"), lambda: self.set(1, version=135)):
            self.assertRaisesRegex(redis.ResponseError, "ACL|user executing", call)

    def test_a_state_moves_unarmed(self):
        def claim(holder, forget=0):
            serial = self.fcall("mlc_claims", [], "db", 0)[0]
            self.fcall("mlc_claim", [], "db", 0, serial, holder, "label", 1, "v1", forget, "")

        def replace(nonce):
            return self.fcall("mlc_replace", [], "db", nonce, "new", "7", "sys", V(100))

        for event, expected in ((lambda: claim("a"), 1),
                                (lambda: claim("a", forget=1), 0),
                                (lambda: claim("b"), 0),
                                (lambda: self.fcall("mlc_disarm", [], "db", "n1", "sys"), 0),
                                (lambda: self.fcall("mlc_evict", [], "db", 0, "heir"), 0)):
            claim("a")
            self.fcall("mlc_begin", [], "db", "n1", "sys", V(100))
            self.assertEqual(replace("other"), 0)
            event()
            self.assertEqual(replace("n1"), expected)
