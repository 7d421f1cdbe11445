"""The calls of a convoy do what the single calls do: mlc_quarantine_many, mlc_release_many."""
import random

from harness import LibraryTest, V

KEYS = ("a", "b", "{c}d")
GUARDS = ("mlc:{a}", "mlc:{b}", "mlc:{c}d")


class Convoy(LibraryTest):
    def call(self, name, keys, *args):
        return self.fcall(name, keys, "db", *args)

    def picture(self):
        texts = [(self.entry(name), self.r.ttl(name) > 0) for name in KEYS + GUARDS]
        return [(text and sorted(text.replace("|", ",").split(",")), ttl) for text, ttl in texts]

    def one_by_one(self, marks, ends):
        for key, kind, owner, _ in marks:
            self.call("mlc_quarantine", [key], "", owner, 0, *([1] if kind > 1 else []))
        yield self.picture()
        for key, kind, owner, version in ends:
            row = (60000, "of " + owner) if kind > 1 else ()
            self.call("mlc_release", [key], owner, version, kind % 2, *row)
        yield self.picture()

    def together(self, marks, ends):
        keys, kinds, owners, _ = zip(*marks)
        answer = self.call("mlc_quarantine_many", keys, "".join(map(str, kinds)), *owners)
        self.assertEqual(answer, "1" * len(keys))
        yield self.picture()
        keys, kinds, owners, versions = zip(*ends)
        rows = [x for _, kind, owner, _ in ends if kind > 1 for x in (60000, "of " + owner)]
        self.call("mlc_release_many", keys, "".join(map(str, kinds)), *owners, *versions, *rows)
        yield self.picture()

    def test_like_single_calls(self):
        chance = random.Random(1)
        for _ in range(60):
            marks = [(chance.choice(KEYS), chance.randrange(4), f"o{i}",
                      chance.choice(["", V(200 + i), V(300 - i)])) for i in range(5)]
            ends = chance.sample(marks, 4)
            seen = []
            for way in self.one_by_one, self.together:
                self.r.delete(*KEYS, *GUARDS)
                self.cache(key="a")
                self.cache(key="b", absent=1)
                seen.append(list(way(marks[:4], ends)))
            self.assertEqual(*seen, (marks, ends))

    def test_sessions_like_others(self):
        """Owners in hex digits take the short way through the single calls."""
        chance = random.Random(2)
        for _ in range(60):
            steps = [(chance.choice(KEYS), chance.randrange(2), chance.choice(["", V(200 + i)]))
                     for i in range(5)]
            order = chance.sample(range(5), 4)
            seen = []
            for prefix in "f-", "g-":
                self.r.delete(*KEYS, *GUARDS)
                self.cache(key="a")
                marks = [(key, tell, f"{prefix}{i}", version)
                         for i, (key, tell, version) in enumerate(steps)]
                pictures = list(self.one_by_one(marks[:4], [marks[i] for i in order]))
                seen.append(repr(pictures).replace(prefix, ""))
            self.assertEqual(*seen, (steps, order))

    def test_unarmed_declines(self):
        self.call("mlc_close", [], "o0")
        self.assertEqual(self.call("mlc_quarantine_many", ["a", "b"], "11", "o1", "o2"), "00")

    def test_malformed_calls_do_nothing(self):
        self.cache(key="a")
        before = self.picture()
        for name, *args in (("quarantine", "1", "o1", "o2"), ("quarantine", "14", "o1", "o2"),
                            ("quarantine", "11", "o1", "o|2"), ("quarantine", "11", "o1", ""),
                            ("release", "11", "o1", "o2", V(200), "x" * 24),
                            ("release", "13", "o1", "o2", V(200), V(200)),
                            ("release", "13", "o1", "o2", V(200), V(200), "soon", "row")):
            self.refuses("MLCARG", f"mlc_{name}_many", ["a", "b"], "db", *args)
        self.assertEqual(self.picture(), before)
