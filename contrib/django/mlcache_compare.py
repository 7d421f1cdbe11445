"""Compares the values in Django's Redis cache with their rows.  See docs/audit.md.

Copy this file into an app's management/commands, and run

    python manage.py mlcache_compare shop_product ':1:product:{id}'

With --decode instead, it is the decoder of "mlcache-sidecar compare", and needs no mlcache.
"""
import json
import re
import sys
import time
from argparse import ArgumentParser
from contextlib import suppress
from itertools import islice
from typing import Any

from django.core.cache import caches
from django.core.management.base import BaseCommand, CommandError
from django.db import connections, models

BATCH = 2000  # keys that vote together
MOST_BYTES = 65536  # of one value, so that a batch fits into a jsonb
COMPARE = "SELECT key, class, field, equal, compared FROM mlcache.compare(%s, %s, %s)"
NO_KEYS = "No key matches. The template needs the prefix that keys have in Redis."


def related(model: models.Model) -> dict[str, list[str]]:
    """Names the rows that were pickled with a model, so that compare() sees that it ignores some.

    They are not handed over, since they may lead back to the model.
    """
    columns = {field.attname for field in model._meta.concrete_fields}
    names = [*model._state.fields_cache,
             *(name for name, held in vars(model).items()
               if name not in columns and isinstance(held, (models.Model, list, dict)))]
    return {"(related)": names} if names else {}


def plain(value: Any) -> Any:
    """What JSON has in place of an object.  A deferred field is not loaded."""
    if isinstance(value, models.Model):
        return {field.column: field.get_prep_value(vars(value)[field.attname])
                for field in value._meta.concrete_fields if field.attname in vars(value)
                } | related(value)
    if isinstance(value, models.QuerySet):
        return list(value)  # It was pickled with its rows.
    return getattr(value, "__dict__", None) or str(value)


class Command(BaseCommand):
    help = "Prints the cached keys of a template whose values differ from their rows."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("table", nargs="?")
        parser.add_argument("template", nargs="?")
        parser.add_argument("--decode", action="store_true")
        parser.add_argument("--cache", default="default")
        parser.add_argument("--database", default="default")

    def handle(self, table: str, template: str, **options: Any) -> None:
        cache = caches[options["cache"]]
        self.database = connections[options["database"]]
        if hasattr(cache, "client"):  # django-redis
            self.redis, self.decode = cache.client.get_client(), cache.client.decode
        else:
            self.redis = cache._cache.get_client(write=True)
            self.decode = cache._cache._serializer.loads
        with suppress(Exception):  # An ACL or a Redis before 7.2 refuses, and counts keys as used.
            self.redis.execute_command("CLIENT", "NO-TOUCH", "ON")
        if options["decode"]:
            self.answer()
        elif template is None:
            raise CommandError("Name a table and a template, or --decode.")
        else:
            self.compare(table, template)

    def answer(self) -> None:
        """Answers each line of its input, which names keys, with their values."""
        for line in sys.stdin.buffer:
            stored = self.stored(json.loads(line)["keys"])
            copies = {key: self.read(value) for key, value in stored.items()}
            self.stdout.write("\n" + json.dumps({"copies": copies}))
            self.stdout.flush()

    def compare(self, table: str, template: str) -> None:
        with self.database.cursor() as cursor:
            # A mistake must fail without values, since errors get logged with their statement.
            cursor.execute(COMPARE, [table, template, "{}"])
        driver = self.database.connection
        self.notices = getattr(driver, "notices", [])  # psycopg2 collects the totals here.
        if hasattr(driver, "add_notice_handler"):  # psycopg 3
            driver.add_notice_handler(lambda notice: self.notices.extend(
                f"{line}\n" for line in (notice.message_primary, notice.message_detail) if line))
        names = self.redis.scan_iter(re.sub(r"\{.*\}|[\\[]", "*", template), count=1000)
        total = 0
        while keys := [name.decode(errors="replace") for name in islice(names, BATCH)]:
            first = second = self.look(table, template, keys)
            if first:
                time.sleep(1)  # A deletion may be on its way.
                second = self.look(table, template, keys)
            for line in sorted(second[same] for same in first.keys() & second.keys()):
                self.stdout.write(line)
            total += len(keys)
            self.stderr.write(f"{''.join(self.notices)}{total} keys read")
        if total == 0:
            self.stderr.write(NO_KEYS)

    def stored(self, keys: list[str]) -> dict[str, bytes]:
        return {key: value for key, value in zip(keys, self.redis.mget(keys))
                if value is not None and "\0" not in key}

    def read(self, stored: bytes) -> Any:
        """None stands for a value that cannot be handed over, which counts as not comparable."""
        try:
            text = json.dumps(self.decode(stored), default=plain, ensure_ascii=False)
            return text if len(text.encode()) <= MOST_BYTES else None
        except Exception as error:  # Unpickling can raise anything.
            self.stderr.write(f"a value was not decoded: {type(error).__name__}")
            return None

    def look(self, table: str, template: str, keys: list[str]) -> dict[tuple[Any, ...], str]:
        """Returns a line for each finding, by its key, field and stored bytes.

        The JSON would not do, since an encrypted field is another each time.
        """
        stored: dict[str, bytes] = {}
        for key in keys:  # One large reply would make a full Redis evict keys.
            stored.update(self.stored([key]))
        copies = {key: self.read(value) for key, value in stored.items()}
        with self.database.cursor() as cursor:
            self.notices.clear()
            cursor.execute(COMPARE, [table, template, json.dumps(copies)])
            return {(row[0], row[2], stored[row[0]]):
                    " ".join(str(cell) for cell in row if cell is not None) for row in cursor}
