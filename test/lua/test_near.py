"""Near caches beside write-back.  Holds themselves are tested in test/t."""
import test_merge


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
