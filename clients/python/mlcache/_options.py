"""What can be set for a cache."""
import math
from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Options:
    """Settings of a Cache or an AsyncCache.  Times are in seconds."""

    server: str | None = None
    """The foreign server that stands for this Redis.  By default the first by name."""
    timeout: float = 1.0
    """How long Redis may take to answer, where it is given by URL."""
    retry_after: float = 1.0
    """How long reads leave Redis alone after it could not be reached."""
    lease: float = 5.0
    """How long a loader may take.  The result of a slower one is not cached."""
    patience: float = 1.0
    """How long a reader waits for another one's load before it loads by itself."""
    negative_ttl: float = 30.0
    """How long it is remembered that a loader found nothing."""
    queue_time: float = 5.0
    """How long reads of a key go to PostgreSQL after merge() has left a change of it there."""
    hold: bool = False
    """Whether every read of a strong key keeps a copy in this process, as with near=True."""
    near_size: int = 10_000
    """How many strong keys the near cache keeps, and how many others."""
    near_ttl: float = 60.0
    """How long the near cache keeps a copy."""
    near_silence: float = 1.0
    """How long the near cache serves without having heard from Redis."""

    def __post_init__(self) -> None:
        for name, value in vars(self).items():
            may_be_zero = name in ("retry_after", "patience")
            if name not in ("server", "hold") and not (may_be_zero and value == 0):
                positive(name, value)


def positive(name: str, value: float) -> float:
    if not 0 < value < math.inf:
        raise ValueError(f"{name} must be a positive number, not {value!r}")
    return value


def ms(seconds: float) -> int:
    """Rounds up, because 0 ms means "for ever" to Redis' functions."""
    return math.ceil(seconds * 1000)
