"""The directory of near caches, with the test as granter and as cache."""
import test_merge
from harness import V, text_of


class Directory(test_merge.MergeTest):
    """Rule 7 gives the strong keys p:{id}, and has no buffer until a test adopts one."""

    def setUp(self):
        super(test_merge.MergeTest, self).setUp()
        self.claim("us")
        self.fcall("mlc_shape", [], "db", 7, "p:", "id", "integer", 0, "", "strong")

    def open(self, budget=10**6):
        self.fcall("mlc_near_open", [], "db", 99, "us")
        self.fcall("mlc_near_rules", [], "db", 99, 7)
        self.fcall("mlc_near_tend", [], "db", 99, budget)
        self.fcall("mlc_near_ask", [], "db", "cache", 0, 1, "")
        self.fcall("mlc_near_grant", [], "db", 99, "cache", 5, 1, 60000, V(0))
        self.inbox = self.r.pubsub()
        self.addCleanup(self.inbox.close)
        self.inbox.subscribe("mlc:near:cache")
        self.told()

    def told(self):
        """The messages since the last call, without their numbers."""
        texts = []
        self.inbox.ping()
        for message in self.inbox.listen():
            if message["type"] == "pong":
                return texts
            if message["type"] == "message":
                texts.append(text_of(message["data"]).split(" ", 1)[1])

    def peek(self, key):
        return self.fcall("mlc_near_peek", [key], "db", "cache")

    def hold(self, key="p:1", **how):
        self.cache(key, **how)
        self.assertEqual(self.peek(key)[0], "held")

    def void(self):
        self.fcall("mlc_void", [], "db", "n1", "p:{id}", "p:{}", V(200), V(200))

    def commands_of_commits(self, key):
        """What one commit alone and one in a convoy make Redis do."""
        self.cache(key)
        self.r.config_resetstat()
        self.quarantine("w1", key, timeout=0)
        self.release("w1", 120, key=key)
        self.fcall("mlc_quarantine_many", [key], "db", "1", "w2")
        self.fcall("mlc_release_many", [key], "db", "1", "w2", V(130))
        # The eviction policy is read once a second.
        return {name: figures["calls"] for name, figures in self.r.info("commandstats").items()
                if name != "cmdstat_info"}

    def test_no_command_more_where_nobody_holds(self):
        without = self.commands_of_commits("p:2")
        self.open()
        self.hold("p:1")
        self.assertEqual(self.commands_of_commits("p:3"), without)

    def test_it_keeps_to_its_size(self):
        self.open(budget=300)
        self.hold("p:1")
        self.cache("p:2")
        self.assertEqual(self.peek("p:2")[0], "no")
        self.assertEqual(self.told(), ["drop p:1"])

    def test_a_closing_names_the_holders(self):
        self.open()
        self.hold()
        self.assertEqual(self.fcall("mlc_close_keys", [], "db", "w1", "q:"), "HELD 1 99 0")
        self.assertRegex(self.fcall("mlc_close_keys", [], "db", "w2", "p:"), r"^HELD 1 99 \d+ 5 2$")
        self.assertEqual(self.told(), ["all"])

    def test_a_value_of_the_relay_recalls(self):
        self.open()
        self.hold("p:1")
        self.hold("p:2", absent=1)
        self.hold("p:3")
        self.r.unlink("p:3")
        for key in "p:1", "p:2", "p:3":
            self.fcall("mlc_apply", [key], "db", "n1", "u", 0, V(120), "new")
            self.assertEqual(self.told(), ["drop " + key])

    def test_a_value_that_the_entry_has_does_not(self):
        self.open()
        self.hold()
        self.fcall("mlc_apply", ["p:1"], "db", "n1", "u", 0, V(100), "old")
        self.assertEqual(self.told(), [])

    def test_a_floor_recalls(self):
        self.open()
        self.hold()
        self.void()
        self.assertEqual(self.told(), ["all"])

    def test_a_look_at_a_void_absence_writes_nothing(self):
        self.open()
        self.hold(absent=1)
        self.void()
        before = self.dump()
        self.assertEqual(self.peek("p:1"), ["no", 0, ["miss"]])
        self.assertEqual(self.fcall("mlc_lines", ["p:1"], "db"), ["redis", "", "Invalid"])
        self.assertEqual(self.dump(), before)

    def test_a_new_buffer_recalls(self):
        self.open()
        self.hold()
        self.adopt()
        self.assertEqual(self.told(), ["all"])


class NearAndMerged(test_merge.MergeTest):
    def test_a_buffered_key_is_modified(self):
        self.put('{"n":0}')
        self.assertEqual(self.fcall("mlc_lines", ["p:1"], "db"), ["redis", "", "Shared"])
        self.assertEqual(self.merge("n", 1), "ok")
        self.assertEqual(self.fcall("mlc_lines", ["p:1"], "db")[3:], ["buffer", "", "Modified"])

    def test_no_copy_is_kept(self):
        self.put('{"n":0}')
        self.assertEqual(self.fcall("mlc_near_peek", ["p:1"], "db", "cache")[0], "no")
        self.assertEqual(self.fcall("mlc_near_peek", ["free"], "db", "cache")[0], "eventual")
