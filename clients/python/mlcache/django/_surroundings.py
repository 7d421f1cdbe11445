"""What any function or page may depend on, besides its arguments and the database."""
import functools
import importlib
import inspect
import sys
import uuid
from typing import Any

from django.conf import settings
from django.utils import timezone, translation

_epoch = ""     # changes with each test, and with each file that runserver has seen edited


def surroundings() -> str:
    return str(settings.CACHE_MIDDLEWARE_KEY_PREFIX) + repr(
        [translation.get_language(), timezone.get_current_timezone_name(), _epoch])


def keep_tests_apart() -> None:
    """A test has its own mocks and settings, and --keepdb would keep the values of older code."""
    if hasattr(sys.modules.get("django.core.mail"), "outbox"):      # only a test runner makes it
        _hook_test_cases()


@functools.cache
def _hook_test_cases() -> None:
    case = importlib.import_module("django.test").SimpleTestCase
    original = inspect.getattr_static(case, "_pre_setup")
    of_class = isinstance(original, classmethod)    # from Django 5.2 on

    def pre_setup(test: Any) -> None:
        begin_anew()
        (original.__func__ if of_class else original)(test)

    case._pre_setup = classmethod(pre_setup) if of_class else pre_setup
    begin_anew()


def begin_anew(**_: object) -> None:
    global _epoch
    _epoch = uuid.uuid4().hex
