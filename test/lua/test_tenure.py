"""Armings that run out, claims to keys, and a Redis that refuses INFO."""
import time

from redis import ResponseError

from harness import LibraryTest, V


class Terms(LibraryTest):
    def prolong(self, deadline, nonce="n1"):
        return self.fcall("mlc_prolong", [], "db", nonce, deadline)

    def test_runs_out(self):
        self.cache()
        self.assertEqual(self.get("leased")[0], "lease")
        self.prolong(self.now())
        self.assertEqual(self.get(), ["unarmed"])
        self.assertEqual(self.fill("leased"), "refused")
        self.assertEqual(self.fcall("mlc_armed", [], "db"), "")
        self.assertEqual(self.fcall("mlc_state", [], "db")[4], 0)
        self.assertEqual(self.quarantine("o1", "other"), 0)
        self.assertEqual(self.fcall("mlc_adopt", [], "db", "n1", "n2"), 0)

    def test_is_taken_up_again(self):
        self.cache()
        for deadline in (self.now() + 3600000, 0):
            self.prolong(1)
            self.assertEqual(self.fcall("mlc_publish", [], "db", "n1", *[V(100)] * 3), 1)
            self.prolong(deadline)
            self.assertEqual(self.get()[0], "hit")

    def test_wants_the_nonce(self):
        self.prolong(1)
        self.prolong(0, nonce="n0")
        self.assertEqual(self.get(), ["unarmed"])

    def test_a_relay_that_knows_no_terms(self):
        self.prolong(1)
        self.begin()
        self.assertEqual(self.get()[0], "lease")


class Promotions(LibraryTest):
    """These take as long as Redis waits for a promoted standby that has fallen silent."""

    def claim(self, timeline: int = 1) -> None:
        serial = self.fcall("mlc_claims", [], "db", 0)[0]
        self.fcall("mlc_claim", [], "db", 0, serial, "a-1", "label", timeline, "v1", 0, "")

    def purges(self) -> bool:
        """Gives the holder's heartbeat."""
        try:
            self.fcall("mlc_publish", [], "db", "n1", *[V(100)] * 3)
        except ResponseError:
            return self.fcall("mlc_state", [], "db")[1] == ""
        return False

    def await_purge(self) -> None:
        deadline = self.now() + 60000
        while not self.purges():
            self.assertLess(self.now(), deadline)
            time.sleep(0.1)

    def owed(self) -> str:
        return bytes(self.r.hget("mlc:state:db", "promoted")).decode()

    def test_one_that_returns_must_be_silent_for_longer(self) -> None:
        self.claim()
        self.fcall("mlc_promoted", [], "db", "2-a")
        self.assertFalse(self.purges())
        self.await_purge()
        self.assertEqual((self.get(), self.owed()), (["unarmed"], ""))
        self.claim()
        self.begin()
        for name in "2-a", "2-b":
            self.fcall("mlc_promoted", [], "db", name)
        self.await_purge()
        self.assertEqual(self.owed(), "2-a")

    def test_a_successor_owes_no_purge_for_itself(self) -> None:
        self.claim()
        for name in "2-a", "3-b":
            self.fcall("mlc_promoted", [], "db", name)
        self.load(self.r)
        self.claim(timeline=2)
        self.assertEqual(self.owed(), "3-b")


class Claims(LibraryTest):
    def claims(self, ns="db", db=0):
        return self.fcall("mlc_claims", [], ns, db)

    def claim(self, holder="a-1", ns="db", visit="v1", losers="", serial=None):
        serial = self.claims()[0] if serial is None else serial
        return self.fcall("mlc_claim", [], ns, 0, serial, holder, "label", 1, visit, 0, losers,
                          "k:{id}")

    def holds(self, holder):
        return self.fcall("mlc_holds", [], "db", holder)

    def test_a_barrier(self):
        self.claim()
        self.cache()
        self.fcall("mlc_barrier", [], "db", "stranger", V(900))
        self.assertEqual(self.get()[0], "hit")
        for lsn in 300, 200:
            self.fcall("mlc_barrier", [], "db", "a-1", V(lsn))
        for lsn, armed, answer in (200, "in part n1", "unarmed"), (300, "n1", "hit"):
            self.fcall("mlc_publish", [], "db", "n1", V(lsn - 100), V(lsn), V(lsn))
            self.assertEqual([self.fcall("mlc_armed", [], "db"), self.get()[0]], [armed, answer])

    def lagging(self, last_id, time=0):
        """In one transaction with the report, so that its lease has no time to run out."""
        both = self.r.pipeline().fcall("mlc_state", 0, "db", "near", last_id)
        return both.fcall("mlc_lagging", 0, "db", time).execute()[1]

    def test_a_near_cache_lags_until_it_has_the_earlier_events(self):
        for event in "5-0", "5-1", "6-0", "7-0":
            self.r.xadd("mlc:events", {"key": "k"}, event)
        self.assertGreater(self.lagging("6-0"), 7)
        self.assertEqual([self.lagging(""), self.lagging("7-0")], [0, 0])
        self.assertEqual([self.lagging("5-0", 5), self.lagging("6-0", 5)], [5, 0])

    def test_a_near_cache_lags_behind_a_barrier_until_it_stops(self):
        self.claim()
        steps = self.r.pipeline().fcall("mlc_state", 0, "db", "near", "0-0")
        steps.fcall("mlc_barrier", 0, "db", "a-1", V(900))
        for last_id in "0-0", "":
            steps.fcall("mlc_state", 0, "db", "near", last_id).fcall("mlc_lagging", 0, "db", 0)
        before, _, behind, told, _, stopped = steps.execute()
        self.assertEqual([before[4], behind[4], told, stopped], [1, 0, -1, 0])

    def test_suspend_wants_the_nonce(self):
        self.claim()
        for nonce, ended in ("n0", 0), ("n1", 1):
            self.assertEqual(self.fcall("mlc_suspend", [], "db", "a-1", nonce), ended)

    def leave(self, step, visit="v1"):
        return self.fcall("mlc_leave", [], "db", visit, step)

    def applied(self):
        return self.fcall("mlc_state", [], "db")[1]

    def test_a_visit_is_remembered_for_its_namespace_and_database(self):
        self.claim(visit="here")
        self.leave("close", "here")
        asked = (("db", 0, "here"), ("db", 1, "here"), ("other", 0, "here"), ("db", 0, "there"))
        self.assertEqual([self.fcall("mlc_visited", [], *what) for what in asked], [1, 0, 0, 0])

    def test_a_state_without_a_holder_goes_on(self):
        self.cache()
        self.assertEqual(self.holds("a-1"), 0)
        self.claim()
        self.assertEqual(self.get()[0], "hit")
        self.assertEqual([self.holds(name) for name in ("a-1", "a-", "a-2")], [1, 1, -1])

    def test_who_is_listed(self):
        self.claim()
        self.assertEqual(self.claims("other")[3][7], ["k:{id}"])
        self.assertEqual(self.claims("other", db=1)[3:], [])
        self.assertEqual(self.claims("db", db=1)[3][1], "a-1")

    def test_the_holder_outlives_keys_or_memory(self):
        for lose in (self.r.flushall, lambda: self.load(self.r)):
            self.claim()
            lose()
            self.assertEqual(self.claims()[3][1], "a-1")

    def test_of_two_at_once_one_wins(self):
        serial = self.claims()[0]
        self.assertEqual([self.claim(ns, ns, serial=serial) for ns in "ab"], [1, 0])

    def test_a_new_holder_is_not_armed(self):
        self.claim()
        self.claim("b")
        self.assertEqual(self.get(), ["unarmed"])
        self.refuses("MLCNONCE", "mlc_arm", [], "db", "n1")

    def test_losers(self):
        self.claim()
        self.claim("b", "other", losers="db")
        self.assertEqual((self.get(), self.applied()), (["unarmed"], ""))

    def test_evict(self):
        self.claim()
        self.fcall("mlc_evict", [], "db", 0, "b")
        self.assertEqual((self.get(), self.holds("a-1")), (["unarmed"], -1))

    def test_leave(self):
        self.claim()
        self.refuses("MLCARG", "mlc_leave", [], "db", "v1", "other")
        self.leave("close")
        self.assertEqual((self.get(), self.applied()), (["unarmed"], V(100)))
        self.leave("purge")
        self.assertEqual((self.claim(visit="v2"), self.applied()), (0, ""))
        self.leave("finish")
        self.assertEqual(self.dump(), {})
        self.assertEqual(self.claim(visit="v2"), 1)

    def test_the_rules_of_a_namespace_go_with_it(self):
        for ns in "left", "lost", "moved":
            self.claim(ns=ns, visit=ns)
            self.fcall("mlc_shape", [], ns, 1, ns + ":", "id", "integer", 0, "")
        self.fcall("mlc_leave", [], "left", "left", "finish")
        self.claim(losers="lost")
        # As after a move to another numbered database: the old state, and a new claim.
        self.r.hset("mlc:state:moved", "visit", "former")
        self.assertEqual(self.fcall("mlc_leave", [], "moved", "former", "finish"), 1)
        self.assertEqual(self.fcall("mlc_look", [], "db")[2:], ["moved:"])

    def test_a_sidecar_removes_a_silent_one(self):
        impatient = self.text.replace("SILENCE_MS = 5000", "SILENCE_MS = 0")
        self.r.execute_command("FUNCTION", "LOAD", "REPLACE", impatient)
        self.begin()
        # The least rights of the manual do not include this command.
        self.r.execute_command("ACL", "SETUSER", "default", "-hkeys")
        self.addCleanup(self.r.execute_command, "ACL", "SETUSER", "default", "+@all")
        old, new = "sidecar." + "a" * 32, "sidecar." + "b" * 32
        for ns in old, new:
            self.claim(ns=ns, visit=ns)
            self.fcall("mlc_shape", [], ns, 1, ns + ":", "id", "integer", 0, "")
        self.assertFalse(self.r.exists("mlc:state:" + old))
        self.assertEqual(self.fcall("mlc_look", [], "db")[2:], [new + ":"])

    def test_leave_spares_a_later_visit(self):
        self.claim(visit="v2")
        self.assertEqual(self.leave("finish"), 0)
        self.assertEqual(self.get()[0], "lease")

    def test_leave_from_another_host(self):
        disk = "0123456789abcdef-01234567-"
        self.claim(visit=disk + "here")
        with self.r.pipeline() as both:
            both.execute_command("FCALL", "mlc_holds", 0, "db", "a-1")
            both.execute_command("FCALL", "mlc_leave", 0, "db", disk + "there", "close")
            self.assertEqual(both.execute(), [1, 0])
        self.load(self.r)
        self.assertEqual(self.leave("close", disk + "there"), 1)


class WithoutInfo(LibraryTest):
    def setUp(self):
        super().setUp()
        self.r.execute_command("ACL", "SETUSER", "default", "-info")
        self.addCleanup(self.r.execute_command, "ACL", "SETUSER", "default", "+info")

    def test_strong_commits(self):
        self.assertEqual(self.quarantine("o1"), 1)

    def test_the_policy_is_told(self):
        self.fcall("mlc_policy", [], "allkeys-lru", 3600000)
        self.refuses("MLCEVICT", "mlc_quarantine", ["k"], "db", "", "o1", 0)
        self.fcall("mlc_policy", [], "allkeys-lru", 0)
        self.assertEqual(self.quarantine("o1"), 1)
