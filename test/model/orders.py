"""Explores every order in which some processes can take their steps."""
from __future__ import annotations

import sys
from typing import Callable, Sequence, TypeVar

State = TypeVar("State")
Step = TypeVar("Step")


def ordered(keep: bool, *steps: Step) -> list[Step]:
    return list(steps if keep else reversed(steps))


def can_reach(processes: list[list[Callable[[State], State]]], start: State,
              is_wrong: Callable[[State], bool]) -> bool:
    todo = [((0,) * len(processes), start)]
    seen = set(todo)
    while todo:
        places, state = todo.pop()
        if is_wrong(state):
            return True
        after = {((*places[:i], place + 1, *places[i + 1:]), processes[i][place](state))
                 for i, place in enumerate(places) if place < len(processes[i])} - seen
        seen |= after
        todo += after
    return False


def report(rules: Sequence[str], is_right: Callable[[str], bool]) -> None:
    """Prints TAP for the model as it is and with each rule broken, and exits."""
    failures = 0
    for number, rule in enumerate(("", *rules), 1):
        passed = is_right(rule) == (not rule)
        failures += not passed
        print("ok" if passed else "not ok", number, "-",
              f"a read is wrong unless {rule}" if rule else "every read is right")
    print(f"1..{len(rules) + 1}")
    sys.exit(failures > 0)
