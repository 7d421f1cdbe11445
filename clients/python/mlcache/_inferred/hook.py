"""The hook of a load whose key is inferred: it traces the load, and judges what was seen."""
import contextlib
from typing import Any, ContextManager

from .._advice import advise
from .._load import Load
from .._refusals import Refusals
from . import UNTOLD
from .ambient import Watch

UNTRACED = "It was not traced, since its last loads could not be cached."
IN_VAIN = 10        # loads in a row that are not cached, after which the next is not traced


class Inference:
    """A Hook.  watch is None under a scope, which stands for all that a trace would find."""

    def __init__(self, refusals: Refusals, label: str, watch: Watch | None) -> None:
        self.refusals, self.label, self.watch = refusals, label, watch
        self.is_blind = bool(watch) and refusals.is_failing(label, IN_VAIN)
        self.trace = None if self.is_blind else watch

    def found(self) -> None:
        advise(UNTOLD)

    def around(self, load: Load) -> ContextManager[None]:
        return self.trace.tracing(load) if self.trace else contextlib.nullcontext()

    def before_statement(self, load: Load) -> None:
        if self.trace:
            self.trace.check(load)

    def before_orm_query(self, load: Load, session: Any) -> None:
        if session.info and self.watch and not self.watch.has_sources:
            load.spoil("It uses a Session that has info, and neither names it nor has a scope.")

    def before_storing(self, load: Load) -> None:
        if self.is_blind:
            self.refusals.succeeded(self.label)
            load.spoil(UNTRACED, passing=True)
