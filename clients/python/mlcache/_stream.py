"""The commands that read the stream mlc:events, for the near cache and for events()."""
from typing import Any, NamedTuple

from redis.exceptions import ResponseError

from ._io import Argument, Io
from ._options import ms

STREAM = "mlc:events"
FIRST_PAGE = 10             # entries, while their size is not known
PAGE_BYTES = 1_000_000      # Redis evicts keys for a large reply
BEGINNING = "0-0"


class Extent(NamedTuple):
    """What XINFO STREAM says."""
    last_id: str = BEGINNING        # the last that was given, even if its entry is gone
    added: int = 0                  # how many entries were ever added
    gone: int = 0                   # how many of those were trimmed or deleted
    first_id: str = BEGINNING       # of the oldest entry, if there is one
    deleted_id: str = BEGINNING     # the highest that was deleted by its id


def fields(pairs: list[Any]) -> dict[str, Any]:
    return dict(zip(pairs[::2], pairs[1::2]))


def size_of(entry: Any) -> int:
    return sum(map(len, entry[1]))


def count_that_fits(entries: list[Any]) -> int:
    """How many entries a page may have if they are like the widest of these."""
    return 1 + PAGE_BYTES // max(map(size_of, entries), default=1)


async def limit_page(io: Io, namespace: str | None, last_id: str, count: int) -> int:
    """Lowers the count of a long page if Redis knows of wide entries after last_id."""
    if count <= FIRST_PAGE:
        return count
    state, = await io.pipeline(STREAM, [("FCALL", "mlc_state", 0, namespace or "-", last_id)])
    # Events can be read without the library, or the privilege to call it.  0 means any number.
    if isinstance(state, ResponseError) or not state[5]:
        return count
    return min(count, max(FIRST_PAGE, int(state[5])))


async def read_page(io: Io, last_id: str, wait: float = 0, *, count: int) -> Any:
    """The entries after last_id, each an id and a list of pairs.  Waits so long for the first."""
    block: list[Argument] = ["BLOCK", ms(wait)] if wait else []
    # Named in bytes, the command escapes redis-py's parsing, which varies by version.
    reply = await io.redis(b"XREAD", "COUNT", count, *block, "STREAMS", STREAM, last_id)
    if not reply:
        return []
    return reply[1] if reply[0] == STREAM else reply[0][1]      # RESP3 or RESP2


async def read_extent(io: Io) -> Extent:
    try:
        stream = fields(await io.redis("XINFO", "STREAM", STREAM))
    except ResponseError as error:
        if "no such key" not in str(error):
            raise
        return Extent()
    added = stream["entries-added"]
    return Extent(stream["last-generated-id"], added, added - stream["length"],
                  stream["recorded-first-entry-id"], stream["max-deleted-entry-id"])
