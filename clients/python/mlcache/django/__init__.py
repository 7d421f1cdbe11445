"""Caches the reads of Django's ORM, and whole functions and views.

    INSTALLED_APPS += ["mlcache.django"]
    MLCACHE = {"URL": "redis://127.0.0.1:6379", "MODELS": ["shop.*"], "SNAPSHOT": False}
"""
from ._caches import get_cache, stats
from ._memoize import memoize
from ._pages import cache_view
from ._querysets import uncached

__all__ = ["cache_view", "get_cache", "memoize", "stats", "uncached"]
