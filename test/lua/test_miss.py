"""The short cuts of a miss, beside a library without them: remembered leases, and usual keys."""
import random

import redis

from harness import LibraryTest

SHORT_CUTS = {"local known = reading.leases[token]": "local known",
              "not reading.leases[text] and ": "",
              "return shape.usual and": "return false and"}
UUID = "0a1b2c3d-0000-4000-8000-00000000abcd"
SHAPES = [("n:", "id", "integer", 0, ""), ("n:", "id", "integer", 0, ".(x)"),
          ("u:", "id", "uuid", 0, ""), ("t:", "name", "text", 0, ":end"),
          ("n:1", "a", "integer", 0, "_", "b", "integer", 0, "")]
HEADS = ["n:", "u:", "t:", "free:"]
VALUES = ["7", "10", "0", "07", "-7", "7 ", "", "17_1", UUID, UUID.upper(), UUID + "0", "a b",
          "a%20b", "%61", "a:end", "é", "7\0"]
TAILS = ["", "", ".(x)", "-(x)", ".x", ":end"]
TOKENS = ["a", "b", "c-lasting", "d-lasting", "d-lasting,c-lasting", "mlcache-1"]
NS = "db"


class Miss(LibraryTest):
    def disturb(self, dice, key):
        """Something that may happen between a lease and its fill."""
        dice.choice([
            lambda: self.get(key, dice.choice(TOKENS), 600000),
            lambda: self.get("other", dice.choice(TOKENS), 600000),
            lambda: self.guard(key) and self.guard(key)["token"] and self.lease_over(key),
            lambda: self.fcall("mlc_give_back", [key], dice.choice(TOKENS)),
            lambda: self.fcall("mlc_invalidate", [key], NS, ""),
            lambda: self.quarantine("owner", key, timeout=0),
            lambda: self.release("owner", 105, key=key),
            lambda: self.begin(nonce=dice.choice(["n1", "n2"])),
        ])()

    def miss(self, dice):
        key = dice.choice(HEADS) + dice.choice(VALUES) + dice.choice(TAILS)
        token = dice.choice(TOKENS)
        steps = [lambda: self.get(key, token, 600000)[0],
                 lambda: self.disturb(dice, key),
                 lambda: self.fill(key, '{"name": "a b"}', dice.choice([100, 100, 90]), 110, token,
                                   dice.choice([0, 600000]), int(dice.random() < 0.2))]
        seen = [key, token]
        for step in steps[:1] + steps[1:2] * dice.choice([0, 0, 1, 3]) + steps[2:]:
            try:
                seen.append(step())
            except redis.ResponseError as error:
                seen.append(str(error).split(" script:")[0])
        guard = self.guard(key) or {}
        seen += [self.entry(key), {**guard, "deadline": None}]
        self.r.delete(key, "mlc:{%s}" % key)
        return seen

    def history(self, text):
        self.text = text
        self.setUp()
        for rule, shape in enumerate(SHAPES):
            self.fcall("mlc_shape", [], NS, rule, *shape)
        dice = random.Random(1)
        return [self.miss(dice) for _ in range(800)]

    def test_the_short_cuts_change_nothing(self):
        short = general = self.text
        for cut, without in SHORT_CUTS.items():
            self.assertEqual(general.count(cut), 1, cut)
            general = general.replace(cut, without)
        expected = self.history(general)
        self.assertLess({"ok", "refused"}, {seen[-3] for seen in expected})
        for got, wanted in zip(self.history(short), expected):
            self.assertEqual(got, wanted)

    def test_a_lease_fills_after_it_was_forgotten(self):
        self.get("k", "first")
        pipe = self.r.pipeline(transaction=False)
        for number in range(1001):
            pipe.execute_command("FCALL", "mlc_get", 1, f"k{number}", f"t{number}", 60000)
        pipe.execute()
        self.assertEqual(self.fill(token="first"), "ok")

    def test_a_remembered_lease_ends_at_its_deadline(self):
        self.get(lease=1)
        self.wait_past(self.now() + 1)
        self.assertEqual(self.fill(), "refused")
