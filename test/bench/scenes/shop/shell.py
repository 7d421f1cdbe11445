"""The names that a scene's code can use in a process of the shop."""
import contextlib
import io
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable

from django.core.cache import cache  # noqa: F401
from django.core.management import call_command
from django.db import connection, connections, transaction  # noqa: F401
from django.db.backends.utils import CursorWrapper
from django.db.models import F  # noqa: F401

from .models import Brand, Category, Product, Sale, Tag  # noqa: F401
from .pages import page

queries: list[str] = []     # the request's reads of the shop's tables that reached PostgreSQL
after_next_query: list[Callable[[], None]] = []     # Each is called once, after one such read.
_execute = CursorWrapper._execute


def _execute_and_count(cursor: CursorWrapper, sql: object, *arguments: object) -> Any:
    """All caches answer above this method."""
    result = _execute(cursor, sql, *arguments)
    if 'FROM "shop_' in str(sql):
        queries.append(str(sql))
        if after_next_query:
            after_next_query.pop()()
    return result


CursorWrapper._execute = _execute_and_count


def save(number: int, **values: object) -> Product:
    product: Product = Product.objects.using("default").get(pk=number)
    for name, value in values.items():
        setattr(product, name, value)
    product.save()
    return product


def rename_brand(number: int) -> None:
    brand = Brand.objects.get(pk=number)
    brand.name = "renamed"
    brand.save()


def manage(*arguments: str) -> None:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        call_command(*arguments, verbosity=0)


def migrate() -> None:
    manage("makemigrations", "shop", "--noinput")
    manage("migrate")


def backend_pid() -> int:
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return int(cursor.fetchone()[0])


def pause_after_commit(pause: Callable[[], None]) -> None:
    """The pause comes before anything that Django or a library does after a commit."""
    commit = connection._commit

    def commit_and_pause() -> None:
        commit()
        pause()

    connection._commit = commit_and_pause


def read_together(name: str, readers: int, query_seconds: float) -> None:
    start = threading.Barrier(readers)

    def read(_: int) -> None:
        connection.ensure_connection()
        start.wait()
        page(name)

    after_next_query.extend([lambda: time.sleep(query_seconds)] * readers)
    with ThreadPoolExecutor(readers) as pool:
        list(pool.map(read, range(readers)))
    after_next_query.clear()
