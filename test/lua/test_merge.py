"""Write-back: operands, batches and reads, with the test as the flusher."""
import decimal
import itertools
import random

import redis

from harness import V, LibraryTest

HEAD = "mlc:state:buffer/db"
COLUMNS = [
    ("n", "sum", "integer", 2**63, ""), ("small", "sum", "integer", 2**15, ""),
    ("any", "sum", "numeric", "", ""), ("price", "sum", "numeric", 1000, 2),
    ("top", "greatest", "integer", 2**63, ""), ("low", "least", "numeric", "", ""),
    ("at", "greatest", "timestamptz", "", 6), ("day", "least", "date", "", ""),
    ("word", "greatest", "text", "", ""), ("title", "last", "text", 5, ""),
    ("ids", "union", "integer[]", 2**31, ""), ("tags", "union", "text[]", "", ""),
    ("doc", "union", "json", "", ""), ("flag", "greatest", "boolean", "", ""),
    ("uid", "last", "uuid", "", ""), ("hundreds", "sum", "numeric", "", -2),
    ("note", "last", "text", "", ""),
]


class MergeTest(LibraryTest):
    def setUp(self):
        super().setUp()
        self.arm()
        self.adopt()

    def claim(self, holder):
        serial = self.fcall("mlc_claims", [], "db", 0)[0]
        self.fcall("mlc_claim", [], "db", 0, serial, holder, "", 1, "visit", 0, "")
        self.begin()

    def arm(self):
        self.claim("us")
        self.fcall("mlc_shape", [], "db", 7, "p:", "id", "integer", 0, "")

    def adopt(self, known=0, total=0, token="tok", more=()):
        self.fcall("mlc_buffer_adopt", [HEAD], "db", "us", token, "id", "line", "redis", known,
                   total, V(100), *[item for column in [*COLUMNS, *more] for item in (7, *column)])
        return self.step(token=token)

    def step(self, action="look", done=0, to=0, now=100, standbys=0, window=0, keys=1000,
             size=10**6, token="tok"):
        names = "writer id time total open keys since full evicts number changes upto".split()
        return dict(zip(names, self.fcall("mlc_buffer_step", [HEAD], token, action, done, V(to),
                                          V(now), V(standbys), window, keys, size, 0)))

    def merge(self, *pairs, key="p:1"):
        return self.fcall("mlc_merge", [key], "db", *pairs)

    def put(self, payload, lo=100, hi=100, key="p:1"):
        self.r.mset({key: payload, "mlc:{%s}" % key: "%s|%s||||||" % (V(lo), V(hi))})

    def publish(self, applied):
        self.r.hset("mlc:state:db", "applied", V(applied))

    def shown(self, key="p:1"):
        answer = self.get(key)
        self.assertEqual(answer[-1], "merging")
        return answer[1] if answer[0] == "hit" else answer[0]


class Operands(MergeTest):
    def test_sums_are_exact(self):
        rnd, total = random.Random(1), decimal.Decimal(0)
        self.put('{"any":0}')
        with decimal.localcontext(decimal.Context(prec=200)):
            for _ in range(200):
                digits = "".join(rnd.choice("0099915") for _ in range(rnd.randint(1, 30)))
                operand = rnd.choice(["%s%se%d" % (rnd.choice("+-"), digits, rnd.randint(-12, 3))]
                                     * 3 + [format(-total, "f")])
                total += decimal.Decimal(operand)
                self.assertEqual(self.merge("any", operand), "ok")
                self.assertEqual(self.shown(), '{"any":%s}' % format(total, "f"))

    def test_counters(self):
        rnd, sums = random.Random(2), {"n": 0, "small": 0}
        self.put('{"n":0,"small":0}')
        for big in [10**5, 2**30 - 10**5, 2**60, -2**60, -2**31, 2**30]:
            self.merge("n", big)
            sums["n"] += big
            for _ in range(30):
                change = {c: rnd.randint(-2, 2) for c in rnd.sample(list(sums), rnd.randint(1, 2))}
                self.merge(*[item for pair in change.items() for item in pair])
                sums = {c: sums[c] + change.get(c, 0) for c in sums}
                self.assertEqual(self.shown(), '{"n":%(n)d,"small":%(small)d}' % sums)
        self.refuses("MLCARG", "mlc_merge", ["p:1"], "db", "n", 1, "n", 1)
        self.assertEqual(self.step("seal")["changes"], 186)

    def test_each_rule(self):
        for i, (column, old, operands, new) in enumerate([
            ("n", 2**53, [1, 2**62, -2**62], 2**53 + 1), ("n", "null", [3, -3], 0),
            ("price", "1.10", ["0.1", "2"], "3.20"), ("price", "1.10", ["0.004", "0.004"], "1.10"),
            ("price", "1.10", ["0.005", "-9.995", "0.0051"], "-8.88"),
            ("small", 32767, [1], None), ("any", '"NaN"', [1], None),
            ("top", 2**62, [2**62 + 1, 2**62 - 1], 2**62 + 1), ("low", 9, [10, "-1.5", -1], "-1.5"),
            ("at", '"2026-12-31T23:59:00+00:00"', ["2026-12-31 23:00:00.50-01", "2027-01-01"],
             '"2027-01-01T00:00:00.5+00:00"'),
            ("at", "null", ["2024-03-01T05:00+05:30"], '"2024-02-29T23:30:00+00:00"'),
            ("day", '"2026-01-02"', ["2026-01-01"], '"2026-01-01"'),
            ("word", '"a"', ["b"], None), ("title", '"x"', ["y", 'é"\n/'], r'"é\"\n/"'),
            ("ids", "[10,2]", ["[9, 2]", '["3"]', "[ ]"], "[2,3,9,10]"),
            ("ids", "[]", ["{1}"], None), ("title", "null", ["éb      "], '"éb   "'),
            ("tags", "null", ['["b,]"]', '["a","a"]'], '["a","b,]"]'),
            ("doc", '{"bb": 1}', ['{"c":[1e400]}'], '{"c": [1e400], "bb": 1}'),
            ("doc", '{"a": 1}', ['{"a":2}'], None), ("flag", "false", ["T", "f"], "true"),
            ("uid", "null", ["A" * 32], '"aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"'),
        ]):
            with self.subTest(column=column, operands=operands):
                key, row = "p:%d" % i, r'{"x":{"n":[1,"\"}"]},"%s":%s,"y":1.50}'
                self.put(row % (column, old), key=key)
                for operand in operands:
                    self.assertEqual(self.merge(column, operand, key=key), "ok")
                self.assertEqual(self.shown(key),
                                 "quarantined" if new is None else row % (column, new))
                self.assertEqual(self.entry(key), row % (column, old))

    def test_rounding_before_the_point(self):
        for i, (operand, rounded) in enumerate([("49.9", "0"), ("50", "100"), ("-250", "-300"),
                                                ("9951", "10000"), ("5", "0")]):
            self.merge("hundreds", operand, key="p:%d" % i)
            self.assertEqual(self.r.hget(HEAD + "/1", "hundreds\1\1p:%d" % i).decode(), rounded)

    def test_columns_of_one_call_are_tied(self):
        def ties():
            return sorted(field.decode() for field in self.r.hkeys(HEAD + "/1") if b"&" in field)

        for _ in range(3):
            self.merge("n", 1)
            self.merge("small", 1)
        self.assertEqual(ties(), [])
        self.merge("n", 1, "small", 1)
        self.merge("title", "a", "n", 1, "any", 1, key="p:2")
        self.assertEqual(ties(), ["n\1&small\1p:1", "title\1&any\1p:2", "title\1&n\1p:2"])

    def test_bad_ones_change_nothing(self):
        for column, *operands in [
            ("small", "", "x", "1.5", "0x10", "nan", "1 ", 32768, -32769, "1e9999", "9" * 5000),
            ("price", 1000, "."), ("title", "sixsix", "sixsix ", b"\xff", "\0"),
            ("word", "x" * (2**20 + 1)),
            ("at", "now", "2026-02-29", "2026-01-01 24:01", "2026-01-01 10:00+99", "0123456789"),
            ("ids", "1", '["a"]', "[1", '{"a":1}'), ("flag", "maybe"), ("uid", "abc"),
            ("doc", "1", '{"a":NaN}', '{"a":01}', r'{"a":"\u0000"}', "[" * 5000),
            ("n", 1), ("id", 1),
        ]:
            for operand in operands:
                with self.subTest(column=column, operand=str(operand)[:30]):
                    self.refuses("MLCARG", "mlc_merge", ["p:1"], "db", "n", 1, column, operand)
        self.refuses("MLCARG", "mlc_merge", ["p:1"], "db", "n", 1, "any")
        self.refuses("MLCARG", "mlc_merge", ["p:01"], "db", "n", 1)
        self.assertEqual(self.merge("n", 1, key="q:1"), "unarmed")


class Batches(MergeTest):
    def test_limits(self):
        self.step(keys=2)
        self.assertEqual([self.merge("n", 1, key="p:%d" % i) for i in (1, 2, 3, 1)],
                         ["ok", "ok", "full", "ok"])
        self.assertEqual(self.step("seal", keys=2)["full"], 100)
        self.assertEqual(self.merge("n", 1), "full")
        self.step(done=1, to=110, keys=2, size=2000)
        self.assertEqual([self.merge("word", "x" * 1000) for _ in range(2)], ["ok", "full"])

    def test_taken_only_while_armed(self):
        for change, (name, spoil) in itertools.product([("n", 1), ("n", 1, "small", 1)], [
            ("disarmed", lambda: self.fcall("mlc_disarm", [], "db", "n2", "sys")),
            ("term", lambda: self.fcall("mlc_prolong", [], "db", "n1", 1)),
            ("flushed", self.r.flushall), ("taken over", lambda: self.claim("them")),
            ("restarted", lambda: (self.load(self.r), self.arm())),
            ("sealed elsewhere", lambda: self.r.hdel(HEAD + "/1", "open")),
            ("closed", lambda: self.step(keys=0)),
        ]):
            with self.subTest(name=name, change=change):
                self.setUp()
                self.assertEqual([self.merge(*change) for _ in range(3)], ["ok"] * 3)
                spoil()
                before = self.r.hgetall(HEAD + "/1")
                self.assertEqual(self.merge(*change), "unarmed")
                self.assertEqual(self.r.hgetall(HEAD + "/1"), before)

    def test_a_term_runs_out_between_two_changes(self):
        for term in (50, 500, 5000):        # the shortest that this machine can use
            deadline = self.now() + term
            self.fcall("mlc_prolong", [], "db", "n1", deadline)
            answers = [self.merge("n", 1) for _ in range(3)]
            if self.now() < deadline:
                break
        self.assertEqual(answers, ["ok"] * 3)
        self.wait_past(deadline)
        self.assertEqual(self.merge("n", 1), "unarmed")

    def test_a_large_batch_is_followed_by_a_hash_table(self):
        for i in range(9):
            self.merge("n", 1, key="p:%d" % i)
        self.step("seal")
        self.assertEqual(self.r.object("encoding", HEAD + "/2"), b"hashtable")
        self.assertEqual(self.merge("n", 1), "ok")

    def test_a_closed_rule_is_shown_but_takes_nothing(self):
        self.put('{"n":0}')
        self.adopt(more=[("", "closed", "", "", "")])
        self.assertEqual((self.merge("n", 1), self.shown()), ("unarmed", '{"n":0}'))

    def test_eviction(self):
        self.addCleanup(self.r.config_set, "maxmemory-policy", "noeviction")
        self.r.config_set("maxmemory-policy", "allkeys-lru")
        self.assertEqual(self.step()["evicts"], 1)
        self.assertEqual(self.merge("n", 1), "unarmed")

    def test_only_the_holder_flushes(self):
        self.assertEqual(self.step(token="other"), {})
        self.claim("them")
        self.assertEqual(self.step(), {})
        self.assertRaisesRegex(redis.ResponseError, "MLCNONCE", self.adopt)

    def test_a_promoted_replica(self):
        self.merge("n", 1)
        self.load(self.r)
        self.arm()
        self.assertEqual(self.adopt(known=5, total=9)["number"], 0)
        self.merge("n", 1)
        state = self.step("seal")
        self.assertEqual((state["number"], state["changes"], state["upto"]), (6, 1, 10))
        self.assertEqual(self.adopt(known=0)["number"], 1)

    def test_a_restart_finds_the_count_of_changes(self):
        for _ in range(5):
            self.merge("n", 2)
        self.load(self.r)
        self.arm()
        self.assertEqual(self.adopt()["changes"], 5)
        self.assertEqual(self.fcall("mlc_pending", ["p:1"], "db")[-2], "10")

    def test_a_long_count(self):
        self.put('{"n":0}')
        pipe = self.r.pipeline(transaction=False)
        for step in [1] * 700 + [9999] * 400 + [-1] * 700:
            pipe.execute_command("FCALL", "mlc_merge", 1, "p:1", "db", "n", step)
        self.assertEqual(set(pipe.execute()), {b"ok"})
        self.assertEqual((self.shown(), self.step("seal")["changes"]), ('{"n":3999600}', 1800))
        self.assertEqual([self.merge("n", 1) for _ in range(3)], ["ok"] * 3)
        self.assertEqual(self.shown(), '{"n":3999603}')

    def count_in_the_batch_before(self, *keys):
        for key in keys * 2:
            self.merge("n", 1, "small", 1, key=key)
        self.step("seal")
        self.step(done=1, to=110)
        self.merge("n", 1, key="p:9")

    def test_a_hot_key_in_the_next_batch(self):
        self.count_in_the_batch_before("p:1", "p:2")
        self.put('{"n":0,"small":0}', 110, 110)
        for change, shown in [(("n", 1), (1, 0)), (("n", 1), (2, 0)), (("small", 1), (2, 1)),
                              (("n", 1, "small", 1), (3, 2)), (("n", 10**6), (1000003, 2))]:
            self.assertEqual(self.merge(*change), "ok")
            self.assertEqual(self.shown(), '{"n":%d,"small":%d}' % shown)
        self.assertTrue(self.r.hexists(HEAD + "/2", "n\1&small\1p:1"))
        before = self.now()
        self.merge("n", 1, key="p:2")
        self.assertTrue(before <= int(self.r.hget(HEAD + "/2", "\1#\1p:2")) // 1000 <= self.now())
        self.assertEqual(self.step()["keys"], 3)
        self.load(self.r)
        self.arm()
        state = self.adopt(known=1)
        self.assertEqual((state["changes"], state["keys"]), (7, 3))
        self.assertEqual(self.fcall("mlc_pending", ["p:2"], "db")[-2], "1")

    def test_a_hot_key_begins_a_batch(self):
        self.count_in_the_batch_before("p:1")
        self.merge("n", 1)
        self.step("seal", done=1, to=110)
        self.merge("n", 1)
        self.assertEqual(self.r.hmget(HEAD + "/3", "since", "ties"),
                         [self.r.hget(HEAD + "/3", "\1#\1p:1"), b""])

    def test_a_hot_key_is_refused_like_any(self):
        for answer, spoil in [("full", lambda: self.step(keys=1)),
                              ("full", lambda: self.step(size=1)),
                              ("unarmed", lambda: self.r.hdel(HEAD + "/2", "open"))]:
            self.setUp()
            self.count_in_the_batch_before("p:1")
            spoil()
            before = self.dump()
            self.assertEqual(self.merge("n", 1), answer)
            self.assertEqual(self.dump(), before)

    def test_only_a_busy_buffer_gets_the_ballast(self):
        def heap_after(changes, done):
            pipe = self.r.pipeline(transaction=False)
            for _ in range(changes):
                pipe.execute_command("FCALL", "mlc_merge", 1, "p:1", "db", "n", 1)
            pipe.execute()
            self.step("seal", done=done, to=110)
            return self.r.info("memory")["used_memory_vm_functions"]

        self.assertLess(heap_after(999, 0), 4 * 2**20)
        self.assertGreater(heap_after(1000, 1), 4 * 2**20)

    def test_a_batch_of_version_1_1(self):
        self.r.hset(HEAD + "/1", mapping={"open": "3 1 120", "since": 5, "n\1\1p:1": 3})
        self.load(self.r)
        self.arm()
        self.assertEqual(self.adopt()["changes"], 3)

    def test_flushed_changes_are_counted(self):
        self.merge("n", 1)
        self.r.flushall()
        self.arm()
        self.assertEqual(self.step(), {})
        self.assertEqual(self.adopt()["total"], 1)

    def test_kept(self):
        for applied, options, kept in [
            (109, dict(standbys=110), 1), (110, dict(standbys=109), 1),
            (110, dict(standbys=110, window=10**7), 1), (110, dict(standbys=110), 0),
            (110, dict(standbys=109, size=1), 0),
            (110, dict(standbys=109, window=10**7, size=1), 1),
        ]:
            self.setUp()
            self.merge("n", 1)
            self.step("seal")
            self.publish(applied)
            self.step(done=1, to=110, **options)
            self.assertEqual(self.r.exists(HEAD + "/1"), kept, (applied, options))

    def test_no_purge_or_farewell_takes_them(self):
        self.merge("n", 1)
        self.fcall("mlc_purge", [], "db", 0, 1000, "*")
        self.fcall("mlc_leave", [], "db", "visit", "finish")
        self.assertEqual(self.step("seal")["changes"], 1)
        self.assertEqual({self.r.pttl(key) for key in self.r.keys()}, {-1})
        self.step("erase", done=1, to=110)
        self.assertEqual(self.r.keys(), [])


class Shown(MergeTest):
    def test_once_on_the_whole_way(self):
        self.put('{"n":0}')
        self.merge("n", 1)
        self.step("seal", now=105)
        self.merge("n", 10)
        self.assertEqual(self.shown(), '{"n":11}')
        self.assertEqual(self.get("p:1", "mlcache-1")[1], '{"n":0}')
        self.put('{"n":1}', 110, 110)
        self.assertEqual(self.shown(), "quarantined")
        self.assertEqual(self.fcall("mlc_peek", ["p:1"], "db"), ["miss", "merging"])
        self.step(done=1, to=110)
        self.assertEqual(self.shown(), '{"n":11}')
        self.assertEqual(self.fcall("mlc_peek", ["p:1"], "db")[1], '{"n":11}')
        self.r.delete("p:1", "mlc:{p:1}")
        self.assertEqual(self.shown(), "quarantined")
        self.publish(110)
        self.assertEqual(self.shown(), "lease")

    def test_a_new_row_is_not_absent(self):
        self.cache("p:1", absent=1)
        self.assertEqual(self.shown(), "absent")
        self.merge("n", 1)
        self.assertEqual(self.shown(), "quarantined")

    def test_a_key_that_waits_in_the_queue(self):
        def tell(token, key):
            self.fcall("mlc_buffer_waiting", [HEAD], token, key)

        def all_shown():
            return [self.shown("p:%d" % i) for i in (1, 2, 3)]

        self.put("{}")
        self.put("{}", key="p:2")
        tell("tok", "p:1")
        tell("tok", "p:3")
        self.assertEqual(all_shown(), ["quarantined", "{}", "quarantined"])
        tell("next", "p:2")
        self.adopt(token="next")
        self.assertEqual(all_shown(), ["{}", "quarantined", "lease"])
        tell("", "p:2")
        self.assertEqual(self.shown("p:2"), "{}")

    def test_much_work_is_left_to_postgresql(self):
        many = str(list(range(3000))).replace(" ", "")
        for i, (row, column, operand) in enumerate([
            ('{"ids":%s}' % list(range(600)), "ids", "[1]"),
            ('{"ids":[]}', "ids", many),
            ('{"n":0,"other":[%s,%s]}' % (many, many), "n", 1),
            ('{"n":0,"other":"%s"}' % (r"\n" * 5000), "n", 1),
            ('{"n":0,"other":"%s"}' % ("x" * 200000), "n", 1),
            ('{"note":""}', "note", "x" * 20000),
        ]):
            with self.subTest(row=row[:20], column=column):
                key = "p:%d" % i
                self.put(row, key=key)
                self.assertEqual(self.shown(key), row)
                self.assertEqual(self.merge(column, operand, key=key), "ok")
                self.assertEqual(self.shown(key), "quarantined")

    def test_last_may_have_lost(self):
        self.put('{"title":"a"}', hi=105)
        self.merge("title", "b")
        self.assertEqual(self.shown(), '{"title":"b"}')
        self.put('{"title":"c"}', 110, 110)
        self.assertEqual(self.shown(), "quarantined")
