"""Infers the keys of functions and views that have no vary.

Only such programs import this folder, and only it patches the standard library.  It learns no
new pattern: where it loses sight of a call, nothing is stored.
"""
UNTOLD = ("a function or view that mlcache caches has no vary, so what it depends on is guessed."
          "  Give the cache the option vary: a function that returns the tenant and whatever else"
          " counts, or () if nothing does; see docs/memoize.md")
