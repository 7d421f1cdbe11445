"""Runs a query on asyncpg that has psycopg's placeholders, %s and %(name)s, or its own, $1."""
import re
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Mapping
from uuid import UUID

from ._io import Params

PLACEHOLDER = re.compile(r"%(?:%|(?:\((?P<name>[^)]+)\))?[sbt])")
PUNCTUATION = re.compile(r"[^\w\x80-\U0010ffff]")
# Its last branch finds $1.  The others pass what may only seem to have one.
NUMBERED = re.compile(r"""
    --[^\n]* | /\*.*?\*/ | "[^"]*" | '[^']*' | [eE]'(?:[^'\\]|\\.|'')*' | \w[\w$]*
    | (?P<quote>\$(?:[^\W\d]\w*)?\$).*?(?P=quote) | (?P<number>\$\d)""", re.VERBOSE | re.DOTALL)


async def fetch_row(connection: Any, query: str, params: Params) -> Any:
    if not params:
        return await connection.fetchrow(query)
    if "$" in query and any(found["number"] for found in NUMBERED.finditer(query)):
        if isinstance(params, Mapping):
            raise TypeError("the parameters for $1, $2 and so on must be a sequence")
        return await connection.fetchrow(query, *params)
    try:
        return await connection.fetchrow(*_arguments(query, params, spells_out=False))
    except Exception as error:
        if not _is_refused_argument(error):
            raise
    # psycopg leaves it to PostgreSQL to read "42" as a number, or to cast 42 to text.
    return await connection.fetchrow(*_arguments(query, params, spells_out=True))


def _is_refused_argument(error: Any) -> bool:
    """Has asyncpg itself raised it, before the query ran?"""
    return getattr(error, "sqlstate", None) == "22000" and error.severity is None


def _arguments(query: str, params: Any, spells_out: bool) -> list[Any]:
    """The query with $1, $2 and so on, and then their values."""
    values: list[object] = []
    texts: dict[str | int, str] = {}

    def replace(found: re.Match[str]) -> str:
        if found[0] == "%%":
            return "%"
        if bool(found["name"]) != isinstance(params, Mapping):
            raise TypeError("%(name)s needs a mapping of parameters, and %s a sequence")
        place = found["name"] or len(texts)
        if place not in texts:
            if isinstance(place, int) and place >= len(params):
                raise TypeError("the query has more placeholders than parameters")
            if not (text := spells_out and _constant(params[place])):
                values.append(params[place])
            texts[place] = text or f"${len(values)}"
        return texts[place]

    numbered = PLACEHOLDER.sub(replace, query)
    if not isinstance(params, Mapping) and len(texts) < len(params):
        raise TypeError("the query has fewer placeholders than parameters")
    return [numbered, *values]


def _constant(value: object) -> str:
    """The value in SQL, or nothing for one that must be left to asyncpg."""
    if isinstance(value, bool):
        return f"({value})"
    if isinstance(value, int):
        return f"({int(value)})"
    if isinstance(value, (float, Decimal)):
        return f"({_quoted(str(value))}::{'float8' if isinstance(value, float) else 'numeric'})"
    if isinstance(value, str):      # str() would give the name of an enum's member
        return _quoted(value)
    if isinstance(value, (datetime, time)) and value.utcoffset() is not None:
        # Without its type, the text loses its offset beside a column that has no zone.
        kind = "timestamptz" if isinstance(value, datetime) else "timetz"
        return f"({_quoted(str(value))}::{kind})"
    return _quoted(str(value)) if isinstance(value, (UUID, date, time)) else ""


def _quoted(text: str) -> str:
    """Escapes all that could end a string or a comment, where a placeholder may stand too."""
    return "(E'" + PUNCTUATION.sub(lambda found: f"\\x{ord(found[0]):02x}", text) + "')"
