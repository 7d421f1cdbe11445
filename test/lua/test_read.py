"""mlc_get and mlc_fill: leases and what they may do."""
import redis
from harness import LibraryTest, V
from mlctest import until


class Lease(LibraryTest):
    def test_miss_gives_a_lease(self):
        self.fcall("mlc_publish", [], "db", "n1", V(100), V(100), V(120))
        before = self.now()
        self.assertEqual(self.get(lease=5000), ["lease", V(100), V(120)])
        guard = self.guard()
        deadline = int(guard.pop("deadline"))
        self.assertEqual(guard, {"lo": "", "hi": "", "floor": "", "flags": "", "token": "t1",
                                 "nonce": "n1", "marks": ""})
        self.assertTrue(before + 5000 <= deadline <= self.now() + 5000)

    def test_a_lease_expires(self):
        self.get(lease=5000)
        self.expires("mlc:{k}", 5000)

    def test_unarmed(self):
        self.cache()
        self.begin(arm=False)
        self.assertEqual(self.get(), ["unarmed"])
        self.assertEqual(self.get("miss"), ["unarmed"])
        self.assertIsNone(self.guard("miss"))

    def test_one_loader_a_key(self):
        self.get(lease=5000)
        answer, ms = self.get(token="t2")
        self.assertEqual(answer, "busy")
        self.assertTrue(0 < ms <= 5000)
        self.assertEqual(self.guard()["token"], "t1")

    def test_the_holder_may_ask_again(self):
        self.get()
        self.assertEqual(self.get()[0], "lease")
        self.assertEqual(self.fill(), "ok")

    def test_a_lease_past_its_deadline_goes_to_the_next(self):
        self.get()
        self.lease_over()
        self.assertEqual(self.get(token="t2")[0], "lease")
        self.assertEqual(self.fill(token="t1"), "refused")
        self.assertEqual(self.fill(token="t2"), "ok")

    def test_leases_end_by_themselves(self):
        self.get(lease=1)
        self.wait_past(self.now() + 1)
        self.assertEqual(self.get(token="t2")[0], "lease")
        self.assertEqual(self.fill(token="t1"), "refused")

    def test_a_lease_of_another_arming_goes_to_the_next(self):
        self.get()
        self.begin(nonce="n2")
        self.assertEqual(self.get(token="t2")[0], "lease")


class Lasting(LibraryTest):
    A, B, C = "a-lasting", "b-lasting", "c-lasting"

    def overtaken(self):
        """A is overdue, and B has the lease too."""
        self.get(token=self.A)
        self.lease_over()
        self.assertEqual(self.get(token=self.B, lease=20000)[0], "lease")

    def test_it_fills_after_its_deadline(self):
        self.get(token=self.A, lease=2)
        self.wait_past(self.now() + 2)
        self.expires("mlc:{k}", 600000)
        self.assertEqual(self.fill(token=self.A), "ok")

    def test_the_first_fill_wins(self):
        for first, second in ((self.A, self.B), (self.B, self.A)):
            self.overtaken()
            self.assertEqual([self.fill(token=token) for token in (self.C, first, second)],
                             ["refused", "ok", "refused"])
            self.r.unlink("k", "mlc:{k}")

    def renew(self, token, lease=30000, word="renew"):
        return self.fcall("mlc_get", ["k"], token, lease, "db", word)[0]

    def test_the_first_holder_extends_without_a_rise_of_busy(self):
        before = self.now()
        self.get(token=self.A)
        self.assertEqual([self.renew(self.A), self.renew(self.B, word="extend")], ["refused"] * 2)
        for lease in 100000, 200000:
            self.assertEqual(self.renew(self.A, lease, "extend"), "renewed")
            self.assertGreaterEqual(int(self.guard()["deadline"]), before + lease)
            self.assertEqual(self.get(token=self.B), ["busy", 50])
        self.assertEqual([self.fill(token=self.A), self.renew(self.A, word="extend")],
                         ["ok", "refused"])

    def test_the_successor_renews_up_to_a_limit(self):
        before = self.now()
        self.overtaken()
        for asked, given in (30000, 30000), (200000, 40000):
            self.assertEqual(self.renew(self.B, asked), "renewed")
            self.assertTrue(before + given <= int(self.guard()["deadline"]) <= self.now() + given)
        self.assertEqual([self.renew(self.A), self.fill(token=self.A)], ["refused", "ok"])

    def test_a_renewal_revives_nothing(self):
        self.overtaken()
        self.fcall("mlc_invalidate", ["k"], "db", "", V(200))
        self.assertEqual([self.renew(self.B), self.fill(token=self.B)], ["refused"] * 2)

    def test_only_who_asks_is_told_that_it_has_joined(self):
        for token, more in ("a-live-lasting", []), (self.B, []), ("c-live-lasting", ["joined"]):
            self.assertEqual(self.get(token=token)[3:], more)
            self.lease_over()

    def test_busy_rises_only_after_a_load_in_vain(self):
        self.overtaken()
        self.renew(self.B)
        self.assertEqual(self.get(token=self.C), ["busy", 50])
        self.get(token=self.B, lease=1)
        self.get(token=self.C, lease=200000)
        self.assertGreater(self.get(token="t1")[1], 50)

    def test_the_successor_has_the_time_that_it_asks_for(self):
        before = self.now()
        self.overtaken()
        self.assertTrue(before + 20000 <= int(self.guard()["deadline"]) <= self.now() + 20000)
        self.assertEqual([self.get(token=token)[0] for token in (self.C, "t1")], ["busy"] * 2)

    def test_a_change_ends_all(self):
        self.overtaken()
        self.fcall("mlc_invalidate", ["k"], "db", "", V(200))
        self.assertEqual(self.get(token=self.C)[0], "lease")
        self.assertEqual([self.fill(token=self.A), self.fill(token=self.B)], ["refused"] * 2)

    def test_a_quarantine_ends_all(self):
        self.overtaken()
        self.quarantine("o1")
        self.assertEqual([self.fill(token=self.A), self.fill(token=self.B)], ["refused"] * 2)

    def test_not_into_another_arming(self):
        self.get(token=self.A)
        self.begin(nonce="n2")
        self.assertEqual(self.get(token=self.B)[0], "lease")
        self.assertEqual(self.fill(token=self.A), "refused")

    def test_not_under_other_tags(self):
        self.fcall("mlc_get_tagged", ["k", "mlc:tag:db:t:one"], self.A, 60000, "db", 0)
        self.lease_over()
        self.fcall("mlc_get_tagged", ["k", "mlc:tag:db:t:two"], self.B, 60000, "db", 0)
        self.assertEqual(self.fill(token=self.A), "refused")

    def test_an_ordinary_lease_replaces_it(self):
        self.get(token=self.A)
        self.lease_over()
        self.get(token="t1")
        self.assertEqual([self.fill(token=self.A), self.fill(token="t1")], ["refused", "ok"])

    def test_the_latest_gives_it_back(self):
        self.overtaken()
        self.get(token=self.B, lease=1)
        self.assertEqual(self.get(token=self.C)[0], "lease")
        self.assertEqual([self.fill(token=self.B), self.fill(token=self.A)], ["refused", "ok"])

    def test_all_give_it_back(self):
        self.overtaken()
        self.assertEqual(self.fcall("mlc_give_back", ["k"], self.A), 1)
        self.assertEqual(self.get(token=self.C)[0], "busy")
        self.get(token=self.B, lease=1)
        self.assertIsNone(self.guard())

    def test_dead_holders_do_not_pile_up(self):
        for number in range(130):
            self.get(token="t%d-lasting" % number)
            self.assertLessEqual(int(self.guard()["deadline"]), self.now() + 300000)
            self.lease_over()
        self.assertEqual(self.guard()["token"].count("-lasting"), 120)


class Stale(LibraryTest):
    def keep(self, key="k", ms=60000):
        return self.fcall("mlc_keep", [key], "db", ms)

    def ask(self, key="k", token="t2", *flag):
        answer = self.get(key, token, 60000, "db", *flag)
        return answer[:1] + answer[2:] if answer[0] == "busy" else answer

    def removed(self, key="k", **kw):
        self.cache(key, **kw)
        self.assertEqual(self.keep(key), 1)
        self.r.unlink(key, "mlc:{%s}" % key)
        self.assertEqual(self.get(key, "t1")[0], "lease")

    def test_while_somebody_loads(self):
        self.removed()
        self.assertEqual(self.ask("k", "t2", 1), ["busy", "old"])
        self.assertEqual(self.ask("k", "t2", 0), ["busy"])
        self.assertEqual(self.ask("k", "t2"), ["busy"])
        self.assertEqual(self.ask("k", "t1", 1)[0], "lease")
        self.fill(payload="new")
        self.assertEqual(self.ask("k", "t2", 1)[:2], ["hit", "new"])

    def test_it_is_served_for_one_more_lease_behind_a_session(self):
        for key, holder, lease, flag, word in (("a", "mlcache-1-lasting", 600000, 1, "busy"),
                                               ("b", "mlcache-2-lasting", 2, 1, "lease"),
                                               ("c", "mlcache-3-lasting", 600000, 0, "lease"),
                                               ("d", "program-lasting", 600000, 1, "lease")):
            self.removed(key)
            self.fcall("mlc_give_back", [key], "t1")
            self.get(key, holder, 2)
            self.wait_past(self.now() + 4)
            self.assertEqual(self.get(key, "t2", lease, "db", flag)[0], word, key)

    def test_a_newer_answer_ends_it(self):
        for key, end in (("a", lambda: self.fill("a")), ("b", lambda: self.keep("b", 0)),
                         ("c", lambda: self.fcall("mlc_purge", [], "db", 0, 1000, "mlc:mlc:{c*}"))):
            self.removed(key)
            end()
            self.assertEqual(self.r.exists("mlc:mlc:{%s}" % key), 0, key)

    def test_no_fill_without_the_right_to_end_it(self):
        self.removed()
        self.addCleanup(self.r.execute_command, "ACL", "SETUSER", "default", "allkeys")
        self.r.execute_command("ACL", "SETUSER", "default", "resetkeys", "%R~*", "~k", "~mlc:{k}")
        self.assertRaisesRegex(redis.ResponseError, "ACL|user executing", self.fill)
        self.assertEqual(self.r.exists("k"), 0)

    def test_nothing_was_kept(self):
        self.get()
        self.assertEqual(self.ask("k", "t2", 1), ["busy"])

    def test_for_a_while(self):
        self.cache()
        self.keep(ms=5000)
        self.expires("mlc:mlc:{k}", 5000)

    def test_the_youngest_copy_is_kept(self):
        self.removed()
        self.fill(payload="new")
        self.keep()
        self.r.unlink("k", "mlc:{k}")
        self.get("k", "t1")
        self.assertEqual(self.ask("k", "t2", 1), ["busy", "new"])

    def test_only_what_is_vouched_for(self):
        self.r.set("k", "forged")
        self.assertEqual(self.keep(), 0)
        self.get("lease")
        self.r.set("lease", "forged")
        self.assertEqual(self.keep("lease"), 0)
        self.cache("absent", "", absent=1)
        self.assertEqual(self.keep("absent"), 0)
        self.assertEqual(self.keep("nothing"), 0)
        self.assertEqual(self.r.keys("mlc:mlc:*"), [])

    def test_not_under_quarantine(self):
        self.cache()
        self.keep()
        self.quarantine("o1")
        self.assertEqual(self.ask("k", "t2", 1), ["quarantined"])

    def test_a_copy_is_no_guard(self):
        self.cache(payload="|||||||o1=0")
        self.keep()
        self.assertEqual(self.fcall("mlc_sweep", [], "db", 0, 1000)[2], [])

    def test_purged(self):
        self.cache()
        self.keep()
        self.fcall("mlc_purge", [], "db", 0, 1000, "k")
        self.assertEqual(self.r.keys("*mlc:{k}"), [])

    def test_many(self):
        self.removed("a", payload="A")
        self.get("b")
        self.cache("c", "C")
        found = self.fcall("mlc_mget", ["a", "b", "c"], "t2", 60000, "db", 1)
        self.assertEqual([found[0][0], found[0][2], len(found[1]), found[2][:2]],
                         ["busy", "A", 2, ["hit", "C"]])


class ManyKeys(LibraryTest):
    KEYS = ["hit", "{tag}:hit", "absent", "busy", "marked", "forged", "free"]

    def scene(self):
        self.cache("hit")
        self.cache("{tag}:hit", "tagged")
        self.cache("absent", "", absent=1)
        self.get("busy", token="other")
        self.quarantine("o1", "marked")
        self.r.set("forged", "x")

    def mget(self, keys, *args):
        return self.fcall("mlc_mget", keys, *(args or ("t1", 60000, "db")))

    def without_time(self, answers):
        return [answer[:1] if answer[0] == "busy" else answer for answer in answers]

    def test_each_is_told_what_mlc_get_tells(self):
        self.scene()
        one = self.without_time([self.get(key) for key in self.KEYS])
        self.setUp()
        self.scene()
        self.assertEqual(self.without_time(self.mget(self.KEYS)), one)
        self.assertEqual(one[0][:2], ["hit", "old"])
        self.assertIsNone(self.entry("forged"))
        self.assertEqual(self.fill("free"), "ok")

    def test_a_key_twice(self):
        self.assertEqual([a[0] for a in self.mget(["k", "k"])], ["lease", "lease"])
        self.assertEqual(self.fill(), "ok")

    def test_unarmed(self):
        self.cache("hit")
        self.begin(arm=False)
        self.assertEqual(self.mget(["hit", "miss"]), [["unarmed"], ["unarmed"]])
        self.assertIsNone(self.guard("miss"))

    def test_arguments(self):
        self.refuses("MLCARG", "mlc_mget", [], "t1", 1000, "db")
        self.refuses("MLCARG", "mlc_mget", ["k"], "t1", 1000)
        self.refuses("MLCARG", "mlc_mget", ["k", "mlc:x"], "t1", 1000, "db")
        self.refuses("MLCARG", "mlc_mget", ["k"], "t 1", 1000, "db")
        self.refuses("MLCARG", "mlc_mget", ["k"], "t1", 0, "db")


class Fill(LibraryTest):
    def test_fill(self):
        self.cache(payload="a|b\0c\n\xff", lo=100, hi=110)
        self.assertEqual(self.entry(), "a|b\0c\n\xff")
        self.assertEqual(self.guard(), {"lo": V(100), "hi": V(110), "floor": "", "flags": "",
                                        "token": "", "deadline": "", "nonce": "", "marks": ""})
        self.fcall("mlc_publish", [], "db", "n1", V(100), V(105), V(120))
        self.assertEqual(self.get(token="t2"), ["hit", "a|b\0c\n\xff", V(100), V(110), V(105)])

    def test_without_a_ttl(self):
        self.fcall("mlc_shape", [], "db", 1, "day:", "id", "integer", 0, "", "strong")
        self.fcall("mlc_shape", [], "db", 2, "ever:", "id", "integer", 0, "", "strong", "permanent")
        for key, token, hours in (("k", "t1", 24), ("day:1", "t1", 24), ("ever:1", "t1", 0),
                                  ("day:2", "mlcache-1", 0), ("#r:db:1", "t1", 1), ("#1", "t1", 0)):
            self.assertEqual(self.get(key, token)[0], "lease", key)
            self.assertEqual(self.fill(key, token=token), "ok", key)
            for name in key, "mlc:{%s}" % key:
                self.assertEqual(round(self.r.ttl(name) / 3600), hours, name)

    def test_time_to_live(self):
        def expire_together():
            self.r.unlink("k", "mlc:{k}")
            self.cache(ttl=5000)
            for key in ("k", "mlc:{k}"):
                self.expires(key, 5000)
            entry, guard = (self.r.execute_command("PEXPIRETIME", key) for key in ("k", "mlc:{k}"))
            self.assertLessEqual(entry, guard)
            return entry == guard

        # Redis 7.0 reads the clock for each SET, so a millisecond may end between the two.
        until(expire_together)

    def test_absent(self):
        self.cache(absent=1, ttl=5000)
        self.assertIsNone(self.entry())
        self.assertEqual(self.guard()["flags"], "A")
        self.expires("mlc:{k}", 5000)
        self.assertEqual(self.get(token="t2"), ["absent", V(100), V(110), V(100)])

    def test_empty_payload(self):
        self.cache(payload="")
        self.assertEqual(self.get(token="t2")[:2], ["hit", ""])

    def refused(self, **kw):
        before = self.dump()
        self.assertEqual(self.fill(**kw), "refused")
        self.assertEqual(self.dump(), before)

    def test_without_a_lease(self):
        self.refused()

    def test_with_another_token(self):
        self.get()
        self.refused(token="t2")

    def test_twice(self):
        self.cache()
        self.refused(payload="again")

    def test_past_the_deadline(self):
        self.get()
        self.lease_over()
        self.refused()

    def test_after_an_invalidation(self):
        self.get()
        self.fcall("mlc_invalidate", ["k"], "db", "")
        self.refused()

    def test_after_a_late_invalidation(self):
        """A lease that came after the invalidation is another one."""
        self.get()
        self.fcall("mlc_invalidate", ["k"], "db", "")
        self.get(token="t2")
        self.refused(token="t1")
        self.assertEqual(self.fill(token="t2"), "ok")

    def test_after_each_op(self):
        for op in "uri":
            for version in (50, 120):
                with self.subTest(op=op, version=version):
                    self.r.delete("k", "mlc:{k}")
                    self.get()
                    self.apply((op, "k", version))
                    self.refused()

    def test_while_quarantined(self):
        self.get()
        self.quarantine("o1")
        self.refused()

    def test_after_a_quarantine(self):
        self.get()
        self.quarantine("o1")
        self.release("o1")
        self.refused()

    def test_while_quarantined_with_a_lease_in_the_guard(self):
        """No function writes such a guard; the check must hold all the same."""
        self.get()
        text = self.r.get("mlc:{k}").decode()
        self.r.set("mlc:{k}", text + "o1=0")
        self.refused()

    def test_unarmed(self):
        self.get()
        self.begin(arm=False)
        self.refused()
        self.refused(ns="db")

    def test_armed_anew(self):
        self.get()
        self.begin(nonce="n2")
        self.refused()

    def test_applied_lost(self):
        self.get()
        self.r.hdel("mlc:state:db", "applied")
        self.refused()

    def test_another_timeline(self):
        self.get()
        self.assertEqual(self.fcall("mlc_fill", ["k"], "t1", "x", 0, V(100), V(1, 2), 0), "refused")
        self.assertEqual(self.fcall("mlc_fill", ["k"], "t1", "x", 0, V(1, 0), V(2, 0), 0), "refused")
        self.assertIsNone(self.entry())

    def test_a_server_behind(self):
        """A deposed primary's insert position may lie before applied."""
        self.get()
        self.refused(lo=100, hi=99)

    def test_lo_beyond_applied(self):
        self.get()
        self.refuses("MLCARG", "mlc_fill", ["k"], "t1", "x", 0, V(101), V(110), 0)

    def test_lo_may_lie_behind_applied(self):
        self.get()
        self.fcall("mlc_publish", [], "db", "n1", V(100), V(120), V(120))
        self.assertEqual(self.fill(lo=100, hi=130), "ok")


class BehindOurBack(LibraryTest):
    """Others write to Redis, too."""

    def test_entry_without_guard(self):
        self.r.set("k", "unguarded")
        self.assertEqual(self.get()[0], "lease")
        self.assertIsNone(self.entry())
        self.assertEqual(self.fill(), "ok")

    def test_entry_with_a_lease(self):
        self.get()
        self.r.set("k", "unguarded")
        self.assertEqual(self.get(token="t2")[0], "busy")
        self.assertIsNone(self.entry())

    def test_entry_with_marks(self):
        self.quarantine("o1")
        self.r.set("k", "unguarded")
        self.assertEqual(self.get(), ["quarantined"])
        self.assertIsNone(self.entry())

    def test_entry_where_there_is_no_row(self):
        self.cache(absent=1)
        self.r.set("k", "unguarded")
        self.assertEqual(self.get()[0], "lease")
        self.assertIsNone(self.entry())

    def test_guard_without_entry(self):
        self.cache()
        self.r.delete("k")
        self.assertEqual(self.get(token="t2")[0], "lease")
        self.assertEqual(self.fill(token="t2"), "ok")

    def test_malformed_guards(self):
        for text in ("", "x", "|" * 7, "|" * 8, V(1), V(100) + "|" + V(1)[1:] + "||||||",
                     V(100) + "||||||||", "0|0||||||", "||ab|||||o1=0", "z" * 55,
                     V(0xab).upper() + "|" + V(0xab) + "||||||"):
            with self.subTest(text=text):
                for op in ("u", "r"):
                    self.r.delete("k", "mlc:{k}")
                    self.r.set("k", "unguarded")
                    self.r.set("mlc:{k}", text)
                    self.apply((op, "k", 120))
                    self.assertIn(self.entry(), (None, "new"))
                self.r.set("k", "unguarded")
                self.r.set("mlc:{k}", text)
                self.quarantine("o1")
                self.assertEqual(list(self.marks()), ["o1"])
                self.release("o1", 130, "v130")
                self.assertEqual(self.entry(), "v130" if len(text) == 55 else None)
                self.r.set("k", "unguarded")
                self.r.set("mlc:{k}", text)
                self.assertEqual(self.get()[0], "lease" if len(text) != 55 else "hit", text)

    def test_other_types(self):
        self.r.hset("k", "f", "v")
        self.assertEqual(self.get()[0], "lease")
        self.assertEqual(self.fill(), "ok")
        self.assertEqual(self.get(token="t2")[:2], ["hit", "old"])
        self.r.delete("mlc:{k}")
        self.r.hset("mlc:{k}", "f", "v")
        self.assertEqual(self.fill(), "refused")
        self.assertEqual(self.get()[0], "lease")
        self.assertIsNone(self.entry())

    def test_flush(self):
        self.cache()
        self.r.flushall()
        self.assertEqual(self.get(), ["unarmed"])
        self.assertEqual(self.fill(), "refused")
