"""Days as text, days from seeds, and smaller days."""
import random
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Iterator

from postgres import MAJOR_VERSION
from promises import HOSTED_RESTART
from schema import HOSTED_RULES, SIDECAR_RULES, TABLES
from steps import STEPS

# Seeds take these kinds of world in turn, as far as this PostgreSQL can run them.
KINDS = ["plain", "locks", "large", "old", "sentinel", "cluster", "sidecar", "hosted"]
CAN_RUN_HOSTED = MAJOR_VERSION >= 18
# The generator places these steps itself.
PLACED = ["upgrade", "update_extension", "night"]
MORNING = ["upsert", "prepare", "upgrade"]


@dataclass
class Round:
    """Each step is NAME or NAME:ARGUMENT.  `expected` has the harms that must be seen."""

    steps: list[str]
    expected: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        return " => ".join([" ".join(self.steps), *self.expected])


@dataclass
class Day:
    kind: list[str]
    rounds: list[Round]
    seed: int = 0       # for the application's choices

    def __str__(self) -> str:
        return " | ".join([" ".join(self.kind), *map(str, self.rounds)])


def split(step: str) -> tuple[str, str]:
    name, _, argument = step.partition(":")
    return name, argument


def parse(text: str, seed: int = 0) -> Day:
    kind, *parts = " ".join(text.split()).split("|")
    day = Day(kind.split(), [], seed)
    for part in parts:
        words, *expected = map(str.strip, part.split("=>"))
        for name, _ in map(split, words.split()):
            if name not in STEPS or not STEPS[name].fits(day.kind):
                raise ValueError(f'the world "{kind.strip()}" has no step "{name}"')
        day.rounds.append(Round(words.split(), expected))
    return day


def read_list(name: str) -> list[Day]:
    """In a file of lists/, an empty line ends a day, and # begins a comment."""
    text = re.sub(r"(?m)^#.*\n", "", Path("lists", name).read_text())
    return [parse(part) for part in text.split("\n\n") if part.strip()]


def choose_kind(seed: int, main: str, dice: random.Random) -> list[str]:
    possible = [each for each in KINDS if each != "hosted" or CAN_RUN_HOSTED]
    main = main or possible[seed % len(possible)]
    kind = [dice.choice(["aof", "rdb"])] + ([] if main == "plain" else [main])
    if main == "hosted":
        kind += ["cluster"] if dice.random() < 0.4 else []
    elif main != "sidecar":
        chances = {"standby": 0.5, "least": 0.25, "locks": 0.25}
        kind += [word for word, p in chances.items() if dice.random() < p and word != main]
        kind += ["terms"] if main == "plain" and dice.random() < 0.5 else []
    return kind


def choose_step(name: str, kind: list[str], busy: list[str], dice: random.Random) -> str:
    """Prefers the day's busy tables, so that steps meet."""
    tables = HOSTED_RULES if "hosted" in kind else SIDECAR_RULES if "sidecar" in kind else TABLES
    arguments = [each for each in STEPS[name].on if each not in TABLES or each in tables]
    argument = dice.choice([each for each in arguments if each in busy] or arguments)
    return f"{name}:{argument}" if argument else name


def put_in_order(steps: list[str], kind: list[str]) -> list[str]:
    """Puts the steps that need delivery before those that interrupt it.

    Of the steps that do both, a round can have only one.
    """
    def is_calm(step: str) -> bool:
        return STEPS[split(step)[0]].calm

    def interrupts(step: str) -> bool:
        return STEPS[split(step)[0]].promise(kind).interrupts

    if not any(map(is_calm, steps)):
        return steps
    both = [step for step in steps if interrupts(step) and is_calm(step)]
    last = [step for step in steps if interrupts(step) and not is_calm(step)]
    return [step for step in steps if not interrupts(step)] + both[:1] + last


def weight_of(name: str, kind: list[str]) -> int:
    """The steps that only this kind of world has are what it is played for.

    Many of a hosted world's steps purge all keys, and so would hide what a restart has missed.
    """
    if "hosted" in kind:
        return 3 if STEPS[name].hosted == HOSTED_RESTART or STEPS[name].needs == "cluster" else 1
    return 4 if STEPS[name].needs in set(KINDS) & set(kind) else 1


def generate(seed: int, only: str = "", main: str = "") -> Day:
    """`only` is a pattern for the names of the steps, and `main` is one of KINDS."""
    dice = random.Random(seed)
    kind = choose_kind(seed, main, dice)
    names = [name for name, step in STEPS.items()
             if step.fits(kind) and name not in PLACED and re.search(only, name)]
    weights = [weight_of(name, kind) for name in names]
    busy = dice.sample(TABLES, 3)
    rounds = []
    for _ in range(dice.randint(4, 7) if names else 0):
        chosen = dice.choices(names, weights, k=dice.randint(1, 3))
        # A step that stays open would wait for its own twin.
        rounds.append([choose_step(name, kind, busy, dice) for name in dict.fromkeys(chosen)])
    if "old" in kind and rounds:
        # The last release has faults that are mended since, so it gets only the morning.
        dice.choice(rounds).append("update_extension")
        rounds.insert(0, [choose_step(name, kind, busy, dice) for name in MORNING])
    ordered = [Round(put_in_order(each, kind)) for each in rounds]
    return Day(kind, [*ordered, Round(["night"])], seed)


def smaller(day: Day) -> Iterator[Day]:
    """Yields days with fewer steps or a simpler world, the boldest cuts first."""
    if "old" not in day.kind:
        for count in range(1, min(3, len(day.rounds))):
            yield Day(day.kind, day.rounds[-count:], day.seed)
    for index in reversed(range(len(day.rounds))):
        for step in day.rounds[index].steps:
            rest = Round([other for other in day.rounds[index].steps if other != step])
            rounds = [*day.rounds[:index], *([rest] if rest.steps else []), *day.rounds[index + 1:]]
            # Without the upgrade, the day would find the faults of the last release.
            if rounds and step != "upgrade":
                yield Day(day.kind, rounds, day.seed)
    for word in day.kind[1:]:
        kind = [other for other in day.kind if other != word]
        if all(STEPS[split(step)[0]].fits(kind) for each in day.rounds for step in each.steps):
            yield Day(kind, day.rounds, day.seed)
