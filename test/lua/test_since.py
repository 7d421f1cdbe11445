"""The log of removed read sets, which clients ask once in each request."""
from harness import LibraryTest, V


class Since(LibraryTest):
    def setUp(self):
        super().setUp()
        serial = self.fcall("mlc_claims", [], "db", 0)[0]
        self.fcall("mlc_claim", [], "db", 0, serial, "a-1", "label", 1, "v1", 0, "")
        self.begin()
        self.cursor = ""
        self.assertEqual(self.since(), "all")

    def since(self, holder="a"):
        reply = self.fcall("mlc_since", [], "db", holder, self.cursor)
        self.cursor = reply[1] if reply[1:] else self.cursor
        return reply[4].split() if reply[0] == "some" else reply[0]

    def remove(self, *keys):
        for at in range(0, len(keys), 1000):
            self.fcall("mlc_invalidate", keys[at:at + 1000], "db", "")

    def test_each_removal_is_told_once(self):
        self.remove("#r:db:a", "product:1")
        self.apply(("i", "#r:db:b", 200))
        self.fcall("mlc_unlinked", [], "db", "#r:db:c #r:db:d")
        self.assertEqual((self.since(), self.since()), ([f"#r:db:{key}" for key in "abcd"], []))

    def test_a_client_that_has_slept(self):
        keys = [f"#r:db:{n:057}" for n in range(8193)]     # 64 bytes with its space
        self.remove(*keys)
        self.assertEqual(self.since(), "all")
        self.remove(*keys[1:])
        self.assertEqual(self.since(), keys[1:])

    def test_a_cursor_that_was_never_given(self):
        self.remove("#r:db:a")
        for offset in 3, 9:
            self.cursor = f"{self.cursor.split('/')[0]}/{offset}"
            self.assertEqual(self.since(), "all")

    def test_purges(self):
        for head, expected in ("#r:db:", "all"), ("", "all"), ("product:", []):
            for call in (("mlc_purged", head), ("mlc_purge", 0, 1000, f"mlc:{{{head}*}}"),
                         ("mlc_void", "n1", "T" + head, head + "{}", V(200), V(200))):
                self.fcall(call[0], [], "db", *call[1:])
                self.assertEqual(self.since(), expected, call)

    def test_another_history(self):
        self.begin(nonce="n2", arm=False)
        self.assertEqual(self.since(), "unarmed")
        self.fcall("mlc_arm", [], "db", "n2")
        self.assertEqual(self.since(), "all")

    def test_a_copy_of_the_database(self):
        self.assertEqual(self.since("b"), "unarmed")

    def test_no_longer_than_the_relay_vouches(self):
        now = self.fcall("mlc_vouch", [], "db", "n1", 1)
        self.assertEqual(self.since(), "unarmed")
        self.fcall("mlc_vouch", [], "db", "n1", now + 600_000)
        self.assertLessEqual(self.fcall("mlc_since", [], "db", "a", "")[3], 600_000)
