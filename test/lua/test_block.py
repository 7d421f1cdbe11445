"""Keys that programs must not read, after disable() or beside a stopped subscription."""
import redis

from harness import LibraryTest

KEYS = ["s:1", "e:1", "#r:1", "free"]


class Block(LibraryTest):
    def setUp(self) -> None:
        super().setUp()
        self.fcall("mlc_shape", [], "db", 7, "s:", "id", "integer", 0, "", "strong")
        self.fcall("mlc_shape", [], "db", 8, "e:", "id", "integer", 0, "")
        for key in KEYS:
            self.cache(key)

    def blocked(self) -> list[str]:
        by_get = [key for key in KEYS if self.get(key) == ["unarmed"]]
        by_peek = [key for key in KEYS if self.fcall("mlc_peek", [key], "db") == ["unarmed"]]
        self.assertEqual(by_get, by_peek)
        return by_get

    def test_a_rule(self) -> None:
        self.fcall("mlc_block", [], "db", "n1", 0, 7)
        self.assertEqual(self.blocked(), ["s:1"])
        self.assertEqual(self.fcall("mlc_look", [], "db"), [])
        self.assertEqual(self.fcall("mlc_armed", [], "db"), "in part n1")
        self.assertEqual(self.get("s:1", "mlcache-1")[0], "hit")
        self.fcall("mlc_block", [], "db", "n1", 0)
        self.assertEqual(self.blocked(), [])
        self.assertEqual(self.fcall("mlc_armed", [], "db"), "n1")

    def test_all(self) -> None:
        self.fcall("mlc_block", [], "db", "n1", 1)
        self.assertEqual(self.blocked(), ["s:1", "e:1", "#r:1"])
        self.assertEqual(self.fcall("mlc_state", [], "db", "near", "")[4], 0)

    def test_wants_the_nonce(self) -> None:
        self.fcall("mlc_block", [], "db", "n1", 0, 7)
        with self.assertRaisesRegex(redis.ResponseError, "MLCNONCE"):
            self.fcall("mlc_block", [], "db", "n0", 0)
        self.assertEqual(self.blocked(), ["s:1"])
