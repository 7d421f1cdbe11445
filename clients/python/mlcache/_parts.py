"""A vary, scope or key, and the spelling by which its values at two moments are compared."""
import threading
from typing import Any, Callable, NamedTuple

from ._drivers import kind_of
from ._interrupts import let_through
from ._stable import is_lazy, is_promise, is_unevaluated, name_of, stable

Arguments = tuple[tuple[Any, ...], dict[str, Any]]

NEEDS_THREAD = "needs a thread"


class _Spelling(threading.local):
    is_under_way = False
    is_stopped = False      # also if the application has caught _NeedsThread


_spelling = _Spelling()


class _NeedsThread(BaseException):
    """It is no Exception, since the application may take one for a failed login, and keep that."""


class Part(NamedTuple):
    option: str
    give: Any
    takes_arguments: bool

    def value(self, arguments: Arguments) -> Any:
        return self.give(*arguments[0], **arguments[1]) if self.takes_arguments else self.give()

    def spell(self, arguments: Arguments) -> str:
        return spelling_of(lambda: self.value(arguments))


ARGUMENTS = Part("arguments", lambda *args, **kwargs: (args, kwargs), True)


def stop_spelling() -> None:
    """A framework calls this before it refuses a query in the event loop."""
    if _spelling.is_under_way:
        _spelling.is_stopped = True
        raise _NeedsThread


def spelling_of(give: Callable[[], object]) -> str:
    try:
        _spelling.is_under_way, _spelling.is_stopped = True, False
        text = stable(give(), True, _identity, is_hidden=_counts_as_itself)
    except _NeedsThread:
        return NEEDS_THREAD
    except Exception as error:      # as when no tenant is set
        let_through(error)
        text = "raises " + name_of(type(error))
    finally:
        _spelling.is_under_way = False
    return NEEDS_THREAD if _spelling.is_stopped else text


def _counts_as_itself(value: Any) -> bool:
    """A lazy object is the same before and after its first use."""
    kind: Any = type(value)
    return is_unevaluated(value) if is_promise(kind) else is_lazy(kind)


def _identity(value: object) -> int:
    """Classes, lazy objects and connections have no spelling, and are never copied."""
    kind: Any = type(value)
    return id(value) if issubclass(kind, type) or is_lazy(kind) or kind_of(value) else 0
