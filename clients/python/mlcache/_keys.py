"""Names in Redis, spelled as the extension spells them."""
import binascii
import functools
import re
from datetime import date, datetime, timezone
from decimal import Decimal
from uuid import UUID

Value = str | int | Decimal | UUID | date | bytes

_PART = re.compile(r"\{\{|\}\}|\{([^{}]+)\}|[{}]")
_SPECIAL = re.compile("[^A-Za-z0-9_.~@+=,\x80-\U0010ffff-]")
_SLOTS = 16384


def key(template: str, /, **values: Value) -> str:
    """Returns the key that a rule with this template gives a row with these values.

    key("user:{name}", name="a b") is "user:a%20b".  Pass each value in the type of its
    column: the string "042" is not the integer 42.  Raises ValueError for a bad template
    or a missing value, and TypeError for a type whose spelling is not known.
    """
    def render(part: re.Match[str]) -> str:
        if part[0] in ("{{", "}}"):
            return part[0][0]
        if part[1] is None:
            raise ValueError(f"a literal brace must be written twice in {template!r}")
        if values.get(part[1]) is None:
            raise ValueError(f"no value for {part[0]} in {template!r}")
        return _SPECIAL.sub(_escape, _text(values[part[1]]))

    return _PART.sub(render, template)


def _escape(char: re.Match[str]) -> str:
    return f"%{ord(char[0]):02X}"


def _text(value: Value) -> str:
    """What PostgreSQL prints for the value under the formats that keys are made with."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "t" if value else "f"
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, Decimal):
        return format(value or abs(value), "f")
    if isinstance(value, datetime):
        if value.utcoffset() is not None:
            return _text(value.astimezone(timezone.utc).replace(tzinfo=None)) + "+00"
        return value.isoformat(" ", "microseconds").rstrip("0").rstrip(".")
    if isinstance(value, (UUID, date)):
        return str(value)
    if isinstance(value, bytes):
        return "\\x" + value.hex()
    raise TypeError(f"cannot spell a {type(value).__name__} in a key: pass PostgreSQL's text of it")


def tag_index(tag: str, member: str, namespace: str, cluster: bool) -> str:
    """The sorted set that lists a tag's keys.  In a cluster it is in the member's slot."""
    name = f"tag:{namespace}:t:{re.sub('[%{}]', _escape, tag)}"
    return f"mlc:state:{{{_slot_numbers()[_slot(member)]}}}{name}" if cluster else f"mlc:{name}"


def _slot(name: str) -> int:
    hash_tag = re.match(r"[^{]*\{([^}]+)\}", name)
    return binascii.crc_hqx((hash_tag[1] if hash_tag else name).encode(), 0) % _SLOTS


@functools.cache
def _slot_numbers() -> dict[int, int]:
    """For each slot, the lowest number from 1 on whose digits fall into it."""
    numbers: dict[int, int] = {}
    number = 0
    while len(numbers) < _SLOTS:
        number += 1
        numbers.setdefault(binascii.crc_hqx(b"%d" % number, 0) % _SLOTS, number)
    return numbers
