"""What a step is, and the ways to define one."""
from dataclasses import dataclass
from typing import Callable, Sequence

from promises import Promise, promise_of
from world import World

# The second argument is mostly a table.
Action = Callable[[World, str], object]


@dataclass(frozen=True)
class Step:
    action: Action
    # The first words of its row in the manual's table, and of its rows beside a sidecar with a
    # file of lines and with a JSON file.  Where a step has no row, it is not played.
    operation: str
    sidecar: str
    hosted: str
    # The arguments to choose from.
    on: Sequence[str]
    # What the world must be: a word of its kind, "single" for a Redis without Sentinel or a
    # cluster, or "unsharded" for any but a cluster.
    needs: str
    # Whether it needs delivery to work, and so comes before the round's interruptions.
    calm: bool
    # Whether it may wait for open transactions.  If not, they stay open however long it takes.
    may_wait: bool

    def row(self, kind: list[str]) -> str:
        if "hosted" in kind:
            return self.hosted
        return self.sidecar if "sidecar" in kind else self.operation

    def promise(self, kind: list[str]) -> Promise:
        return promise_of(self.row(kind))

    def fits(self, kind: list[str]) -> bool:
        traits = {"", *kind}
        if "cluster" not in kind:
            traits.add("unsharded")
            if "sentinel" not in kind:
                traits.add("single")
        return bool(self.row(kind)) and self.needs in traits


STEPS: dict[str, Step] = {}


def step(operation: str, on: Sequence[str] = ("",), *, sidecar: str = "",
         hosted: str | None = None, needs: str = "", calm: bool = False, may_wait: bool = True,
         name: str = "") -> Callable[[Action], Action]:
    """Makes a function a step, by default of the function's name.

    Unless `hosted` is given, the step has the same row beside both kinds of sidecar.
    """
    def define(action: Action) -> Action:
        STEPS[name or action.__name__] = Step(
            action, operation, sidecar, sidecar if hosted is None else hosted,
            on, needs, calm, may_wait)
        return action
    return define


def statements(name: str, operation: str, on: Sequence[str], *transactions: str,
               sidecar: str = "", hosted: str | None = None, needs: str = "") -> None:
    """Defines a step in which the application's role runs SQL.  {t} stands for the table."""
    @step(operation, on, sidecar=sidecar, hosted=hosted, needs=needs, name=name)
    def run(world: World, table: str) -> None:
        for sql in transactions:
            world.sql(sql.replace("{t}", table))
