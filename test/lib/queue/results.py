"""What the log of a job says, and the report of a run.

A job counts what its last line "N passed, M failed" says.  Without one, its lines of TAP are
counted, and a job that has neither is one test.  A line "not ok ..." names what has failed.
"skip: NAME (reason)" and "ran: NAME (details)" are repeated at the end of the run.
"""
from __future__ import annotations

import dataclasses
import re

COUNT = re.compile(r"^(\d+) passed, (\d+) failed$", re.M)
SKIPPED = re.compile(r"^ok \d+.*# skip *(.*)", re.M | re.I)
SKIPPED_WHOLE = re.compile(r"^1\.\.0 # skip *(.*)", re.M | re.I)
FAILURE = re.compile(r"not ok\b[ \d:-]*(?!.*# TODO)(.*)")


@dataclasses.dataclass
class Result:
    job: str
    passed: int = 0
    failed: int = 0
    seconds: float = 0
    cpu: float = 0
    notes: list[str] = dataclasses.field(default_factory=list)
    failures: list[str] = dataclasses.field(default_factory=list)

    def line(self) -> str:
        word = "FAILED" if self.failed else "ok" if self.passed else "skipped"
        return (f"{self.job:26} {word:7} {self.passed:5} passed {self.failed:3} failed"
                f" {self.seconds:5.0f} s {self.cpu:7.1f} s of CPU")

    def encode(self) -> str:
        return "\t".join(map(str, [self.job, self.passed, self.seconds, self.cpu, *self.notes]))

    @staticmethod
    def decode(line: str) -> Result:
        job, passed, seconds, cpu, *notes = line.split("\t")
        return Result(job, int(passed), 0, float(seconds), float(cpu), notes)


def judge(job: str, log: str, succeeded: bool) -> Result:
    lines = log.splitlines()
    skips = SKIPPED.findall(log)
    reasons = set(skips) if len(set(skips)) <= 3 else {f"{len(skips)} tests, as its log says"}
    reasons.update(SKIPPED_WHOLE.findall(log))
    result = Result(job, notes=[f"skip: {job} ({reason})" for reason in reasons])
    result.notes += [line for line in lines if line.startswith(("skip: ", "ran: "))]
    failures = [found[1] for line in lines if (found := FAILURE.match(line))]
    is_skipped = bool(result.notes) and all(note.startswith("skip: ") for note in result.notes)

    if counts := COUNT.findall(log):
        result.passed, result.failed = map(int, counts[-1])
    elif re.search(r"^((not )?ok \d+|1\.\.0)", log, re.M):
        result.passed = len(re.findall(r"^ok \d+", log, re.M)) - len(skips)
        result.failed = len(failures)
    else:
        result.passed = int(succeeded and not is_skipped)

    if succeeded and not (result.passed or result.failed or is_skipped):
        result.failed, failures = 1, ["ran no test"]
    if not succeeded:
        result.failed = max(result.failed, 1)
    if result.failed:
        said = [line for line in lines if line.strip() and not COUNT.match(line)
                and not line.startswith("kept: ")]
        result.failures = failures or said[-3:] or ["failed without a word"]
    return result


def explanation(log: str) -> str:
    """Returns the failed tests with the comments that follow them, and the end of the log."""
    lines = [line[:1000] for line in log.splitlines()]
    shown: list[str] = []
    failing = False
    for line in lines[:-150]:
        failing = line.lstrip().startswith("not ok") or failing and line.startswith(("#", " "))
        if failing and len(shown) < 80:
            shown.append(line)
    shown += [line for line in lines[-150:] if not line.startswith("ok ")]
    # The indent keeps a check that runs this one from counting these lines.
    return "\n".join("  " + line for line in shown)


def step_of(job: str) -> str:
    form, _, rest = job.partition("@")[0].partition(":")
    return f"{form}:{step_of(rest)}" if form in ("long", "sanitize") else form


def report(results: list[Result], seconds: float, advice: str) -> str:
    """Returns the sums of each step, the notes, and last what has failed."""
    steps: dict[str, Result] = {}
    for result in results:
        total = steps.setdefault(step_of(result.job), Result(step_of(result.job)))
        total.passed += result.passed
        total.failed += result.failed
        total.seconds += result.seconds
        total.cpu += result.cpu
    lines = [total.line() for total in sorted(steps.values(), key=lambda total: -total.cpu)]
    lines.append(f"{seconds:.0f} s in all, {sum(each.cpu for each in results):.0f} s of CPU")
    lines += sorted({note for result in results for note in result.notes})
    lines += advice.splitlines()
    lines += [f"not ok - {result.job}: {failure[:300]}"
              for result in results for failure in result.failures[:5]]
    lines.append(f"{sum(each.passed for each in results)} passed, "
                 f"{sum(each.failed for each in results)} failed")
    return "\n".join(lines)
