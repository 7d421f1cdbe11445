"""Decides when a memoized coroutine or an asynchronous view starts.

While Redis is asked, other tasks run, and may go on to another tenant.  So a coroutine starts late
only if its vary, scope and key read nothing but its arguments and context variables.  If objects
in those have changed by then, it gets copies from the time of its call.  Any other coroutine starts
at its call, as it would without a cache.
"""
import contextlib
import functools
from contextvars import Context, ContextVar, copy_context
from typing import Any, Awaitable, Callable, Iterator, Sequence, TypeVar

from ._interrupts import tolerated
from ._load import spoil
from ._names import Names
from ._options import Options, check_flag
from ._parts import ARGUMENTS, NEEDS_THREAD, Arguments, Part, spelling_of
from ._recorder import Recorder
from ._snapshot import CopyOf, Snapshot
from ._vary import Ask

T = TypeVar("T")

CHANGED = "Its vary, scope or arguments have changed between its call and its start."
OFF = "The cache is not enabled."
FIX = ("Keep the tenant in a ContextVar or an argument.  If it never changes during a call, set the"
       " option steady.")
UNSTEADY = f"Its vary or scope has changed in a way that no copy undoes.  {FIX}"
QUERIES = ("Its vary, scope or key runs a query, so later calls are cached without a check that its"
           " tenant stays the same.  Give each task its own objects, and set the option steady.")


class Start:
    """One call.  If it has an obstacle, the function must start at once."""

    def __init__(self, arguments: Arguments, obstacle: str = "",
                 variables: Sequence[ContextVar[Any]] = (), roots: Sequence[object] = ()) -> None:
        self.arguments, self.obstacle = arguments, obstacle
        self.context = {variable: variable.get(None) for variable in variables}
        self.snapshot = Snapshot([*self.context.values(), *roots])
        self.at_call: list[tuple[Part, str]] = []
        self.differing: set[str] = set()    # the options that have since given a key another value
        self.was_stopped = False            # a part came to a query, and may be half done

    def has_changed(self) -> bool:
        return self._spell(self.arguments) != [text for _, text in self.at_call]

    def changed_objects(self) -> list[int]:
        """As few as the parts need copies of, so that a lock or a client stays itself."""
        if not self.has_changed():
            return []
        needed = self.snapshot.changed()
        best = self._spell_restoring(needed)
        for each in needed[::-1]:       # holders last, since they are copied with what they hold
            fewer = [other for other in needed if other != each]
            if self._spell_restoring(fewer) == best:
                needed = fewer
        return needed

    def as_called(self, make_key: Callable[[tuple[Any, ...], dict[str, Any], Ask], T]) -> T:
        """Makes a key after the call, perhaps in a thread while other tasks run."""
        changed = self.changed_objects()
        while True:
            with self._with_copies(self.snapshot.restore(changed)) as arguments:
                key = make_key(*arguments, self._ask)
            if not (further := set(self.changed_objects()).difference(changed)):
                return key
            changed += further

    async def run(self, function: Callable[..., Awaitable[Any]]) -> Any:
        """Runs the function as it was called."""
        changed = []
        if self.has_changed():
            spoil(CHANGED, passing=True)
            changed = self.changed_objects()
        with self._with_copies(self.snapshot.restore(changed)) as (args, kwargs):
            return await function(*args, **kwargs)

    def _ask(self, give: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Checks the very value that goes into a key, since a tenant may go and come back."""
        value = give(*args, **kwargs)
        if not (known := [each for each in self.at_call if each[0].give is give]):
            return value
        (part, text), value = known[0], _unshared(value)
        if spelling_of(lambda: value) == text:
            return value
        with self._with_copies(self.snapshot.restore([*self.snapshot.states])) as arguments:
            if part.spell(arguments) == text:
                return part.value(arguments)
        self.differing.add(part.option)
        return value

    def _spell(self, arguments: Arguments) -> list[str]:
        return [part.spell(arguments) for part, _ in self.at_call]

    def _spell_restoring(self, objects: list[int]) -> list[str]:
        with self._with_copies(self.snapshot.restore(objects)) as arguments:
            return self._spell(arguments)

    @contextlib.contextmanager
    def _with_copies(self, copy_of: CopyOf) -> Iterator[Arguments]:
        args, kwargs = self.arguments
        tokens = [variable.set(copy_of(value)) for variable, value in self.context.items()
                  if copy_of(value) is not value]
        try:
            yield tuple(map(copy_of, args)), {name: copy_of(each) for name, each in kwargs.items()}
        finally:
            for token in tokens:
                token.var.reset(token)


class Starter:
    """The calls of one function.  Its parts that are no functions are fixed, or None."""

    def __init__(self, vary: Part, scope: Part, key: Part | None, steady: bool | None) -> None:
        self.has_tenant = vary.give is not None or scope.give is not None
        self.own = [part for part in (vary, scope, key) if part and callable(part.give)]
        self.key, self.steady = key, steady
        check_flag("steady", steady or False)
        self.obstacle = ""
        self.stopped: list[tuple[Part, bool]] = []      # and whether in an empty context
        # A scope that is no function counts as fixed, until it is seen to change.
        self.scope = Part("scope", lambda: None if callable(scope.give) else scope.give, False)
        self.first_scope = self.scope.spell(((), {}))

    def begin(self, options: Options, arguments: Arguments) -> Start:
        """Must be called before the call awaits anything."""
        if not options.enabled:
            return Start(arguments, OFF)
        is_steady = options.steady if self.steady is None else self.steady
        if self.scope.spell(arguments) != self.first_scope:
            self.obstacle = UNSTEADY
        if self.obstacle and not is_steady:
            return Start(arguments, self.obstacle)
        parts = [] if is_steady else self._parts(options)
        variables: list[ContextVar[Any]] = []
        stops = len(self.stopped)
        for part in [*parts] if self.is_told(options) else ():
            names = _names_of(part)
            if shared := _shared_by(names, functools.partial(self._spell, part, arguments)):
                return Start(arguments, f"Its {part.option} uses {shared}, which another task may"
                                        f" change while Redis is asked.  {FIX}")
            variables += names.context
            if names.unknown or names.has_local:
                variables += [each for each in copy_context() if "mlcache" not in each.name]
            if not (self.key or names.sources):     # a view's request is its own
                parts.remove(part)
        roots = [*arguments[0], *arguments[1].values()] if self.key else []
        start = Start(arguments, "", variables, roots)
        if self.key and not self.key.give:
            parts.append(ARGUMENTS)
        if start.snapshot.states:
            start.at_call = [(part, text) for part in parts
                             if (text := self._spell(part, arguments)) != NEEDS_THREAD]
        start.was_stopped = len(self.stopped) > stops
        return start

    def is_told(self, options: Options) -> bool:
        """A function with neither vary nor scope keeps its hits, whatever its key reads."""
        return self.has_tenant or options.vary is not None

    def note_change(self, recorder: Recorder, label: str) -> None:
        """A part has changed although no copy could undo that.  Only a clock may do so again."""
        recorder.refusals.tell_once(f"a call of {label} is not cached: {CHANGED}")
        if not any(_names_of(part).has_clock for part in self._parts(recorder.gateway.options)):
            self.obstacle = UNSTEADY

    def _spell(self, part: Part, arguments: Arguments, in_empty_context: bool = False) -> str:
        """A part is stopped only once, since that may leave its objects half changed."""
        if (part, in_empty_context) in self.stopped:
            return NEEDS_THREAD
        text = Context().run(part.spell, arguments) if in_empty_context else part.spell(arguments)
        if text == NEEDS_THREAD:
            self.stopped.append((part, in_empty_context))
        return text

    def _parts(self, options: Options) -> list[Part]:
        return [*([Part("vary", options.vary, False)] if callable(options.vary) else ()), *self.own]


def _unshared(value: Any) -> Any:
    """Copies plain data, so that no other task changes it before it is spelled.

    The copy of any other object may be spelled differently.
    """
    now = Snapshot([value])
    is_plain = all(type(each.original) in (dict, list, set, tuple) for each in now.states.values())
    return now.restore([*now.states])(value) if is_plain else value


def _names_of(part: Part) -> Names:
    with tolerated():       # a vary that is given by its name may not be found
        return Names(part.give)
    return Names(part)


def _shared_by(names: Names, spell: Callable[..., str]) -> str:
    """Names what the part may read outside its arguments and the context, if anything."""
    if names.variables:
        return ", ".join(names.variables)
    if not names.unknown:
        return "" if names.sources else ", ".join(names.lookups)
    if len(names.sources) > 1:      # the trial below cannot tell which of them reads the context
        return ", ".join(names.unknown)
    here = spell()
    if here == "None" and names.context:   # no tenant is set anywhere
        return ""
    needs_context = spell(in_empty_context=True) != here and spell() == here
    return "" if needs_context else ", ".join(names.unknown)
