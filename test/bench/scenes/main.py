"""Plays the scenes of a Django shop on each contestant, and prints a matrix of the harms."""
import argparse
import multiprocessing
import os
import signal
import sys
import traceback
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

import redis
from contestants import CONTESTANTS
from judge import judge
from matrix import MANUAL, Outcome, check, print_matrix, print_versions
from mlctest import name_unix_sockets
from scenes import SCENES
from servers import postgres_major
from sidecar import OLDEST_POSTGRES
from world import World, make_template

WORK = Path(os.environ["MLC_WORK"])
TEMPLATE = WORK / "template"


def play(run: int, scene: str, contestant: str, settings: list[str]) -> Outcome:
    try:
        with ExitStack() as cleanup:
            world = World(CONTESTANTS[contestant], WORK / f"{scene}-{contestant}-{run}", cleanup)
            cleanup.callback(world.remove_data)
            world.open(TEMPLATE, settings)
            count = SCENES[scene].play(world)
            harms = judge(world, SCENES[scene])
    except Exception:
        return Outcome(scene, contestant, {}, failure=traceback.format_exc())
    return Outcome(scene, contestant, harms, count)


def log(outcome: Outcome) -> None:
    lines = [f"{outcome.scene}, {outcome.contestant}: {outcome.letters}"]
    lines += [f"  {letter}: {evidence[:6]}" for letter, evidence in outcome.harms.items()]
    lines += (outcome.failure or "").splitlines()
    print(*(f"# {line}" for line in lines), sep="\n", file=sys.stderr)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="test/bench/scenes/run", description=__doc__)
    parser.add_argument("scenes", nargs="*", default=list(SCENES), metavar="SCENE",
                        help="all by default: " + ", ".join(SCENES))
    parser.add_argument("-c", dest="contestants", type=lambda names: names.split(","),
                        default=list(CONTESTANTS), help="all by default: " + ",".join(CONTESTANTS))
    parser.add_argument("-n", dest="runs", type=int, default=1, help="runs of each scene (1)")
    parser.add_argument("-j", dest="jobs", type=int, default=8, help="scenes at a time (8)")
    parser.add_argument("-s", dest="settings", action="append", default=[], metavar="SETTING",
                        help="a line for postgresql.conf, such as mlcache.synchronous_apply=on")
    parser.add_argument("--check", action="store_true",
                        help=f"print TAP, and fail if a cell is worse than in {MANUAL}")
    options = parser.parse_args()
    unknown = (set(options.scenes) - set(SCENES)) | (set(options.contestants) - set(CONTESTANTS))
    if unknown:
        parser.error(f"no such scene or contestant: {', '.join(sorted(unknown))}")
    return options


def main() -> bool:
    options = parse_arguments()
    if "sidecar" in options.contestants and postgres_major() < OLDEST_POSTGRES:
        print(f"# The contestant sidecar is left out, since it needs PostgreSQL {OLDEST_POSTGRES}"
              f" or later, and this is {postgres_major()}.", flush=True)
        options.contestants.remove("sidecar")
        if not options.contestants:
            return False
    # An exception lets each scene stop its servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    name_unix_sockets(redis)
    print_versions(options.contestants)
    make_template(TEMPLATE, options.settings)

    pool = ProcessPoolExecutor(options.jobs, multiprocessing.get_context("fork"))
    try:
        # The last scenes take longest, so they begin first.
        plays = [pool.submit(play, run, scene, contestant, options.settings)
                 for run in range(options.runs) for scene in reversed(options.scenes)
                 for contestant in options.contestants]
        for finished in as_completed(plays):
            log(finished.result())
    finally:
        pool.shutdown(cancel_futures=True)

    outcomes = [finished.result() for finished in plays]
    if options.check:
        return check(outcomes)
    print_matrix(outcomes, options.scenes, options.contestants)
    return not any(outcome.failure for outcome in outcomes)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
