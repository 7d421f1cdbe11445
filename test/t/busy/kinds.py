"""Every kind of cache that the application of the busy day has.  Each has a table of its name."""
from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Callable, NamedTuple

if TYPE_CHECKING:
    from application import Application

Read = tuple[Any, bool]     # the value, and whether it came from the cache


class Kind(NamedTuple):
    name: str
    rule: str               # $ stands for the name
    read: Callable[[Application, str, int], Read]
    exact: bool = False     # A read shows every commit that has returned.


def attach(options: str = "") -> str:
    return f"SELECT mlcache.attach('$', '$:{{id}}', servers => '{{redis}}'{options})"


def number(text: Any) -> Any:
    found = json.loads(text) if text else None
    found = found[0] if isinstance(found, list) else found
    return found["n"] if isinstance(found, dict) else found


def in_sql(call: str, host: str = "primary") -> Callable[[Application, str, int], Read]:
    def read(app: Application, name: str, row: int) -> Read:
        text, source = app.sql(f"SELECT {call}::text, (mlcache.last_read()).source"
                               .replace("$", name).replace("#", str(row)), host)
        return number(text), source in ("L1", "L2")
    return read


def by_client(source: str, **options: bool) -> Callable[[Application, str, int], Read]:
    def read(app: Application, name: str, row: int) -> Read:
        key = f"{name}:{row}"
        return number(app.cache.get(key, **options)), app.outcomes.get(key) == source
    return read


def by_plain_get(app: Application, name: str, row: int) -> Read:
    text = app.redis.get(f"{name}:{row}")
    return (number(text), True) if text else (app.row(name, row), False)


def cache_aside(app: Application, name: str, row: int) -> Read:
    value, hit = by_plain_get(app, name, row)
    if not hit:
        app.redis.set(f"{name}:{row}", value)
    return value, hit


def by_result_cache(app: Application, name: str, row: int) -> Read:
    hits = f"SELECT coalesce(sum(hits), 0) FROM mlcache.stat_results WHERE query ~ 'FROM {name},'"
    before = app.sql(hits)
    value = app.sql(f"SELECT max(n) FROM {name}, generate_series(1, 3000) WHERE id = {row}")[0]
    return value, app.sql(hits) > before


def near(app: Application, name: str, row: int) -> Read:
    """Strong keys are held, and others follow the events.  No key of a cluster is kept."""
    return by_client("redis" if app.is_cluster else "near", near=True)(app, name, row)


def under_lock(app: Application, name: str, row: int) -> Read:
    """The read takes the row while the relay lags at all, so the lock counts as its hit."""
    key = f"'{name}:{row}'"
    token, text = app.sql(f"SELECT mlcache.lock_acquire_xact({key}), mlcache.get({key})")
    return number(text), token is not None


GET = "mlcache.get('$:#')"
KINDS = [
    Kind("eventual", attach(), by_client("redis")),
    Kind("weak", attach(", consistency => 'weak'"), in_sql(GET)),
    Kind("strong", attach(", consistency => 'strong'"), in_sql(GET), exact=True),
    Kind("updated", attach(", action => 'update'"), by_client("redis")),
    Kind("replicated", attach(", action => 'replicate'"), by_plain_get),
    Kind("refreshed", attach(", action => 'refresh', stale => '1 s'"), by_client("redis")),
    Kind("deleted", attach(", action => 'delete'"), cache_aside),
    Kind("tagged", "SELECT mlcache.attach('$', tag => '$:{id}')",
         in_sql("mlcache.fetch('list:#', 'SELECT n FROM $ WHERE id = #', tags => '{$:#}')")),
    Kind("joined", "SELECT mlcache.attach_query('$:{k}', shape => 'value', servers => '{redis}',"
         " query => 'SELECT n FROM link JOIN $ USING (id) WHERE k = {k}')", by_client("redis")),
    Kind("watched", "SELECT mlcache.watch('$')",
         in_sql("mlcache.query('SELECT n FROM $ WHERE id = #')")),
    Kind("reported", "SELECT mlcache.cache_results()", by_result_cache, exact=True),
    Kind("followed", attach(), near),
    Kind("held", attach(", consistency => 'strong'"), near, exact=True),
    Kind("locked", attach(), under_lock, exact=True),
    Kind("replayed", attach(), in_sql(GET, "standby")),
    Kind("page", "SELECT mlcache.attach('$', '$:{id}', action => 'delete')",
         lambda app, _, row: app.page(row)),
]
