"""ways.py django|sqlalchemy URL: sessions for test/t/lib/MlcWays.pm.

Each line of the input is [verb, session, text], and is answered by [value, hit].
"""
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any


class Django:
    def __init__(self, url: str) -> None:
        import django
        from django.conf import settings

        database = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
        settings.configure(
            DATABASES={"default": database}, INSTALLED_APPS=["mlcache.django"],
            USE_TZ=False, TIME_ZONE=None,
            MLCACHE={"URL": url, "SNAPSHOT": False, "OPTIONS": {"timeout": 60, "lease": 60}})
        django.setup()
        import mlcache.django
        from django import db
        from django.db import models

        class One(models.Model):
            class Meta:
                app_label = "ways"
                db_table = '"public"."one"'

        self.model: Any = One
        self.db, self.error, self.stats = db, db.Error, mlcache.django.stats

    def open(self) -> Any:
        self.db.connection.ensure_connection()
        return self.db.connection

    def run(self, connection: Any, sql: str) -> None:
        connection.cursor().execute(sql)

    def ask(self, _: Any, expression: str) -> object:
        column = self.db.models.expressions.RawSQL(expression.replace("%", "%%"), [])
        return self.model.objects.cached().annotate(t=column).values_list("t", flat=True).get()


class Alchemy:
    def __init__(self, url: str) -> None:
        import mlcache.sqlalchemy
        import sqlalchemy

        self.engine = sqlalchemy.create_engine(
            "postgresql+psycopg://", poolclass=sqlalchemy.NullPool, isolation_level="AUTOCOMMIT")
        options = mlcache.Options(timeout=60, lease=60)
        self.stats = mlcache.sqlalchemy.install(self.engine, url, options).stats
        self.error = sqlalchemy.exc.DBAPIError

    def open(self) -> Any:
        return self.engine.connect()

    def run(self, connection: Any, sql: str) -> None:
        connection.exec_driver_sql(sql.replace("%", "%%"), execution_options={"mlcache": False})

    def ask(self, connection: Any, expression: str) -> object:
        query = f"SELECT {expression} AS t FROM public.one"
        return connection.exec_driver_sql(query.replace("%", "%%")).scalar()


def answer(way: Any, connection: Any, verb: str, text: str) -> tuple[object, bool]:
    hits = way.stats()["hits"]
    try:
        value = connection.close() if verb == "close" else getattr(way, verb)(connection, text)
    except way.error:
        return "ERROR", False
    if isinstance(value, bytes):    # psycopg 3 under the encoding SQL_ASCII
        value = value.decode()
    return value or "", way.stats()["hits"] > hits


def main(kind: str, url: str) -> None:
    way = Django(url) if kind == "django" else Alchemy(url)
    sessions: dict[int, tuple[ThreadPoolExecutor, Any]] = {}
    for verb, session, text in map(json.loads, sys.stdin):
        if verb == "open":
            os.environ["PGUSER"] = text
            thread = ThreadPoolExecutor(1)      # Django has a connection for each thread
            sessions[session] = thread, thread.submit(way.open).result()
            print("[]", flush=True)
            continue
        thread, connection = sessions.pop(session) if verb == "close" else sessions[session]
        print(json.dumps(thread.submit(answer, way, connection, verb, text).result()), flush=True)


main(*sys.argv[1:])
