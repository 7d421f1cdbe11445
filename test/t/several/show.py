"""Traffic, a partition and its healing, with a line a second."""
import time

from traffic import DIGEST, Writer, five_sites, stop, verdicts
from world import heal, partition, settle


def line(group, phase):
    counters = [site("SELECT coalesce(sum(n), 0) FROM counter") for site in group]
    lag = group[0]("SELECT max(lag) FROM mlcache.sites").total_seconds()
    conflicts = group[0]("SELECT count(*) FROM mlcache.conflicts")
    equal = len({site(DIGEST) for site in group}) == 1
    print(f"{phase:24}", *(f"{n:>7}" for n in counters), f"{lag:7.1f} s {conflicts:10}",
          " all equal" if equal else "")


def watch(group, phase, seconds):
    for _ in range(seconds):
        time.sleep(1)
        line(group, phase)


def main(seconds=6):
    print("Starting five PostgreSQL and five Redis.  The clocks of fra and sfo are 30 s apart.")
    group = five_sites()
    writers = [Writer(site) for site in group]
    print(f"\n{'sum of the counters at':24}", *(f"{site.name:>7}" for site in group),
          f"{'lag':>9} {'conflicts':>10}")
    watch(group, "connected", seconds)
    partition(group[:2], group[2:])
    watch(group, "ams fra | nyc sfo syd", seconds)
    heal()
    watch(group, "healed", seconds)
    stop(writers)
    settle(group)
    line(group, "no more writes")
    print()
    results = list(verdicts(group, writers))
    for good, what in results:
        print("ok    " if good else "FAILED", what)
    return all(good for good, _ in results)
