"""Runs a part of test/sites: its main(), or else its tests in order, with TAP for output."""
import importlib
import os
import signal
import sys
import textwrap
import traceback

import world


def run_tests(part, wanted):
    tests = [(name, test) for name, test in vars(part).items()
             if name.startswith("test_") and (not wanted or name[5:] in wanted)]
    failed = not tests
    print(f"1..{len(tests)}")
    for number, (name, test) in enumerate(tests, 1):
        try:
            test()
            print(f"ok {number} - {name}")
        except Exception:
            failed = True
            print(f"not ok {number} - {name}")
            print(textwrap.indent(traceback.format_exc(), "# "), end="")
            if "SITES_GO_ON" not in os.environ:
                break
            world.heal()
    return not failed


def show_logs():
    for name, server in world.servers.items():
        lines = [line for line in server.log().splitlines()
                 if any(word in line for word in ("ERROR", "WARNING", "PANIC", "signal"))
                 and "publisher" not in line and "alert" not in line]
        for line in lines[-8:]:
            print(f"# {name}: {line}", file=sys.stderr)


def main(name, *arguments):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    good = False
    try:
        part = importlib.import_module(name)
        if hasattr(part, "main"):
            good = part.main(*map(int, arguments))
        else:
            good = run_tests(part, arguments)
    finally:
        if not good:
            show_logs()
        world.end()
    return not good


sys.exit(main(*sys.argv[1:]))
