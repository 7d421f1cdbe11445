"""Stores values as JSON that keeps their types.

What JSON lacks is written as {"$": TAG, "v": CONTENT}.  Decoding imports no module that an
entry names.  Of the application's classes it makes only enums, named tuples, dataclasses and
Pydantic's models and types of fields, and runs no constructor or validator of any but enums.
"""
import base64
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import importlib
import ipaddress
import json
import pathlib
import re
import sys
import uuid
import weakref
import zoneinfo
from typing import Any, Callable

from . import _rows
from ._definition import class_name
from ._stable import CONTENTS, CORE_URLS, REAL, is_field_type, is_model, name_of, slots_of, state_of

Tagged = tuple[str, object]

PLAIN = {type(None), bool, int, float, str}
RANGES = ("psycopg2._range.Range", "psycopg.types.range.Range", "asyncpg.types.Range")
MULTIRANGE = "psycopg.types.multirange.Multirange"
SAFE_TEXTS = ("django.utils.safestring.SafeString", "markupsafe.Markup")    # rendered templates
ASYNCPG_UUID = "asyncpg.pgproto.pgproto.UUID"
FIXED_OFFSETS = ("datetime.timezone", "pydantic_core._pydantic_core.TzInfo")
# Their constructors take what str() gives.
BY_TEXT = (decimal.Decimal, fractions.Fraction, complex, uuid.UUID, pathlib.PurePosixPath,
           pathlib.PureWindowsPath, type(pathlib.Path()),
           ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network,
           ipaddress.IPv6Network, ipaddress.IPv4Interface, ipaddress.IPv6Interface)

# Classes that their module does not have by name, such as those made in a function.
unnamed: weakref.WeakValueDictionary[str, type] = weakref.WeakValueDictionary()


def dumps(value: object) -> str:
    """Raises TypeError for a value that would not come back as it is."""
    return json.dumps(_pack(value), separators=(",", ":"), check_circular=False)


def loads(text: str) -> Any:
    return _decoder.decode(text)


def _pack(value: Any) -> object:
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is list:
        return _pack_list(value)
    if kind is dict and "$" not in value and all(type(name) is str for name in value):
        return {name: _pack(item) for name, item in value.items()}
    tag, content = _tag(value)
    return {"$": tag, "v": content}


def _pack_list(items: list[Any]) -> object:
    """Rows are stored by column, and a column has its tag once, which makes a hit faster."""
    kinds = set(map(type, items))
    if kinds <= PLAIN:
        return items
    if kinds == {tuple} and items[0] and len(set(map(len, items))) == 1:
        return {"$": "rows", "v": [_pack_list(list(column)) for column in zip(*items)]}
    if len(kinds - {type(None)}) == 1 and not kinds & {list, dict}:
        tagged = [None if item is None else _tag(item) for item in items]
        if len(tags := {each[0] for each in tagged if each}) == 1:
            return {"$": "each", "v": [tags.pop(), [each and each[1] for each in tagged]]}
        return [each and {"$": each[0], "v": each[1]} for each in tagged]
    return [_pack(item) for item in items]


def _tag(value: Any) -> Tagged:
    kind = type(value)
    if kind in BY_TEXT:
        return kind.__name__, str(value)
    if kind in (tuple, set, frozenset):
        return kind.__name__, _pack_list(list(value))
    if kind in (dict, collections.OrderedDict, collections.Counter):
        return kind.__name__, _pack_list(list(value.items()))
    if kind is collections.deque:
        return "deque", [_pack_list(list(value)), value.maxlen]
    if kind is re.Pattern:
        return "Pattern", [_pack(value.pattern), value.flags]
    if kind in (bytes, bytearray):
        return kind.__name__, base64.b64encode(value).decode()
    if kind is memoryview:
        return "memoryview", [base64.b64encode(value).decode(), value.format]
    if kind in (REAL["date"], datetime.date):
        return "date", value.isoformat()
    if kind in (REAL["datetime"], datetime.datetime, datetime.time):
        return _tag_moment(value)
    if kind is datetime.timedelta:
        return "timedelta", [value.days, value.seconds, value.microseconds]
    if name_of(kind) == ASYNCPG_UUID:
        return "asyncpg.UUID", str(value)
    if row := _rows.take_apart(value):
        return "row", [row[0], row[1], _pack_list(row[2])]
    return "object", [_reference(kind), _pack_list(_parts(value))]


def _tag_moment(value: Any) -> Tagged:
    name, zone = "time" if type(value) is datetime.time else "datetime", value.tzinfo
    if type(zone) is zoneinfo.ZoneInfo and zone.key:
        return "zoned", [name, value.replace(tzinfo=None).isoformat(), zone.key, value.fold]
    if type(zone).__module__.startswith("pytz") and name == "datetime" and zone.zone:
        return "pytz", [value.isoformat(), zone.zone]
    if zone is None and value.fold:
        return "zoned", [name, value.isoformat(), None, 1]
    if type(zone) is datetime.timezone and len(zone.__reduce__()[1]) > 1:
        return "named", [name, value.isoformat(), value.tzname()]
    if zone is None or name_of(type(zone)) in FIXED_OFFSETS:
        return name, value.isoformat()
    raise TypeError(f"a time in a {name_of(type(zone))} cannot be stored")


@functools.lru_cache(maxsize=1000)
def _family(kind: Any) -> str:
    bases = [name_of(base) for base in kind.__mro__]
    if issubclass(kind, enum.Enum):
        return "enum"
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return "namedtuple"
    if "__dataclass_fields__" in vars(kind):
        return "dataclass"
    if is_model(kind):
        return "model"
    if is_field_type(kind):
        return "field"
    if bases[0] in SAFE_TEXTS or bases[0] in CORE_URLS:
        return "text"
    for base in (*RANGES, MULTIRANGE):
        if base in bases:
            return base
    raise TypeError(f"a {name_of(kind)} cannot be stored")


@functools.lru_cache(maxsize=1000)
def _fields(kind: Any) -> list[str]:
    if is_model(kind):
        return list(kind.model_fields if hasattr(kind, "model_fields") else kind.__fields__)
    return ([field.name for field in dataclasses.fields(kind)]
            if hasattr(kind, "__dataclass_fields__") else list(getattr(kind, "_fields", ())))


def _builtin_base(kind: type) -> Any:
    """Some of Pydantic's types are texts or numbers that have attributes too."""
    return next(base for base in kind.__mro__ if base.__module__ == "builtins")


def _parts(value: Any) -> list[object]:
    kind: Any = type(value)
    family = _family(kind)
    if family == "enum":
        return [value.value]
    if family == "text":
        return [str.__str__(value) if isinstance(value, str) else str(value)]
    if family == "model":
        return [state_of(value)]
    if family == "field":
        content = CONTENTS.get(_builtin_base(kind))
        return [state_of(value), *([content(value)] if content else ())]
    if family in ("dataclass", "namedtuple"):
        names = _fields(kind)
        if extra := set(state_of(value)) - set(names):
            raise TypeError(f"a {name_of(type(value))} with {min(extra)} cannot be stored")
        return [getattr(value, name) for name in names]
    if family in RANGES:
        return [value.lower, value.upper, value.lower_inc, value.upper_inc, value.isempty]
    return list(value)


def _reference(kind: type) -> str:
    """It has the fields, so that an entry is not taken for a class that has changed since."""
    reference = "\t".join([kind.__module__, kind.__qualname__, *_fields(kind)])
    if _named(reference) is not kind:
        reference += "\t" + class_name(kind)
        unnamed[reference] = kind
    return reference


def _named(reference: str) -> Any:
    module, path, *fields = reference.split("\t")
    found: Any = sys.modules.get(module)
    for name in path.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found if isinstance(found, type) and _fields(found) == fields else None


def _object(content: list[Any]) -> object:
    reference, parts = content
    kind: Any = unnamed.get(reference) or _named(reference)
    if kind is None:
        raise TypeError(f"there is no class {reference}")
    family = _family(kind)
    if family in ("enum", "text"):
        return kind(*parts)
    if family == "namedtuple":
        return tuple.__new__(kind, parts)
    if family == "dataclass":
        value = object.__new__(kind)
        for name, part in zip(_fields(kind), parts):
            object.__setattr__(value, name, part)
        return value
    if family in ("model", "field"):
        value = _builtin_base(kind).__new__(kind, *parts[1:])
        for name, part in parts[0].items():
            if slot := slots_of(kind).get(name):
                slot.__set__(value, part)
            else:
                vars(value)[name] = part
        return value
    if family == MULTIRANGE:
        return kind(parts)
    lower, upper, lower_inc, upper_inc, empty = parts
    if family.startswith("asyncpg"):
        return kind(lower, upper, lower_inc=lower_inc, upper_inc=upper_inc, empty=empty)
    return kind(lower, upper, "(["[lower_inc] + ")]"[upper_inc], empty)


def _zoned(content: list[Any]) -> object:
    name, text, key, fold = content
    return MAKERS[name](text).replace(tzinfo=key and zoneinfo.ZoneInfo(key), fold=fold)


def _in_named_zone(content: list[Any]) -> object:
    moment = MAKERS[content[0]](content[1])
    return moment.replace(tzinfo=datetime.timezone(moment.utcoffset(), content[2]))


def _each(content: list[Any]) -> object:
    make = MAKERS[content[0]]
    return [None if item is None else make(item) for item in content[1]]


MAKERS: dict[str, Callable[[Any], Any]] = {
    **{kind.__name__: kind for kind in BY_TEXT},
    "tuple": tuple, "set": set, "frozenset": frozenset, "dict": dict,
    "OrderedDict": collections.OrderedDict,
    "Counter": lambda pairs: collections.Counter(dict(pairs)),
    "deque": lambda content: collections.deque(*content),
    "Pattern": lambda content: re.compile(*content),
    "bytes": base64.b64decode,
    "bytearray": lambda text: bytearray(base64.b64decode(text)),
    "memoryview": lambda content: memoryview(base64.b64decode(content[0])).cast(content[1]),
    "date": REAL["date"].fromisoformat,
    "time": datetime.time.fromisoformat,
    "datetime": REAL["datetime"].fromisoformat,
    "timedelta": lambda parts: datetime.timedelta(*parts),
    "zoned": _zoned, "named": _in_named_zone,
    "pytz": lambda content: datetime.datetime.fromisoformat(content[0]).astimezone(
        importlib.import_module("pytz").timezone(content[1])),
    "asyncpg.UUID": lambda text: sys.modules["asyncpg.pgproto.pgproto"].UUID(text),
    "object": _object,
    "row": lambda content: _rows.make(*content),
    "rows": lambda columns: list(zip(*columns)),
    "each": _each,
}

_decoder = json.JSONDecoder(
    object_hook=lambda found: MAKERS[found["$"]](found["v"]) if "$" in found else found)
