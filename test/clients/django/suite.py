"""suite.py PART: runs a part of Django's own test suite with caching on.

MLC_DJANGO_SOURCE is Django's source, whose own package is used, since a distribution's patches
change what its tests expect.  Every table is watched, and two changes make the tests depend on
the cache:

- A TestCase commits, and deletes its rows at the end, because a transaction that has written
  gets no hits.
- A read is stored at once and repeated, and the test is given the hit.
"""
import collections
import os
import runpy
import sys
import types
from unittest import mock

import mlctest
from common import URL, Session
from mlctest import PATIENCE, until

TESTS = os.environ["MLC_DJANGO_SOURCE"] + "/tests"
sys.path[:0] = TESTS, os.environ["MLC_DJANGO_SOURCE"]
sys.dont_write_bytecode = False

if True:    # Django can be imported only now
    import django
    from django.db import connections, transaction
    from django.test import TestCase
    from django.test.runner import DiscoverRunner

MADE_BY_MIGRATE = {"django_content_type", "auth_permission", "django_site"}
# Without a cache too, these pass only inside the transaction of a TestCase.
NEED_THEIR_TRANSACTION = {"DisableDurabiltityCheckTests", "SelectOnSaveTests", "SchemaTests",
                          "ExclusionConstraintTests", "TestTransactionNow", "MigrateTestCase",
                          "ExplainTests"}
outcomes = collections.Counter()


def repeating(ask):
    def repeat(*arguments):
        def is_current():
            """After a failed write, no hit is taken until Redis has caught up."""
            nonlocal rows
            refused = outcomes["too_old"]
            rows, _ = ask(*arguments)
            return outcomes["too_old"] == refused

        misses = outcomes["miss"]
        rows, hit = ask(*arguments)
        if outcomes["miss"] > misses:
            until(is_current)
        return rows, hit
    return repeat


class Runner(DiscoverRunner):
    test_runner = mlctest.Runner

    def setup_databases(self, **options):
        made = super().setup_databases(**options)
        for connection, *_ in made:
            Session(connection.settings_dict["NAME"]).applied()
        return made

    def suite_result(self, suite, result, **_):
        print("reads:", dict(outcomes))
        failed = len(result.failures) + len(result.errors)
        if not 0 < outcomes["miss"] <= outcomes["redis"] + outcomes["near"]:
            print(f"not ok - {sys.argv[1]} of Django: there were too few hits")
            failed += 1
        return failed


def delete_rows(case):
    if case._databases_support_transactions():
        return roll_back(case)
    for alias in case._databases_names(include_mirrors=False):
        connection = connections[alias]
        tables = set(connection.introspection.table_names())
        with transaction.atomic(alias), connection.cursor() as cursor:
            cursor.execute("".join(f"DELETE FROM {connection.ops.quote_name(table)};"
                                   for table in tables - MADE_BY_MIGRATE))


def load_apps():
    """runtests.py has replaced INSTALLED_APPS by now."""
    django.conf.settings.INSTALLED_APPS.append("mlcache.django")
    setup()
    from mlcache._admission import Admission
    from mlcache.django import _statements
    mock.patch.object(Admission, "admits", lambda *_: True).start()
    _statements.ask = repeating(_statements.ask)


sys.modules["suite_settings"] = settings = types.ModuleType("suite_settings")
vars(settings).update(
    SECRET_KEY="test", USE_TZ=False, TEST_RUNNER="suite_settings.Runner", Runner=Runner,
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    DATABASES={alias: {"ENGINE": "django.db.backends.postgresql", "NAME": f"{alias}_{os.getpid()}",
                       "HOST": os.environ["PGHOST"], "PORT": os.environ["PGPORT"]}
               for alias in ("default", "other")},
    MLCACHE={"URL": URL, "MODELS": ["*"], "OPTIONS": {
        "timeout": PATIENCE, "on_read": lambda _, outcome: outcomes.update([outcome])}})
if django.VERSION < (6, 0):
    settings.DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
setup, django.setup = django.setup, load_apps
TestCase._databases_support_transactions = classmethod(
    lambda cls: cls.__name__ in NEED_THEIR_TRANSACTION)
roll_back, TestCase._fixture_teardown = TestCase._fixture_teardown, delete_rows
sys.argv += ["--settings=suite_settings", "--parallel=1", "--noinput"]
runpy.run_path(f"{TESTS}/runtests.py", run_name="__main__")
