"""The hook into the ORM, which decides for each query whether the cache is asked."""
import functools
from contextvars import ContextVar
from typing import Any, Callable, TypeVar, cast

from django.core.exceptions import EmptyResultSet
from django.db.models import QuerySet
from django.db.models.deletion import Collector
from django.db.models.manager import BaseManager
from django.db.models.sql import Query
from django.db.models.sql.compiler import SQLCompiler, SQLUpdateCompiler
from django.db.models.sql.constants import MULTI, SINGLE
from django.db.models.sql.subqueries import AggregateQuery
from django.template.response import SimpleTemplateResponse

from .._drivers.hooks import is_of
from .._load import open_loads
from .._options import positive
from ._caches import cache_of
from ._replicas import read_for_standby, route_of
from ._settings import current, is_cached, say_once
from ._statements import Wish, execute, read
from ._views import is_async

F = TypeVar("F", bound=Callable[..., Any])

USUAL = Wish()
HOOKED = ("querysets are not cached, since a hit would skip a hook on SQLCompiler.execute_sql."
          '  Put "mlcache.django" before the app of that hook in INSTALLED_APPS.')

_off: ContextVar[bool] = ContextVar("mlcache.django.off", default=False)


class uncached:
    """Nothing is read from the cache in this block, or decorated function."""

    def __enter__(self) -> None:
        self._before = _off.set(True)

    def __exit__(self, *_: object) -> None:
        _off.reset(self._before)

    def __call__(self, function: F) -> F:
        def blocking(*args: Any, **kwargs: Any) -> Any:
            with uncached():
                return _rendered_uncached(function(*args, **kwargs))

        async def awaiting(*args: Any, **kwargs: Any) -> Any:
            with uncached():
                return _rendered_uncached(await function(*args, **kwargs))

        return cast(F, functools.wraps(function)(awaiting if is_async(function) else blocking))


def _rendered_uncached(result: Any) -> Any:
    """Django renders a view's template after the view has returned, and after the middleware."""
    if issubclass(type(result), SimpleTemplateResponse) and not result.is_rendered:
        plain = result.render

        def render() -> Any:
            vars(result).pop("render", None)    # or the response could not be pickled
            with uncached():
                return plain()

        result.render = render
    return result


def _wishing(queryset: Any, wish: Wish | None) -> Any:
    """Copies and pickles of a query keep its attributes."""
    clone = queryset._chain()
    clone.query.mlcache_wish = wish
    return clone


def add_methods() -> None:
    def cached(self: Any, ttl: float | None = None) -> Any:
        """Returns a queryset that is cached although MODELS does not name its model."""
        return _wishing(self, Wish(None if ttl is None else positive("ttl", ttl)))

    def not_cached(self: Any) -> Any:
        """Returns a queryset that is read from PostgreSQL."""
        return _wishing(self, None)

    def of_manager(name: str) -> Callable[..., Any]:
        return lambda self, *args, **kwargs: getattr(self.get_queryset(), name)(*args, **kwargs)

    for name, method in ("cached", cached), ("uncached", not_cached):
        setattr(QuerySet, name, method)
        setattr(BaseManager, name, of_manager(name))


@functools.cache
def install() -> None:
    SQLCompiler.execute_sql = _caching(SQLCompiler.execute_sql)
    # These pick the rows of a write, which must include those of the last moment.
    Collector.collect = uncached()(Collector.collect)
    SQLUpdateCompiler.pre_sql_setup = uncached()(SQLUpdateCompiler.pre_sql_setup)


def is_bypassed(db: Any) -> bool:
    return _off.get() or getattr(db, "mlcache_migrates", False)


def _wish_of(query: Any, db: Any) -> Wish | None:
    if is_bypassed(db):
        return None
    if isinstance(query, AggregateQuery):
        query = query.inner_query
    wish: Wish | None = getattr(query, "mlcache_wish", USUAL)
    if wish is USUAL and not (query.model and is_cached(query.model)):
        return None
    return wish


def _caching(original: Callable[..., Any]) -> Callable[..., Any]:
    is_djangos = is_of("django", original)

    @functools.wraps(original)
    def execute_sql(self: Any, result_type: Any = MULTI, chunked_fetch: bool = False,
                    *args: Any, **kwargs: Any) -> Any:
        query, db = self.query, self.connection
        if not chunked_fetch and result_type in (MULTI, SINGLE) and _only_reads(query):
            wish = _wish_of(query, db)
            if (wish or open_loads()) and current().is_on and (cache := cache_of(db)):
                if is_djangos:
                    return _result(self, result_type, cache, wish)
                say_once(HOOKED)
        return original(self, result_type, chunked_fetch, *args, **kwargs)

    return execute_sql


def _only_reads(query: Any) -> bool:
    return isinstance(query, Query) and query.compiler in (
        "SQLCompiler", "SQLAggregateCompiler") and not (
        query.select_for_update or getattr(query, "explain_info", None)
        or getattr(query, "explain_query", None))


def _result(compiler: Any, result_type: str, cache: Any, wish: Wish | None) -> Any:
    """Returns what SQLCompiler.execute_sql() would."""
    db = compiler.connection
    try:
        sql, params = compiler.as_sql()
    except EmptyResultSet:
        sql = ""
    if not sql:
        return iter([]) if result_type == MULTI else None
    route = route_of(cache, db)
    if route.is_standby:
        rows = read_for_standby(route, db, sql, params, wish)
    else:
        rows = read(cache, db, sql, params, wish) if wish else execute(db, sql, params)
    if result_type == SINGLE:
        return rows[0][:compiler.col_count] if rows else None
    if compiler.has_extra_select:
        rows = [row[:compiler.col_count] for row in rows]
    return [rows] if rows else []
