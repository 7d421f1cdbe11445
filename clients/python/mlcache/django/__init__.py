"""Caches the reads of Django's ORM, and whole functions and views.

    INSTALLED_APPS += ["mlcache.django"]
    MLCACHE = {"URL": "redis://127.0.0.1:6379", "MODELS": ["shop.*"], "SNAPSHOT": False}
"""
from typing import TYPE_CHECKING

from ._caches import get_cache, stats
from ._memoize import memoize
from ._querysets import uncached

__all__ = ["cache_view", "get_cache", "memoize", "stats", "uncached"]

if TYPE_CHECKING:
    from ._pages import cache_view
else:
    def __getattr__(name: str) -> object:
        """Only a site that caches pages imports their code."""
        if name != "cache_view":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from ._pages import cache_view
        return cache_view

    def __dir__() -> list[str]:
        return list({*globals(), *__all__})
