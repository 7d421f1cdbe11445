"""Spells arguments and parameters for a key: by type and value, the same in every process."""
import collections
import contextlib
import datetime
import decimal
import enum
import fractions
import functools
import hashlib
import inspect
import ipaddress
import pathlib
import sys
import uuid
import weakref
from typing import Any, Callable, ItemsView, cast

Form = Callable[[Any], object]


def _real(kind: type) -> Any:
    """While freezegun has frozen the time, the module datetime has subclasses of its own."""
    return next(base for base in kind.__mro__ if base.__module__ == "datetime")


REAL = {name: _real(getattr(datetime, name)) for name in ("date", "datetime")}
BY_REPR = {type(None), bool, int, float, complex, str, bytes, bytearray, range, decimal.Decimal,
           fractions.Fraction, REAL["date"], datetime.timedelta, uuid.UUID, type(...),
           ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network,
           ipaddress.IPv6Network, ipaddress.IPv4Interface, ipaddress.IPv6Interface}
LAZY = {"django.utils.functional.LazyObject", "django.utils.functional.Promise"}
# Where Pydantic 1 and 2 define the types of fields, such as HttpUrl and SecretStr.
OF_PYDANTIC = {f"{package}.{module}" for package in ("pydantic", "pydantic.v1")
               for module in ("networks", "types", "color")}
CORE_URLS = ("pydantic_core._pydantic_core.Url", "pydantic_core._pydantic_core.MultiHostUrl")
MOST_KEPT = 1000

_tokens: dict[int, str] = {}                # by the id of a living object
_kept: dict[int, tuple[object, str]] = {}   # the same for those that take no weak reference


class Opaque(TypeError):
    """A value holds something that has no spelling, so a call with it runs uncached."""


def name_of(named: Any) -> str:
    return f"{named.__module__}.{named.__qualname__}"


def digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:32]


def is_named(kind: type) -> bool:
    """Does its name lead to this class?"""
    found: Any = sys.modules.get(kind.__module__)
    for name in kind.__qualname__.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found is kind or kind.__module__ == "builtins"


def token(value: object) -> str:
    """Stands for this very object, so no other process shares it, unless by a fork."""
    if known := _tokens.get(id(value)):
        return known
    try:
        weakref.finalize(value, functools.partial(_tokens.pop, id(value), None))
    except TypeError:
        if len(_kept) >= MOST_KEPT:
            _kept.clear()
        return _kept.setdefault(id(value), (value, uuid.uuid4().hex))[1]
    return _tokens.setdefault(id(value), uuid.uuid4().hex)


@functools.lru_cache(maxsize=1000)
def slots_of(kind: Any) -> dict[str, Any]:
    """Those of paths and UUIDs only repeat their text."""
    return {name: slot for base in reversed(kind.__mro__) if "__slots__" in vars(base)
            and base.__module__.split(".")[0] not in ("pathlib", "uuid")
            for name, slot in vars(base).items() if inspect.ismemberdescriptor(slot)}


def items_of(shared: Any) -> ItemsView[Any, Any]:
    """Those of a dict that others may change.  list(d.items()) can collect, and so let them in."""
    return cast(dict[Any, Any], shared).copy().items()


def state_of(value: object) -> dict[str, Any]:
    """An object's attributes, whatever __getattr__() of its class would say."""
    kind: Any = type(value)
    state = dict(object.__getattribute__(value, "__dict__")) if kind.__dictoffset__ else {}
    for name, slot in slots_of(kind).items():
        with contextlib.suppress(AttributeError):   # it is not set
            state[name] = slot.__get__(value)
    return state


def is_model(kind: type) -> bool:
    """Is it a model of Pydantic 1 or 2?"""
    return any(name_of(base) in ("pydantic.main.BaseModel", "pydantic.v1.main.BaseModel")
               for base in kind.__mro__)


def is_field_type(kind: type) -> bool:
    """Is it one that Pydantic has for the values of fields?"""
    return any(base.__module__ in OF_PYDANTIC for base in kind.__mro__)


@functools.lru_cache(maxsize=1000)
def is_lazy(kind: Any) -> bool:
    return not LAZY.isdisjoint(map(name_of, kind.__mro__))


def is_promise(kind: Any) -> bool:
    """Is it made by lazy(), and so evaluated at each use?"""
    return is_lazy(kind) and kind.__name__ == "__proxy__"


def is_unevaluated(value: Any) -> bool:
    """Would its spelling run code of the application?  Django's own lazy texts and URLs do not."""
    kind: Any = type(value)
    if not is_lazy(kind):
        return False
    if is_promise(kind):    # it shows its function only to pickle
        module = getattr(value.__reduce__()[1][0], "__module__", "")
        return not str(module).startswith(("django.utils.", "django.urls."))
    return type(state_of(value).get("_wrapped")) is object


def _moment(value: Any) -> object:
    """Two zones with the same offset and abbreviation now may differ at another time."""
    zone = value.tzinfo
    if repr(zone) == object.__repr__(zone):     # it shows only an address
        zone = type(zone), state_of(zone)
    return value.isoformat(), value.fold, value.tzname(), repr(zone)


def _range(value: Any) -> object:
    return value.lower, value.upper, value.lower_inc, value.upper_inc, value.isempty


# The content of an instance of such a class.  The attributes of a subclass count beside it.
CONTENTS: dict[type, Form] = {
    str: str.__str__, int: int.__int__, float: float.__float__, bytes: bytes, memoryview: bytes,
    tuple: lambda value: [getattr(value, "_fields", None), *tuple.__iter__(value)],
    list: list.copy, set: set, frozenset: set,
    dict: lambda value: list(dict.items(value)),    # items() of a multidict leaves values out
    collections.OrderedDict: lambda value: list(collections.OrderedDict.items(value)),
    collections.defaultdict: lambda value: (list(dict.items(value)), value.default_factory),
    collections.deque: lambda value: (value.maxlen, *value),
    REAL["datetime"]: _moment, datetime.time: _moment, REAL["date"]: REAL["date"].isoformat,
    datetime.timedelta: datetime.timedelta.__pos__,
    uuid.UUID: str, pathlib.PurePath: str, decimal.Decimal: decimal.Decimal,
}
# All that stands for an instance of a class or of its subclasses.  A library's class is given by
# name, so that the library need not be imported.
FORMS: dict[type | str, Form] = {
    enum.Enum: lambda value: value.value,
    "pydantic.networks._BaseUrl": str, **dict.fromkeys(CORE_URLS, str),
    "psycopg2._json.Json": lambda value: value.dumps(value.adapted),
    "psycopg2.extensions.Binary": lambda value: value.adapted,
    "psycopg2.extras.Inet": lambda value: value.addr,
    "psycopg2._range.Range": _range,
    "psycopg.types.json._JsonWrapper":
        lambda value: value.dumps(value.obj) if getattr(value, "dumps", None) else value.obj,
    "psycopg.dbapi20.Binary": lambda value: value.obj,
    "psycopg.types.range.Range": _range,
    "psycopg.types.multirange.Multirange": list,
    "asyncpg.types.Range": _range,
}


def refuse(value: object) -> object:
    if issubclass(type(value), type):
        kind: Any = value
        return name_of(kind) if is_named(kind) else token(kind)
    raise TypeError(f"{name_of(type(value))} has no stable form")


def stable(value: Any, ordered: bool = False, other: Form = refuse,
           named: Callable[[type], str] = name_of,
           is_hidden: Callable[[Any], bool] | None = None) -> str:
    """other gives what stands for a value that has no such spelling, or raises TypeError.

    ordered makes the order in a dict count, which a function may turn into an ORDER BY.
    named gives what stands for the class of an instance.
    is_hidden picks instances that are left to other although they have a spelling.
    """
    kind: Any = type(value)
    if kind in BY_REPR:
        return repr(value)
    how = ordered, other, named, is_hidden
    if kind is tuple or kind is list:
        inner = ",".join([repr(item) if type(item) in BY_REPR
                          else stable(item, *how) for item in value])
        return f"({inner})" if kind is tuple else f"[{inner}]"
    if kind is dict:
        items = [f"{name!r}:{item!r}" if type(name) is str and type(item) in BY_REPR
                 else f"{stable(name, *how)}:{stable(item, *how)}"
                 for name, item in items_of(value)]
        return f"{{{','.join(items if ordered else sorted(items))}}}"
    if kind is set:
        items = [stable(item, *how) for item in list(value)]
        return f"<{','.join(sorted(items))}>"
    if not (form := form_of(kind)) or is_hidden and is_hidden(value):
        return f"{name_of(kind)}({stable(other(value), *how)})"
    try:
        return f"{named(kind)}({stable(form(value), *how)})"
    except Opaque:
        raise
    except TypeError as error:
        raise Opaque(f"{error}, and a {name_of(kind)} holds one") from None


@functools.lru_cache(maxsize=1000)
def form_of(kind: Any) -> Form | None:
    if hasattr(kind, "__cache_key__"):
        return lambda value: value.__cache_key__()
    for base in kind.__mro__:
        if form := FORMS.get(base) or FORMS.get(name_of(base)):
            return form
    content = next((CONTENTS[base] for base in kind.__mro__ if base in CONTENTS), None)
    if kind in CONTENTS and not kind.__dictoffset__:
        return content
    if content or hasattr(kind, "__dataclass_fields__") or is_model(kind) or is_field_type(kind):
        return lambda value: (content and content(value), sorted(state_of(value).items()))
    return None
