"""Which rules have all their rows in Redis, and the name of the process."""
from harness import LibraryTest


class Refills(LibraryTest):
    def refill(self, finished=0, rule=7, token="t1"):
        return self.fcall("mlc_refill", [], "db", rule, token, finished)

    def test_begins_before_it_finishes(self):
        answers = [self.refill(1), self.refill(), self.refill(1), self.refill(token="t2")]
        self.assertEqual(answers, ["begun", "running", "complete", "complete"])

    def test_begins_again(self):
        for interruption in (lambda: self.fcall("mlc_incomplete", [], "db", 7),
                             lambda: self.fcall("mlc_incomplete", [], "db"),
                             lambda: self.refill(token="t2"),
                             lambda: (self.load(self.r), self.begin())):
            self.refill()
            interruption()
            self.assertEqual(self.refill(1), "begun")

    def test_purges(self):
        for rule in (7, 7, 8, 8):
            self.refill(1, rule)
        self.fcall("mlc_incomplete", [], "db", 7)
        self.assertEqual([self.refill(rule=7), self.refill(rule=8)], ["begun", "complete"])
        self.fcall("mlc_incomplete", [], "db")
        self.assertEqual(self.refill(rule=8), "begun")

    def test_reloads_of_another_relay_are_lost(self):
        self.refill()
        self.refill(1)
        for relay, waiting in ("a", 1), ("a", 0), ("b", 1):
            self.assertEqual(self.fcall("mlc_reloading", [], "db", relay, waiting), 0)
        self.assertEqual(self.refill(), "complete")
        self.assertEqual(self.fcall("mlc_reloading", [], "db", "c", 0), 1)
        self.assertEqual(self.refill(), "begun")

    def test_needs_an_arming(self):
        self.refill()
        self.r.flushall()
        self.assertEqual(self.refill(1), "unarmed")


class Process(LibraryTest):
    def test_keeps_its_first_name(self):
        self.assertEqual([self.fcall("mlc_process", [], name) for name in "ab"], ["a", "a"])
        self.load(self.r)
        self.assertEqual(self.fcall("mlc_process", [], "c"), "c")
