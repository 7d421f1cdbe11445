"""A process of the shop.  A scene sends it Python code or names of pages, each as one request."""
import importlib
import logging
import multiprocessing
import sys
import textwrap
import time
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Callable

import django
# These are imported before the forks only to save each process the time.
import django.core.management.commands.migrate
import django.db.backends.postgresql.base
import django.test
from contestants import Contestant, Deployment, django_settings
from django.conf import settings
from django.core.signals import request_finished, request_started
from mlctest import PATIENCE


@dataclass
class Response:
    value: Any = None
    error: str | None = None
    queries: int = 0        # reads of the shop's tables that reached PostgreSQL
    warnings: list[str] = field(default_factory=list)


@dataclass
class Observations:
    """What the shop's users and operators have seen during a scene."""

    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    old_pages: list[str] = field(default_factory=list)
    reloaded_pages: set[str] = field(default_factory=set)
    queries: int = 0


class Process:
    def __init__(self, contestant: Contestant, deployment: Deployment, home: Path,
                 seen: Observations) -> None:
        self.seen = seen
        self.pipe, other_end = multiprocessing.Pipe()
        self.child = multiprocessing.get_context("fork").Process(
            target=serve, args=(other_end, contestant, deployment, home))
        self.child.start()
        other_end.close()

    def kill(self) -> None:
        self.child.kill()
        self.child.join()

    def begin(self, code: str) -> None:
        self.pipe.send(("run", textwrap.dedent(code)))

    def answers_within(self, seconds: float) -> bool:
        return self.pipe.poll(seconds)

    def response(self) -> Response:
        if not self.answers_within(PATIENCE):
            raise TimeoutError("the shop does not answer")
        response: Response = self.pipe.recv()
        self.seen.warnings += response.warnings
        self.seen.queries += response.queries
        if response.error:
            self.seen.errors.append(response.error)
        return response

    def run(self, code: str) -> Any:
        """Runs code among the names of shop/shell.py, until it ends or calls pause().

        Returns the code's variable "result".
        """
        self.begin(code)
        return self.response().value

    def resume(self) -> None:
        self.pipe.send(("resume", ""))
        self.response()

    def read(self, *names: str) -> dict[str, str]:
        """Returns the pages whose requests have not failed."""
        pages = {}
        for name in names:
            self.pipe.send(("read", name))
            response = self.response()
            if response.queries:
                self.seen.reloaded_pages.add(name)
            if not response.error:
                pages[name] = response.value
        return pages


class WarningCollector(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.messages.append(record.getMessage())

    def take(self) -> list[str]:
        taken, self.messages = self.messages, []
        return taken


def serve(pipe: Connection, contestant: Contestant, deployment: Deployment, home: Path) -> None:
    """The life of the child process."""
    if deployment.clock_ahead:
        true_time = time.time
        time.time = lambda: true_time() + deployment.clock_ahead
    warnings = WarningCollector()
    logging.root.addHandler(warnings)
    logging.captureWarnings(True)

    sys.path.append(str(home))      # for the scene's own migrations
    settings.configure(**django_settings(contestant, deployment, home))
    django.setup()
    if contestant.glue:
        importlib.import_module(contestant.glue)
    from shop import pages, shell

    def pause() -> None:
        pipe.send(Response())
        pipe.recv()

    names = {**vars(shell), "pause": pause}

    def run(code: str) -> Any:
        exec(code, names)
        return names.pop("result", None)

    handlers: dict[str, Callable[[str], Any]] = {"run": run, "read": pages.page}
    while True:
        kind, argument = pipe.recv()
        response = Response()
        shell.queries.clear()
        request_started.send(None)
        try:
            response.value = handlers[kind](argument)
        except (Exception, SystemExit) as error:        # A test run that fails calls exit().
            response.error = repr(error)
        request_finished.send(None)
        response.queries, response.warnings = len(shell.queries), warnings.take()
        pipe.send(response)
