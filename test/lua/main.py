"""The function library against real Redis servers.

    main.py [WORD]              the tests, or those whose names contain WORD
    main.py --mutants [WORD]    the mutants, likewise

A mutant is the library with one safeguard taken out (mutants.py).  The tests that guard
it must fail.
"""
import pathlib
import sys
import unittest

import harness
import mlctest
from mutants import MUTANTS

MODULES = sorted(path.stem for path in pathlib.Path(__file__).parent.glob("test_*.py"))
TEXT = harness.library_text()


class Mutants(unittest.TestCase):
    def test_each_can_be_made(self):
        self.assertEqual([name for name, old, *_ in MUTANTS if TEXT.count(old) != 1], [])


class Mutant(mlctest.Mutant):
    def __init__(self, name, old, new, test):
        super().__init__(name, test, by_error=True)
        self.old, self.new = old, new

    def setUp(self):
        self.assertEqual(TEXT.count(self.old), 1)
        harness.LibraryTest.text = TEXT.replace(self.old, self.new)


def flatten(suite):
    for item in suite:
        yield from flatten(item) if isinstance(item, unittest.TestSuite) else [item]


def load_tests(loader, *_):
    tests = list(flatten(loader.loadTestsFromNames(MODULES)))
    if "--mutants" in sys.argv:
        named = {test.id().partition(".")[2]: test for test in tests}
        tests = [Mutant(name, old, new, named[guard])
                 for name, old, new, guards in MUTANTS for guard in guards]
    else:
        tests.append(Mutants("test_each_can_be_made"))
    words = [word for word in sys.argv[1:] if word != "--mutants"] or [""]
    return unittest.TestSuite(test for test in tests if words[0] in test.id())


harness.LibraryTest.text = TEXT
harness.LibraryTest.server = harness.Server()
try:
    mlctest.main(argv=sys.argv[:1])
finally:
    harness.LibraryTest.server.remove()
