"""The client beside time limits, frozen clocks, tracers and green threads."""
import contextvars
import dataclasses
import datetime
import functools
import os
import pickle
import signal
import subprocess
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor

import freezegun
import psycopg

import mlcache
from mlctest import PATIENCE, main, until
from recorded import OPTIONS, URL, WIRE, Case

NAME = "SELECT name FROM item WHERE id = 1"
TENANT = contextvars.ContextVar("tenant")


class TimeIsUp(Exception):
    pass


def strike(error, *_):
    raise error


def expire(*_):
    signal.raise_signal(signal.SIGUSR1)


class Guest(Case):
    def setUp(self):
        super().setUp()
        self.connection = self.enterContext(psycopg.connect(autocommit=True))
        self.cache = self.cache_with()

    def cache_with(self, url=URL, **options):
        return self.enterContext(
            mlcache.Cache(url, self.connection, dataclasses.replace(OPTIONS, **options)))

    def name(self):
        return self.connection.execute(NAME).fetchone()[0]

    def output(self, program):
        done = subprocess.run([sys.executable, "-c", "if True:" + program], text=True,
                              capture_output=True, cwd=os.environ["MLC_WORK"], timeout=PATIENCE)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.strip()


class TimeLimits(Guest):
    def limit(self, error=TimeIsUp):
        before = signal.signal(signal.SIGUSR1, functools.partial(strike, error))
        self.addCleanup(signal.signal, signal.SIGUSR1, before)

    def test_while_a_value_is_stored_read_or_counted(self):
        self.limit()
        for step in "dumps", "loads":
            codec = types.SimpleNamespace(
                **{"__name__": step, "dumps": pickle.dumps, "loads": pickle.loads, step: expire})
            read = self.cache.memoize(serializer=codec)(self.name)
            with self.subTest(step), self.assertRaises(TimeIsUp):
                read(), read()
        self.assertRaises(TimeIsUp, self.cache_with(on_read=expire).memoize()(self.name))

    def test_in_the_trace_of_a_miss(self):
        """The handler runs inside the trace, when that looks at the function which is called."""
        class Globals(dict):
            def get(self, *_):
                expire()

        self.limit()
        helper = types.FunctionType((lambda: None).__code__, Globals())
        read = self.cache.memoize(key=lambda _: 0)(lambda work: self.name() and work())
        self.assertRaises(TimeIsUp, read, helper)

    def test_one_that_looks_like_a_failure_of_redis(self):
        self.limit(TimeoutError)
        read = self.cache_with(f"unix://{WIRE.path}").memoize()(self.name)
        read()
        with WIRE.holding(b"mlc_get") as has_come, self.assertRaises(TimeoutError):
            threading.Thread(target=lambda: (until(has_come), signal.pthread_kill(
                threading.main_thread().ident, signal.SIGUSR1))).start()
            read()

    def test_one_that_was_caught_is_not_raised_again(self):
        self.limit()
        try:
            expire()
        except TimeIsUp:
            self.assertIs(self.cache.memoize()(lambda: self.name() and sys)(), sys)


class FrozenTime(Guest):
    def test_dates_as_arguments_and_values(self):
        same = self.cache.memoize()(lambda value: self.name() and value)
        real = datetime.date(2020, 1, 2), datetime.datetime(2020, 1, 2, 3)
        with freezegun.freeze_time("2024-03-01"):
            for value in *real, datetime.date.today(), datetime.datetime.now():
                with self.outcomes(miss=1, redis=1):
                    self.assertEqual([same(value), same(value)], [value] * 2)

    def test_no_deadline_is_set_by_a_frozen_clock(self):
        self.cache = self.cache_with(f"unix://{WIRE.path}", retry_after=0.01)
        read = self.cache.memoize()(self.name)
        with freezegun.freeze_time("2090-01-01"), WIRE.cut():
            read()
        until(lambda: read() and self.cache.stats()["hits"])


class Tracers(Guest):
    def test_a_tool_keeps_the_trace_that_it_has(self):
        lines = []

        def tool(frame, event, _):
            lines.append((frame.f_code.co_name, event))
            return tool if frame.f_code.co_name == "name" else None

        self.addCleanup(sys.settrace, None)
        sys.settrace(tool)
        for vary in None, ():
            lines.clear()
            read = self.cache.memoize(vary=vary)(self.name)
            with self.outcomes(miss=1, redis=1):
                read(), read()
            self.assertIs(sys.gettrace(), tool)
            self.assertIn(("name", "line"), lines)

    def test_nothing_is_stored_if_a_debugger_takes_the_trace(self):
        def debugger(*_):
            return None

        self.addCleanup(sys.settrace, None)
        with self.outcomes(not_stored=1):
            self.cache.memoize()(lambda: sys.settrace(debugger) or self.name())()
        self.assertIs(sys.gettrace(), debugger)

    def test_nor_if_its_context_reaches_a_thread_that_is_not_traced(self):
        self.addCleanup(TENANT.reset, TENANT.set(1))
        worker = self.enterContext(ThreadPoolExecutor(1))
        read = self.cache.memoize(key=lambda _: 0)(
            lambda submit: submit(contextvars.copy_context().run, self.name).result())
        with self.outcomes(uncacheable=1):
            read(lambda *job: contextvars.Context().run(worker.submit, *job))
        self.assert_reason("cannot be traced")

    def test_loads_that_are_never_stored_are_not_traced_for_ever(self):
        traced = []

        @self.cache.memoize()
        def read(is_plain):
            traced.append(sys.gettrace() is not None)
            return self.name() and (is_plain or sys)

        for _ in range(20):
            read(False)
        self.assertEqual(traced, [True] * 10 + [False] * 10)
        with self.outcomes(not_stored=1, miss=1, redis=1):
            read(True), read(True), read(True)


class GreenThreads(Guest):
    def test_requests_under_gevent_and_eventlet_patch_nothing(self):
        for library, patch, wait in (("gevent", "import gevent.monkey as m; m.patch_all()", "get"),
                                     ("eventlet", "eventlet.monkey_patch()", "wait")):
            with self.subTest(library):
                program = f"""
                    import {library}
                    {patch}
                    import concurrent.futures as futures, socket, subprocess, threading
                    def methods():
                        return [dict(vars(each)) for each in (
                            socket.socket, subprocess.Popen, futures.Future, threading.Thread,
                            futures.ThreadPoolExecutor)]
                    before = methods()
                    import mlcache, psycopg2
                    connection = psycopg2.connect("")
                    connection.autocommit = True
                    cache = mlcache.Cache({URL!r}, connection, mlcache.Options(
                        timeout={PATIENCE}, lease={PATIENCE}, release={library!r}))
                    @mlcache.request(snapshot=True)
                    @cache.memoize(vary=())
                    def read():
                        (cursor := connection.cursor()).execute({NAME!r})
                        return cursor.fetchone()[0]
                    {library}.spawn(lambda: [read() for _ in range(3)]).{wait}()
                    print(read(), cache.stats()["hits"], methods() == before)"""
                self.assertEqual(self.output(program), "shoe 3 True")


main()
