"""The CPU time of a server, for benchmarks."""
from pathlib import Path


def cpu(pid: str) -> dict[str, float]:
    """The seconds of a process and its living children, by pid."""
    found = {}
    for each in pid, *Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        try:
            found[each] = int(Path(f"/proc/{each}/schedstat").read_text().split()[0]) / 1e9
        except (FileNotFoundError, ProcessLookupError):     # an autovacuum worker has ended
            continue
    return found


def cpu_since(pid: str, before: dict[str, float]) -> float:
    return sum(now - before.get(each, 0) for each, now in cpu(pid).items())
