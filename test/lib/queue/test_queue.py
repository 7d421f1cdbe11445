"""The queue, with shell scripts for jobs."""
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import unittest

from mlctest import PATIENCE, main, until

HERE = pathlib.Path(__file__).resolve().parent
BURN = "import time\nwhile time.process_time() < 0.5: pass"


class Queue(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, jobs, slots=2, limit=PATIENCE, stages={}, under=(), more=()):
        logs = tempfile.mkdtemp(dir=self.dir)
        step = self.dir / "step"
        step.write_text(f"#!/bin/bash\ncd {self.dir}\ncase $1 in\n" + "".join(
            f"{name}) {script} ;;\n" for name, script in jobs.items()) + "esac\n")
        step.chmod(0o755)
        (self.dir / "jobs").write_text("".join(f"{name} {stages.get(name, 1)} {limit}\n"
                                               for name in jobs))
        with open(self.dir / "jobs") as lines:
            return self.enterContext(subprocess.Popen(
                [*under, sys.executable, HERE, "--step", step, "--slots", str(slots),
                 "--logs", logs, "--record", self.dir / "record", *more],
                stdin=lines, stdout=subprocess.PIPE, text=True))

    def ends_with(self, jobs, status, *last, **options):
        queue = self.start(jobs, **options)
        lines = queue.communicate()[0].splitlines()
        self.assertEqual((queue.returncode, lines[-len(last):]), (status, list(last)))
        return lines

    def pid(self):
        file = self.dir / "pid"
        return int(until(lambda: file.exists() and file.read_text().strip()))

    def test_counts(self):
        self.ends_with({"own": "echo 'ok 1'; echo '5 passed, 0 failed'", "silent": "true",
                        "partly": "echo 'skip: a (b)'; echo 'ran: c'", "not": "echo 'skip: d (e)'",
                        "tap": "echo 'ok 1'; echo 'ok 2 - x # SKIP why'; echo '  ok 1'"},
                       0, "skip: tap (why)", "8 passed, 0 failed")

    def test_a_file_that_is_skipped_whole_is_named(self):
        self.ends_with({"tap": "echo '1..0 # SKIP why'"},
                       0, "skip: tap (why)", "0 passed, 0 failed")

    def test_the_last_lines_name_what_has_failed(self):
        self.ends_with({"tap:1": "echo 'not ok 3 - t/1.pl: a case'; seq 500; exit 1", "next": ":"},
                       1, "not ok - tap:1: t/1.pl: a case", "1 passed, 1 failed")

    def test_the_advice_depends_on_the_verdict(self):
        more = "--if-passed", "go on", "--if-failed", "look"
        self.ends_with({"job": "echo oops; false"}, 1,
                       "look", "not ok - job: oops", "0 passed, 1 failed", more=more)
        self.ends_with({"job": "true"}, 0, "go on", "1 passed, 0 failed", more=more)

    def test_a_later_run_of_a_job_hides_no_failure(self):
        self.ends_with({"job": "echo oops; ! mkdir once", "job@2": "false"}, 1,
                       "not ok - job: oops", "1 passed, 1 failed", slots=1)

    def test_only_a_job_that_fails_keeps_its_logs(self):
        script = (f". {HERE}/../env.sh; mlc_work; cd $MLC_WORK; mkdir primary;"
                  " touch primary/log primary/table; echo oops; [ $1 = good ]")
        self.ends_with({"good": script, "bad": script}, 1, "1 passed, 1 failed")
        self.assertEqual([path.parts[-3:] for path in self.dir.glob("*/*/primary/*")],
                         [("bad.servers", "primary", "log")])

    def test_no_failure_is_lost(self):
        for script, why in (("echo '3 passed, 0 failed'; echo oops; exit 1", "oops"),
                            ("echo 'not ok 1 - a case'", "a case"),
                            ("echo '0 passed, 0 failed'", "ran no test"),
                            ("kill -9 $$", "failed without a word")):
            with self.subTest(script):
                self.ends_with({"job": script}, 1, f"not ok - job: {why}",
                               f"{3 * script.count('oops')} passed, 1 failed")

    def test_a_job_that_hangs_is_ended(self):
        self.ends_with({"job": "echo 'ok 1 - the last'; sleep 1000"}, 1,
                       "not ok - job: not finished after 1 s", "1 passed, 1 failed", limit=1)

    def test_what_is_left_running_fails_and_is_ended(self):
        queue = self.start({"job": "setsid sleep 1000 & echo $! >pid"})
        self.assertIn(f"not ok - job: left running: {self.pid()} sleep", queue.communicate()[0])
        self.assertRaises(ProcessLookupError, os.kill, self.pid(), 0)

    def test_the_cpu_time_of_orphans_counts(self):
        lines = self.ends_with({"job": f"setsid {sys.executable} -c '{BURN}' &"}, 0,
                               "1 passed, 0 failed")
        self.assertGreaterEqual(float(lines[0].split()[-4]), 0.5)

    def test_slots_and_stages(self):
        """Two jobs meet, a third starts only after one of them, and the next stage after all."""
        def meet(me, other):
            return f"touch {me}; until [ -e {other} ]; do sleep 0.01; done; touch {me}.ended"
        self.ends_with({"late": "ls a.ended b.ended c.ended", "a": meet("a", "b"),
                        "b": meet("b", "a"), "c": "compgen -G '?.ended' && touch c.ended"},
                       0, "4 passed, 0 failed", stages={"late": 2})

    def test_nothing_follows_a_failed_build(self):
        self.ends_with({"build": "echo error; false", "job": "true"}, 1,
                       "not ok - build: error", "0 passed, 1 failed", stages={"job": 2})

    def test_a_run_that_is_cut_off_leaves_only_its_record(self):
        shell = "bash", "-c", '"$@"; exit', "check"
        for number, under in (signal.SIGTERM, ()), (signal.SIGKILL, ()), (signal.SIGKILL, shell):
            with self.subTest(number, under=under):
                queue = self.start({"good": "echo '2 passed, 0 failed'", "bad": "false",
                                    "cut": "setsid sleep 1000 & echo $! >pid; wait"},
                                   slots=1, under=under)
                process = pathlib.Path(f"/proc/{self.pid()}")
                queue.send_signal(number)
                until(lambda: not process.exists())
                (self.dir / "pid").unlink()
                self.assertEqual({line.split("\t")[0] for line in
                                  (self.dir / "record").read_text().splitlines()}, {"good"})
        self.ends_with({"cut": "true"}, 0, "3 passed, 0 failed")


main()
