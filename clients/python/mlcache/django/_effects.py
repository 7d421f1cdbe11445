"""What a view leaves on its request for the middleware.  A hit leaves the same.

Frameworks also pass objects to themselves in this way, which cannot be stored.  A hit omits such
an attribute, until somebody is seen to read it after the view.
"""
import functools
import weakref
from typing import Any, Callable

from .. import _codec
from ._inputs import ABSENT, OF_THE_VISITOR, Watch

ATTRIBUTES = "__dict__"
# Which dictionary of the request, the key, and the new value unless the key was deleted.
Effect = list[Any]


def effects_of(watch: Watch, needed: set[str]) -> tuple[list[Effect], list[str]]:
    """Returns what a hit repeats, and the attributes that it omits, none of which is needed.

    Raises TypeError, which says what the view has done, if a hit could not do that.
    """
    request, effects, omitted = watch.request, [], []
    for holder in ATTRIBUTES, "META", "COOKIES":
        before = watch.attributes if holder == ATTRIBUTES else getattr(watch.before, holder)
        after = getattr(request, holder)
        changed = {key for key in {*before, *after}
                   if before.get(key, ABSENT) is not after.get(key, ABSENT)}
        if holder == ATTRIBUTES:
            # A cached property fills itself.  An assignment counts even if it has changed nothing.
            changed = {key for key in changed if not hasattr(watch.kind, key)} | watch.assigned
        for key in changed:
            if key not in after:
                effects.append([holder, key])
            elif is_storable(after[key]):
                effects.append([holder, key, after[key]])
            elif holder == ATTRIBUTES and _is_dispensable(watch, key, after[key]):
                continue
            elif holder == ATTRIBUTES and key not in {*needed, *before, *OF_THE_VISITOR}:
                omitted.append(key)
            else:
                raise TypeError(f"it sets {key} on its request, to an object that cannot be stored")
    return effects, sorted(omitted)


def report_reads(request: Any, names: list[str], on_read: Callable[[str], None]) -> None:
    """From now on, on_read is given the name whenever one of these attributes is read."""
    kind: Any = type(request)
    request._mlcache_on_read = on_read
    request.__class__ = _reporting_class(kind, tuple(names))


@functools.lru_cache(maxsize=1000)
def _reporting_class(kind: Any, names: tuple[str, ...]) -> type:
    def get_attribute(request: Any, name: str) -> Any:
        if name in names:
            request._mlcache_on_read(name)
        return kind.__getattribute__(request, name)

    return type(kind.__name__, (kind,), {"__getattribute__": get_attribute, "__slots__": ()})


def repeat(effects: list[Effect], request: Any) -> None:
    for holder, key, *value in effects:
        if value:
            getattr(request, holder)[key] = value[0]
        else:
            getattr(request, holder).pop(key, None)


def is_storable(value: object) -> bool:
    try:
        _codec.dumps(value)
    except (TypeError, RecursionError):
        return False
    return True


def _is_dispensable(watch: Watch, name: str, value: Any) -> bool:
    """Can those who read the attribute do without it?"""
    if name in OF_THE_VISITOR:      # Django REST framework sets an anonymous user of its own
        return not getattr(value, "is_authenticated", True)
    if isinstance(value, weakref.ref):      # as Sentry leaves one; nobody can rely on its object
        return True
    was_missed = "attribute:" + name in watch.names and name not in watch.attributes
    is_memo = name.startswith("_") and was_missed
    return is_memo or name == "_files"
