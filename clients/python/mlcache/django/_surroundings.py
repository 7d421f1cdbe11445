"""What any function or page may depend on, besides its arguments and the database."""
import functools
import importlib
import inspect
import sys
import uuid
from typing import Any

from django.conf import settings
from django.utils import timezone, translation

_test = ""      # stands for the test that is running


def surroundings() -> str:
    return str(settings.CACHE_MIDDLEWARE_KEY_PREFIX) + repr(
        [translation.get_language(), timezone.get_current_timezone_name(), _test])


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
        _begin_test()
        (original.__func__ if of_class else original)(test)

    case._pre_setup = classmethod(pre_setup) if of_class else pre_setup
    _begin_test()


def _begin_test() -> None:
    global _test
    _test = uuid.uuid4().hex
