"""What a view leaves on its request for the middleware.

A hit repeats a deletion or a None.  Any other value may be one visitor's own, such as a new token,
and middleware may need it for only some requests.  So the page is not cached.

Frameworks also pass objects and private memos to themselves in this way.  A hit omits such an
attribute, until somebody is seen to read it after the view.
"""
import functools
import weakref
from typing import Any, Callable

from .. import _codec
from .._stable import name_of
from ._inputs import ABSENT, OF_THE_VISITOR, Watch

ATTRIBUTES = "__dict__"
# Django and Wagtail set these to True or False, whoever the visitor is.
FLAGS = ("csrf_processing_done", "is_preview", "in_preview_panel")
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
            # A cached property fills itself.  An assignment that has changed nothing may do so in
            # another request, unless the old value is among the page's inputs.
            changed = {key for key in changed
                       if key in watch.assigned or not hasattr(watch.kind, key)}
            changed |= {key for key in watch.assigned if "attribute:" + key not in watch.names}
        for key in changed:
            if key not in after:
                effects.append([holder, key])
            elif after[key] is None or key in FLAGS and type(after[key]) is bool:
                effects.append([holder, key, after[key]])
            elif holder == ATTRIBUTES and _is_dispensable(key, after[key]):
                continue
            elif holder == ATTRIBUTES and key not in needed and _may_omit(watch, key, after[key]):
                omitted.append(key)
            else:
                raise TypeError(f"it sets {key} on its request, which a hit would not do")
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

    def delete_attribute(request: Any, name: str) -> None:
        if name in names:
            request._mlcache_on_read(name)
        kind.__delattr__(request, name)

    return type(kind.__name__, (kind,), {"__getattribute__": get_attribute,
                                         "__delattr__": delete_attribute, "__slots__": ()})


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


def _may_omit(watch: Watch, name: str, value: object) -> bool:
    if name in watch.attributes or name in OF_THE_VISITOR:
        return False
    is_memo = name.startswith("_") and "attribute:" + name in watch.names
    return is_memo or not is_storable(value)


def _is_dispensable(name: str, value: Any) -> bool:
    """Can those who read the attribute do without it?

    isinstance() or a look at an attribute would evaluate a lazy object.
    """
    if name in OF_THE_VISITOR:      # Django REST framework sets an anonymous user of its own
        return "django.contrib.auth.models.AnonymousUser" in map(name_of, type(value).__mro__)
    if issubclass(type(value), weakref.ref):    # as Sentry leaves; nobody can rely on its object
        return True
    return name == "_files"
