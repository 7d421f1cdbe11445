"""What is served once the relay's deadline has passed."""
import test_merge
from harness import V

FREE, TAG = "mlc:tag:db:f", "mlc:tag:db:t:t"


class Deadline(test_merge.MergeTest):
    """Rule 1 gives the eventual keys e:{id}, and rule 2 the strong keys s:{id}."""

    def setUp(self) -> None:
        super().setUp()
        self.fcall("mlc_shape", [], "db", 1, "e:", "id", "integer", 0, "")
        self.fcall("mlc_shape", [], "db", 2, "s:", "id", "integer", 0, "", "strong")

    def vouch(self, until: int) -> None:
        self.fcall("mlc_vouch", [], "db", "n1", until)

    def answers(self, key: str) -> set[str]:
        """The first word from each way to read the key."""
        asking = "t9", 1, "db"
        return {reply[0] for reply in (
            self.fcall("mlc_get", [key], *asking), self.fcall("mlc_peek", [key], "db"),
            self.fcall("mlc_mget", [key], *asking)[0],
            self.fcall("mlc_mget_across", [], 1, key, *asking)[0],
            self.fcall("mlc_get_tagged", [key, TAG], *asking, 0),
            self.fcall("mlc_near_peek", [key], "db", "cache")[2])}

    def test_what_needs_the_relay_lapses_and_returns(self) -> None:
        keys = ["e:1", "loaded", "#r:db:a"]
        for key in keys:
            self.cache(key, lo=100, hi=100)
        for until, answer in (1, "unarmed"), (2**41, "hit"), (1, "unarmed"), (0, "hit"):
            self.vouch(until)
            self.assertEqual([self.answers(key) for key in keys], [{answer}] * len(keys))

    def test_strong_keys_and_values_of_set_stay(self) -> None:
        self.cache("s:1")
        self.fcall("mlc_set", ["set", FREE, TAG], "db", "n1", V(120), 0, "value")
        self.vouch(1)
        self.assertEqual([self.answers("s:1"), self.answers("set")], [{"hit"}] * 2)

    def test_only_a_free_key_is_called_missing(self) -> None:
        self.cache("e:2", absent=1)
        self.vouch(1)
        self.assertEqual(self.answers("e:1") | self.answers("e:2"), {"unarmed"})
        self.assertEqual(self.fcall("mlc_peek", ["unset"], "db"), ["miss"])

    def test_the_refiller_goes_on(self) -> None:
        self.vouch(1)
        self.assertEqual(self.get("e:1", "mlcache-refill-1")[0], "lease")

    def test_a_client_still_learns_of_merge_rules(self) -> None:
        self.vouch(1)
        self.assertEqual(self.get("p:1"), ["unarmed", "merging"])

    def test_plain_commands_and_near_caches_stop(self) -> None:
        self.vouch(1)
        self.assertEqual(self.fcall("mlc_look", [], "db"), [])
        self.assertEqual(self.fcall("mlc_armed", [], "db"), "in part n1")
        self.assertEqual(self.fcall("mlc_state", [], "db", "cache", "0-0")[4], 0)
        self.assertEqual(self.fcall("mlc_state", [], "db")[4], 1, "the relay would purge")
