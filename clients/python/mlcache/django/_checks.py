"""What "manage.py check" finds.  It asks no server unless it is given --database."""
import sys
from typing import Any, Iterator, Sequence

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from ._settings import current, fits, parse

SHOWN = 5       # steps of the set-up, which has one for each table


def check_settings(**_: object) -> list[Any]:
    return list(_faults_of_settings())


def _faults_of_settings() -> Iterator[Any]:
    try:
        given = parse(getattr(settings, "MLCACHE", {}))
    except ImproperlyConfigured as error:
        yield checks.Error(str(error), id="mlcache.E001")
        return
    for alias in given.databases or ():
        if alias not in connections or connections[alias].vendor != "postgresql":
            yield checks.Error(f'MLCACHE["DATABASES"] names {alias!r}, '
                               "which is not a PostgreSQL database.", id="mlcache.E002")
    if not given.models and not given.watch:
        yield checks.Warning("MLCACHE names no model, so nothing is cached.",
                             hint='Set MLCACHE = {"URL": "redis://...", "MODELS": ["myapp.*"]}.',
                             id="mlcache.W001")
    labels = [model._meta.label_lower for model in apps.get_models(include_auto_created=True)]
    for pattern in (*given.models, *given.watch):
        if not any(fits(pattern, label) for label in labels):
            yield checks.Warning(f"The pattern {pattern!r} of MLCACHE fits no model.",
                                 hint='Write "app_label.ModelName" or "app_label.*".',
                                 id="mlcache.W002")
    if not any(map(given.covers, connections.all())):
        yield checks.Warning("No database is PostgreSQL, so mlcache caches nothing.",
                             id="mlcache.W003")


def check_databases(databases: Sequence[str] | None = None, **_: object) -> list[Any]:
    if sys.argv[1:2] == ["migrate"]:    # it runs this check just before it takes the steps
        return []
    from ._setup import missing_steps
    return [checks.Warning(f"mlcache is not set up in the database {alias!r}.", id="mlcache.W004",
                           hint="migrate runs: " + " ".join(step.shown for step in steps[:SHOWN])
                           + (f" and {len(steps) - SHOWN} more." if len(steps) > SHOWN else ""))
            for alias in databases or () if current().covers(connections[alias])
            if (steps := [step for step in missing_steps(connections[alias]) if not step.for_view])]
