"""The decorator memoize(): names a function's calls, and runs them through the recorder."""
import asyncio
import functools
import inspect
from typing import Any, Callable, TypeVar, cast

from ._drivers import kind_of
from ._io import run
from ._load import Request, Serializer
from ._options import Vary, positive
from ._recorder import Recorder
from ._sources import visit
from ._stable import Opaque, name_of, stable, token
from ._vary import Definition, Own, note_file, signature_of

F = TypeVar("F", bound=Callable[..., Any])
Question = tuple[Request, list[Any], bool]      # with its sources, and whether one is an argument

MOST_FUNCTIONS = 10_000


class Memoizer:
    def __init__(self, recorder: Recorder, ttl: float | None, scope: object, stale: float | None,
                 key: Callable[..., object] | None, serializer: Serializer | None,
                 vary: Vary | None) -> None:
        self.recorder = recorder
        self.ttl = None if ttl is None else positive("ttl", ttl)
        self.stale = positive("stale", stale) if stale else None
        self.scope = scope
        self.scope_takes_arguments = callable(scope) and _takes_arguments(scope)
        self.key = key
        self.vary = Own(vary)
        self.serializer = serializer
        recorder.track_database()

    def __call__(self, function: F) -> F:
        if isinstance(function, (classmethod, staticmethod)):
            return cast(F, type(function)(self(function.__func__)))
        if not hasattr(function, "__qualname__"):
            raise TypeError(f"a {name_of(type(function))} has no name, and cannot be memoized")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{name_of(function)} is a generator, which cannot be memoized")
        note_file(function)
        recorder, describe = self.recorder, self._describer(function)

        async def produce(*args: Any, **kwargs: Any) -> Any:
            return function(*args, **kwargs)

        def blocking(*args: Any, **kwargs: Any) -> Any:
            if not (question := describe(args, kwargs)):
                return function(*args, **kwargs)
            load = run(recorder.ask(question[0], run(visit(*question[1:], in_loop=False))))
            if load.hit:
                return load.value
            return run(recorder.through(load, lambda: produce(*args, **kwargs)))

        async def awaiting(*args: Any, **kwargs: Any) -> Any:
            if not (question := describe(args, kwargs)):
                return await function(*args, **kwargs)
            load = await recorder.ask(question[0], await visit(*question[1:], in_loop=True))
            return await recorder.through(load, functools.partial(function, *args, **kwargs))

        async def in_threads(*args: Any, **kwargs: Any) -> Any:
            question: Question | None = await recorder.where_queries_run(describe, args, kwargs)
            if not question:
                return await function(*args, **kwargs)
            load = await recorder.ask_in_threads(
                question[0], await visit(*question[1:], in_loop=True))
            if load.hit:
                return load.value
            try:
                with load:
                    value = await function(*args, **kwargs)
                await recorder.in_thread(lambda: recorder.finish(load, value))
            except asyncio.CancelledError:
                recorder.abandon(load)
                raise
            except BaseException:
                await recorder.in_thread(lambda: recorder.finish(load, failed=True))
                raise
            return value

        wrapper: Callable[..., Any] = awaiting if recorder.is_async else in_threads
        if not inspect.iscoroutinefunction(function):
            if recorder.is_async:
                raise TypeError(f"an AsyncCache memoizes coroutine functions, "
                                f"and {name_of(function)} is none")
            wrapper = blocking
        return cast(F, functools.wraps(function)(wrapper))

    def _describer(self, function: Callable[..., Any]) -> Callable[
            [tuple[Any, ...], dict[str, Any]], Question | None]:
        label, signature = name_of(function), signature_of(function)
        serializer = getattr(self.serializer, "__name__", name_of(type(self.serializer)))
        prefix = stable([label, self.ttl, serializer])
        names = list(signature.parameters)
        simple = all(each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)
                     for each in signature.parameters.values())
        options, defined = self.recorder.gateway.options, None

        def define(seen: Any) -> str:
            nonlocal defined
            defined = defined or self._define(label, function)
            seen.sources += defined.sources
            return defined.name

        def describe(args: tuple[Any, ...], kwargs: dict[str, Any]) -> Question | None:
            values: Any = args
            told = self.vary.told(options, *args, **kwargs)
            if kwargs or not simple or len(args) != len(names):
                # Programs without vary rely on hits whatever the order of their keywords.
                bound = signature.bind(*args, **kwargs if told else dict(sorted(kwargs.items())))
                bound.apply_defaults()
                values = bound.arguments.values()
            arguments = [(f"its argument {name}", value) for name, value in zip(names, values)]
            if self.key:
                arguments = [("its key", self.key(*args, **kwargs))]
            scope, ambient = self.scope, False
            if callable(scope):
                ambient = not self.scope_takes_arguments
                scope = scope() if ambient else scope(*args, **kwargs)
            seen: Any = told or self._fingerprint(label)
            try:
                parts = [prefix, define(seen) if told else seen.enclosed(function)]
                enclosed = len(seen.sources)
                parts += [_spell(label, what, seen.argument, value) for what, value in arguments]
                parts += [stable(seen.behind(value)) for value in values
                          if self.key or not kind_of(value)]
                is_given = len(seen.sources) > enclosed
                parts.append(seen.context())
                is_given |= bool(told) and len(seen.sources) > enclosed
                _spell(label, "its scope", stable, scope)
            except (Opaque, RecursionError) as error:
                pass_by(self.recorder, label, error)
                return None
            sources = (seen.sources or seen.global_sources) if options.enabled else []
            return Request("\0".join(parts), label, self.ttl, self.stale, scope, ambient,
                           serializer=self.serializer, watch=seen.watch, vary=seen.vary,
                           inner_vary=seen.inner_vary, advice=seen.advice), sources, is_given

        return describe

    def _define(self, label: str, function: object) -> Definition:
        """Two functions that look the same may differ in what is not seen, and share nothing."""
        defined = Definition(function, self.recorder.gateway.options.release)
        firsts = self.recorder.functions
        if len(firsts) < MOST_FUNCTIONS:
            firsts.setdefault(defined.name, function)
        if firsts.get(defined.name) != function:
            defined.name = token(function)
            self.recorder.refusals.tell_once(
                f"{label} is memoized more than once, so its entries serve only this process")
        return defined

    def _fingerprint(self, label: str) -> object:
        from ._inferred import fingerprint, threads
        if self.recorder.gateway.options.enabled:
            threads.follow()
        return fingerprint.Fingerprint(label, self.scope is not None)


def pass_by(recorder: Recorder, label: str, error: Exception) -> None:
    """Tells why a call that has no key runs uncached."""
    why = "a value holds itself" if isinstance(error, RecursionError) else error
    recorder.refusals.count(label, reason := f"It has no key: {why}.")
    recorder.refusals.tell_once(f"{label} is not cached: {reason}")
    recorder.gateway.monitor.count_recorded("", "uncacheable")


def _spell(label: str, what: str, spell: Callable[[object], str], value: object) -> str:
    try:
        return spell(value)
    except Opaque:
        raise
    except TypeError as error:
        raise TypeError(f"{label} cannot be memoized by {what}: {error}.  Give memoize() a key, "
                        "or the class a method __cache_key__()") from None


def _takes_arguments(function: Callable[..., Any]) -> bool:
    """ContextVar.get takes a default, which is not meant for an argument."""
    return not inspect.isbuiltin(function) and bool(signature_of(function).parameters)
