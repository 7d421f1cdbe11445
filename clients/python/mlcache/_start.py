"""Decides when a memoized coroutine or an asynchronous view starts.

While Redis is asked, other tasks run, and may go on to another tenant.  So a coroutine starts late
only if its vary, scope and key read nothing but its arguments and context variables.  If objects
in those have changed by then, it gets copies from the time of its call.  Any other coroutine starts
at its call, as it would without a cache.
"""
import contextlib
from contextvars import Context, ContextVar, copy_context
from typing import Any, Awaitable, Callable, Iterator, NamedTuple, Sequence, TypeVar

from ._drivers import kind_of
from ._interrupts import let_through, tolerated
from ._load import spoil
from ._names import Names
from ._options import Options, check_flag
from ._snapshot import CopyOf, Snapshot
from ._stable import name_of, stable
from ._vary import Ask

T = TypeVar("T")
Arguments = tuple[tuple[Any, ...], dict[str, Any]]

CHANGED = "Its vary, scope or arguments have changed between its call and its start."
OFF = "The cache is not enabled."
FIX = ("Keep the tenant in a ContextVar or an argument.  If it never changes during a call, set the"
       " option steady.")
UNSTEADY = f"Its vary or scope has changed in a way that no copy undoes.  {FIX}"
# Django lets a part run its queries only in a thread, where the key is made later.
NEEDS_THREAD = "raises django.core.exceptions.SynchronousOnlyOperation"


class Part(NamedTuple):
    """A vary, scope or key."""

    option: str
    give: Any
    takes_arguments: bool

    def value(self, arguments: Arguments) -> Any:
        return self.give(*arguments[0], **arguments[1]) if self.takes_arguments else self.give()

    def spell(self, arguments: Arguments) -> str:
        return _spelling_of(lambda: self.value(arguments))


ARGUMENTS = Part("arguments", lambda *args, **kwargs: (args, kwargs), True)


class Start:
    """One call.  If it has an obstacle, the function must start at once."""

    def __init__(self, arguments: Arguments, obstacle: str = "", parts: Sequence[Part] = (),
                 variables: Sequence[ContextVar[Any]] = (), roots: Sequence[object] = ()) -> None:
        self.arguments, self.obstacle = arguments, obstacle
        self.context = {variable: variable.get(None) for variable in variables}
        self.snapshot = Snapshot([*self.context.values(), *roots])
        spelled = [(part, part.spell(arguments)) for part in parts if self.snapshot.states]
        self.at_call = [(part, text) for part, text in spelled if text != NEEDS_THREAD]

    def changed_objects(self) -> list[int]:
        """As few as the parts need copies of, so that a lock or a client stays itself."""
        if self._spell(self.arguments) == [text for _, text in self.at_call]:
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
        if changed := self.changed_objects():
            spoil(CHANGED, passing=True)
        with self._with_copies(self.snapshot.restore(changed)) as (args, kwargs):
            return await function(*args, **kwargs)

    def _ask(self, give: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Checks the very value that goes into a key, since a tenant may go and come back."""
        value = give(*args, **kwargs)
        if not (known := [each for each in self.at_call if each[0].give is give]):
            return value
        (part, text), value = known[0], _unshared(value)
        if _spelling_of(lambda: value) == text:
            return value
        with self._with_copies(self.snapshot.restore([*self.snapshot.states])) as arguments:
            return part.value(arguments) if part.spell(arguments) == text else value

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
        self.is_told = vary.give is not None or scope.give is not None
        self.own = [part for part in (vary, scope, key) if part and callable(part.give)]
        self.key, self.steady = key, steady
        check_flag("steady", steady or False)
        self.obstacle = ""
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
        # A function with neither vary nor scope keeps its hits, whatever its key reads.
        for part in parts if self.is_told or options.vary is not None else ():
            names = _names_of(part)
            if shared := _shared_by(part, names, arguments):
                return Start(arguments, f"Its {part.option} uses {shared}, which another task may"
                                        f" change while Redis is asked.  {FIX}")
            variables += names.context
            if names.unknown or names.has_local:
                variables += [each for each in copy_context() if "mlcache" not in each.name]
        if not self.key:    # a view, whose request is its own
            return Start(arguments, "", parts, variables)
        if not self.key.give:
            parts.append(ARGUMENTS)
        return Start(arguments, "", parts, variables, [*arguments[0], *arguments[1].values()])

    def note_change(self, options: Options) -> None:
        """A part has changed although no copy could undo that.  Only a clock may do so again."""
        if not any(_names_of(part).has_clock for part in self._parts(options)):
            self.obstacle = UNSTEADY

    def _parts(self, options: Options) -> list[Part]:
        return [*([Part("vary", options.vary, False)] if callable(options.vary) else ()), *self.own]


def _unshared(value: Any) -> Any:
    """Copies plain data, so that no other task changes it before it is spelled.

    The copy of any other object may be spelled differently.
    """
    now = Snapshot([value])
    is_plain = all(type(each.original) in (dict, list, set, tuple) for each in now.states.values())
    return now.restore([*now.states])(value) if is_plain else value


def _spelling_of(give: Callable[[], object]) -> str:
    try:
        return stable(give(), True, _identity, evaluates=False)
    except Exception as error:      # as when no tenant is set
        let_through(error)
        return "raises " + name_of(type(error))


def _identity(value: object) -> int:
    """Classes and connections have no spelling, and are never copied."""
    return id(value) if issubclass(type(value), type) or kind_of(value) else 0


def _names_of(part: Part) -> Names:
    with tolerated():       # a vary that is given by its name may not be found
        return Names(part.give)
    return Names(part)


def _shared_by(part: Part, names: Names, arguments: Arguments) -> str:
    """Names what the part may read outside its arguments and the context, if anything."""
    if names.variables:
        return ", ".join(names.variables)
    if not names.unknown:
        return "" if names.sources else ", ".join(names.lookups)
    if len(names.sources) > 1:      # the trial below cannot tell which of them reads the context
        return ", ".join(names.unknown)
    here = part.spell(arguments)
    if here == "None" and names.context:   # no tenant is set anywhere
        return ""
    needs_context = Context().run(part.spell, arguments) != here and part.spell(arguments) == here
    return "" if needs_context else ", ".join(names.unknown)
