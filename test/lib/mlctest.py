"""How the tests in Python wait, and their runner.  test/lib/suite.sh sets the environment."""
from __future__ import annotations

import inspect
import os
import pathlib
import sys
import textwrap
import time
import unittest
from typing import Any, Callable, NoReturn, TypeVar

T = TypeVar("T")

PATIENCE = int(os.environ["MLC_PATIENCE"])      # seconds
TIMEOUTS = os.environ.get("MLC_TIMEOUTS", "")   # options of CREATE SERVER; benchmarks have none
LONG = bool(os.environ.get("MLC_LONG"))
# The tree whose README files and docs/ have the examples; it may be that of the last release.
MANUAL_TOP = pathlib.Path(os.environ.get("MLC_MANUAL", pathlib.Path(__file__).resolve().parents[2]))


def until(condition: Callable[[], T], what: str = "", patience: float | None = None,
          despite: tuple[type[Exception], ...] = (), pause: float = 0.005,
          longest_pause: float = 0.1) -> T:
    """Returns the first true value of the condition.  Errors in `despite` count as false.

    The pause between two looks grows from `pause` to `longest_pause`.  Times are in seconds.
    """
    give_up = time.monotonic() + (patience or PATIENCE)
    while True:
        last: object
        try:
            if found := condition():
                return found
            last = found
        except despite as error:
            last = error
        if time.monotonic() > give_up:
            raise AssertionError(f"waited in vain for {what or 'a condition'}: {last!r}")
        time.sleep(pause)
        pause = min(pause * 1.1, longest_pause)


def quiesce(sql: Callable[[str], object]) -> None:
    """Waits at the barrier of quiesce.sql.  `sql` runs a statement, and commits it."""
    sql(pathlib.Path(__file__).with_name("quiesce.sql").read_text())
    sql(f"SELECT mlctest.quiesce('{PATIENCE} s')")


def name_unix_sockets(redis: Any) -> None:
    """For a program that uses redis-py while Redis is killed.

    Version 4 puts host and port into the message of a reset, and a unix socket has neither.
    """
    redis.UnixDomainSocketConnection.host, redis.UnixDomainSocketConnection.port = "unix", "socket"


def name_of(test: unittest.TestCase) -> str:
    """A test may have an attribute "id" of its own."""
    return type(test).id(test).replace("__main__.", "")


def relative(file: str) -> str:
    return file.removeprefix(os.environ["MLC_TOP"] + "/")


def file_of(test: Any) -> str:
    """Where the test is written, also that of a subtest or a mutant."""
    case = getattr(test, "test_case", test)
    case = case.test if isinstance(case, Mutant) else case
    method = getattr(type(case), getattr(case, "_testMethodName", ""), None)
    return str(inspect.unwrap(method).__code__.co_filename if method else sys.argv[0])


def report_death(kind: type[BaseException], error: BaseException, traceback: Any) -> None:
    sys.__excepthook__(kind, error, traceback)
    print(f"not ok - {relative(sys.argv[0])} has died: {error!r}", file=sys.stderr)


sys.excepthook = report_death


class Mutant(unittest.TestCase):
    """Passes if a test fails, as it must while a safeguard is out."""

    def __init__(self, name: str, test: unittest.TestCase, by_error: bool = False) -> None:
        super().__init__("must_fail")
        self.name, self.test, self.by_error = name, test, by_error

    def id(self) -> str:
        return f"without {self.name}: {name_of(self.test)}"

    def must_fail(self) -> None:
        result = unittest.TestResult()
        unittest.TestSuite([self.test]).run(result)
        for _, reason in result.skipped:
            self.skipTest(reason)
        if result.errors and not self.by_error:
            self.fail(f"the test has ended in an error:\n{result.errors[0][1]}")
        self.assertFalse(result.wasSuccessful(), "the test still passes")


class Result(unittest.TextTestResult):
    """Prints TAP.  A failure names its file, and a test that hangs is the last one named."""

    number = 0
    began = 0.0

    def line(self, test: unittest.TestCase, error: Any = None, remark: str = "") -> None:
        self.number += 1
        name = name_of(test)
        if error is None:
            print(f"ok {self.number} - {name} ({time.monotonic() - self.began:.1f} s){remark}")
        else:
            print(f"not ok {self.number} - {relative(file_of(test))}: {name}")
            print(textwrap.indent(error, "# ", lambda _: True), end="")
        sys.stdout.flush()

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.began = time.monotonic()
        print("#", name_of(test), flush=True)

    def addSuccess(self, test: unittest.TestCase) -> None:
        self.line(test)

    def addSkip(self, test: unittest.TestCase, reason: str) -> None:
        super().addSkip(test, reason)
        self.line(test, remark=f" # SKIP {reason}")

    def addFailure(self, test: unittest.TestCase, err: Any) -> None:
        super().addFailure(test, err)
        self.line(test, self.failures[-1][1])

    addError = addFailure

    def addSubTest(self, test: unittest.TestCase, subtest: unittest.TestCase, err: Any) -> None:
        if err is not None:
            self.addFailure(subtest, err)

    def printErrors(self) -> None:
        """They have been printed as they came."""


class Runner(unittest.TextTestRunner):
    resultclass = Result

    def __init__(self, **options: Any) -> None:
        options.update(stream=sys.stdout, verbosity=0)
        super().__init__(**options)


def main(**options: Any) -> NoReturn:
    """Runs the tests as unittest.main() does, so arguments and -k choose among them."""
    result = unittest.main(testRunner=Runner, exit=False, **options).result
    sys.exit(not result.wasSuccessful() or result.testsRun == 0)
