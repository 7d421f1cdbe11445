"""Runs the jobs of test/check, a few at a time.

Each line of the input is "JOB STAGE LIMIT", with the seconds after which the job counts as hung.
A stage begins when the one before it has ended.  The jobs of stage 3 run one by one, and no
further stage runs after a failed build.  The record holds the jobs that have passed, also those
of earlier runs, which are then counted with this one's.  JOB@2 is a second run of JOB.
A job that fails may leave its servers' logs in MLC_LOGS, beside its own log.
"""
from __future__ import annotations

import argparse
import dataclasses
import os
import pathlib
import signal
import sys
import time
import traceback

from keeper import SIGNALS, end_with_parent, keep
from results import Result, explanation, judge, report

ALONE = 3
BUILD = "build"
PROGRESS = 30   # seconds of silence after which the running jobs are named


@dataclasses.dataclass
class Job:
    name: str
    stage: int
    limit: float
    log: pathlib.Path
    began: float = 0


class Queue:
    def __init__(self, step: str, record: pathlib.Path) -> None:
        self.step, self.record = step, record
        self.running: dict[int, Job] = {}
        self.started = 0
        record.touch()
        earlier = map(Result.decode, record.read_text().splitlines())
        self.results = {result.job: result for result in earlier}

    def start(self, job: Job) -> None:
        self.started += 1
        temporary = job.log.parent / str(self.started)
        temporary.mkdir()
        temporary.chmod(0o1777)
        job.began = time.monotonic()
        log = os.open(job.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        if pid := os.fork():
            os.close(log)
            self.running[pid] = job
            return
        succeeded = False
        try:
            os.setsid()     # Ctrl-C reaches only the queue.
            os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
            os.dup2(log, 1)
            os.dup2(log, 2)
            environment = {**os.environ, "TMPDIR": str(temporary),
                           "MLC_LOGS": str(job.log.with_suffix(".servers"))}
            succeeded = keep([self.step, job.name.partition("@")[0]], environment, job.limit)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(not succeeded)

    def finish(self, job: Job, succeeded: bool, cpu: float) -> None:
        log = job.log.read_text(errors="replace")
        result = self.results[job.name] = judge(job.name, log, succeeded)
        result.seconds, result.cpu = time.monotonic() - job.began, cpu
        print(result.line(), flush=True)
        if result.failed:
            print(explanation(log), flush=True)
        elif result.passed:
            with self.record.open("a") as record:
                print(result.encode(), file=record)

    def wait_for_one(self) -> None:
        while not (ended := os.wait4(-1, os.WNOHANG))[0]:
            heard = signal.sigtimedwait(SIGNALS, PROGRESS)
            if heard is None:
                print("  running:", ", ".join(f"{job.name} ({time.monotonic() - job.began:.0f} s)"
                                              for job in self.running.values()), flush=True)
            elif heard.si_signo != signal.SIGCHLD:
                raise KeyboardInterrupt
        pid, status, usage = ended
        self.finish(self.running.pop(pid), status == 0, usage.ru_utime + usage.ru_stime)

    def run(self, jobs: list[Job], slots: int) -> None:
        for job in jobs:
            while len(self.running) >= slots:
                self.wait_for_one()
            self.start(job)
        while self.running:
            self.wait_for_one()

    def stop(self) -> None:
        for pid in self.running:
            os.kill(pid, signal.SIGTERM)
        for pid in self.running:
            os.waitpid(pid, 0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--step", required=True, help="the program that runs a job")
    parser.add_argument("--slots", required=True, type=int, help="how many jobs run at once")
    parser.add_argument("--logs", required=True, type=pathlib.Path)
    parser.add_argument("--record", required=True, type=pathlib.Path)
    parser.add_argument("--if-passed", default="", help="the last advice of a run that passes")
    parser.add_argument("--if-failed", default="", help="that of one that fails")
    options = parser.parse_args()
    if options.slots < 1:
        parser.error("at least one job must run at a time")
    jobs = [Job(name, int(stage), float(limit), options.logs / f"{name.replace('/', '-')}.log")
            for name, stage, limit in map(str.split, filter(str.strip, sys.stdin))]

    began = time.monotonic()
    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)   # The keepers then end their jobs.
    end_with_parent()
    queue = Queue(options.step, options.record)
    if queue.results:
        print(f"{len(queue.results)} jobs have passed before, as {options.record} says", flush=True)
    try:
        for stage in sorted({job.stage for job in jobs}):
            queue.run([job for job in jobs if job.stage == stage],
                      1 if stage == ALONE else options.slots)
            if BUILD in queue.results and queue.results[BUILD].failed:
                print("mlcache is not installed, so no more jobs run")
                break
    except KeyboardInterrupt:
        return 130
    finally:
        queue.stop()
    results = list(queue.results.values())
    failed = any(result.failed for result in results)
    advice = options.if_failed if failed else options.if_passed
    print("", report(results, time.monotonic() - began, advice), sep="\n")
    return failed


sys.exit(main())
