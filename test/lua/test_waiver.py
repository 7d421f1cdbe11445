"""A master that is not told of every batch."""
from harness import LibraryTest, V

UNKNOWN = "f" * 24


class Waiver(LibraryTest):
    def waive(self, nonce="n1"):
        return self.fcall("mlc_waive", [], "db", nonce)

    def test_a_lease_does_not_know_applying(self):
        self.assertEqual(self.waive(), 1)
        self.assertEqual(self.get(), ["lease", V(100), UNKNOWN])
        self.assertEqual(self.fill(), "ok")

    def test_it_ends_once_the_master_is_told(self):
        self.waive()
        self.refuses("MLCCAS", "mlc_end_waiver", [], "db", "n1", V(120))
        self.fcall("mlc_publish", [], "db", "n1", V(100), V(110), V(120))
        self.refuses("MLCNONCE", "mlc_end_waiver", [], "db", "n0", V(120))
        self.assertEqual(self.get(), ["lease", V(110), UNKNOWN])
        self.fcall("mlc_end_waiver", [], "db", "n1", V(120))
        self.assertEqual(self.get(), ["lease", V(110), V(120)])
        self.assertEqual(self.fcall("mlc_adopt", [], "db", "n1", "n2"), 1)

    def test_nobody_adopts_it(self):
        self.waive()
        self.assertEqual(self.fcall("mlc_adopt", [], "db", "n1", "n2"), 0)
        self.begin(nonce="n2")
        self.assertEqual(self.get(), ["lease", V(100), V(100)])

    def test_it_is_refused(self):
        self.assertEqual(self.waive("n0"), 0)
        self.fcall("mlc_want_applying", [], "db")
        self.assertEqual(self.waive(), 0)
        self.assertEqual(self.get(), ["lease", V(100), V(100)])
