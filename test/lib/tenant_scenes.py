"""Where a tenant may live, and how tasks may loop over tenants."""
import asyncio
import collections
import contextvars
import dataclasses
import functools
import os
import threading
import types

from mlctest import LONG

TENANTS = [1, 2, 3, 1]
ID = "id"


@dataclasses.dataclass(slots=True)
class Job:
    user: dict

    @property
    def tenant(self):
        return self.user["id"]


@dataclasses.dataclass(frozen=True)
class Tenant:
    id: int

    def __int__(self):
        return self.id


current, job, local, state = 0, Job({}), threading.local(), types.SimpleNamespace()
own, frozen, shared, unset = map(contextvars.ContextVar, ["own", "frozen", "shared", "unset"])
CONTEXT = {"id": 0, "jobs": (job,), "state": state, "zero": 0}


class Keyed:
    @property
    def id(self):
        return current

    def __cache_key__(self):
        return current


@dataclasses.dataclass(frozen=True)
class Finder:
    def __call__(self):
        return current


class Proxy:
    def __getattr__(self, name):
        return shared.get()[name]


proxy, settings = Proxy(), collections.ChainMap(CONTEXT)


def set_tenant(number):
    global current
    current = job.user["id"] = local.id = state.id = CONTEXT["id"] = number
    os.environ["TENANT"] = str(number)
    own.set(number)
    frozen.set(Tenant(number))
    shared.set(CONTEXT)


def of_variable():
    return current


def of_either():
    return unset.get(None) or current


def of_context():
    return own.get() or current


# How the tenant is found, what gives the arguments, and whether a key of it is plain.
HOMES = [
    (lambda: current, tuple, False),
    (lambda: job.tenant, tuple, False),
    THREAD_LOCAL := (lambda: getattr(local, "id"), tuple, False),
    (lambda: of_either(), tuple, False),
    (lambda zero: zero + state.id, lambda: [0], False),
    (lambda: shared.get()["zero"] + current, tuple, False),
    (lambda: shared.get()["zero"] + of_variable(), tuple, False),
    (lambda: shared.get()["zero"] + int(os.getenv("TENANT")), tuple, False),
    (lambda: shared.get()["zero"] + settings["id"], tuple, False),
    (functools.partial(lambda holder: holder["id"], CONTEXT), tuple, False),
    (own.get, tuple, True),
    (frozen.get, tuple, True),
    (lambda: int(of_context()), tuple, False),
    (lambda: shared.get()[ID], tuple, False),
    (lambda: shared.get()["jobs"][0].tenant, tuple, False),
    (lambda: proxy.state.id, tuple, False),
    (lambda number: number, lambda: [current], False),
    (lambda given: given.tenant, lambda: [job], False),
    (Finder(), tuple, False),
]
# These are found in the arguments, and are the key themselves.
ARGUMENTS = [
    (lambda number: number, lambda: [current], True),
    (lambda given: given.tenant, lambda: [job], True),
    (lambda given: given[0]["id"], lambda: [(job.user,)], True),
    (lambda given: given.id, lambda: [Keyed()], False),
    (lambda given: given["of"].id, lambda: [{"of": Keyed()}], False),
]
# Outdated is warmed in turn, and then invalidated by a commit.
STATES = ["cold", "warm", "outdated"]


async def in_turn(call):
    return [await call(number) for number in TENANTS]


async def gathered(call):
    return await asyncio.gather(*map(call, TENANTS))


async def one_in_each_turn(call, after=lambda: None):
    tasks = []
    for number in TENANTS:
        tasks.append(asyncio.create_task(call(number)))
        await asyncio.sleep(0)
        after()
    return await asyncio.gather(*tasks)


async def with_a_reset(call):
    return await one_in_each_turn(call, lambda: set_tenant(0))


LOOPS = [gathered, one_in_each_turn, with_a_reset, in_turn]


def loops_for(shift):
    """The short form has each pair of home, option and loop."""
    return LOOPS if LONG else [LOOPS[shift % len(LOOPS)]]


class Scene:
    """A coroutine that returns its tenant.  No two scenes share entries."""

    def __init__(self, home, query):
        self.find, self.arguments, self.keeps_hits = home
        self.query, self.runs, self.name = query, 0, os.urandom(9)

    def __cache_key__(self):
        return self.name

    async def read(self, *args):
        self.runs += 1
        found = int(self.find(*args))
        await self.query()
        return found

    async def check(self, case, cached, loop, state, outdate):
        async def call(number, read=cached):
            set_tenant(number)
            return await read(*self.arguments())

        if state == "cold":
            case.assertEqual(await loop(functools.partial(call, read=self.read)), TENANTS)
        else:
            await in_turn(call)
        if state == "outdated":
            outdate()
        self.runs = 0
        case.assertEqual(await loop(call), TENANTS)
        case.assertEqual([job.tenant, CONTEXT["state"].id, CONTEXT["id"]], [current] * 3)
        if state == "warm":
            case.assertEqual(self.runs, 0 if self.keeps_hits else len(TENANTS))
        else:
            case.assertGreaterEqual(self.runs, len(set(TENANTS)))
            case.assertEqual(await in_turn(call), TENANTS, "what it has stored")

    async def check_steady(self, case, cached):
        """A program that keeps that promise gets its hits, wherever its tenant lives."""
        self.keeps_hits = True
        await self.check(case, cached, in_turn, "warm", None)
