"""The cases of the test of tenants, and the requests that a seed gives each of them."""
import contextvars
import itertools
import os
import random
from typing import NamedTuple

SEED = os.environ["MLC_SEED"]
TENANTS = "public", "north", "south"
SETTINGS = {"search_path": "search_path", "role": "role", "setting": "app.tenant"}
CALLERS = "thread", "threads", "asyncio", "asgi", "inherited", "fork"
# When each kind of connection can get its tenant.
MOMENTS = {
    "plain": ("middleware", "connect", "transaction"),
    "persistent": ("middleware", "transaction"),
    "pool": ("middleware", "checkout", "transaction"),
    "pgbouncer": ("transaction",),
}
CACHED = {"django": ("query", "function", "view"), "psycopg": ("function",),
          "sqlalchemy": ("query", "function")}

tenant = contextvars.ContextVar("tenant")


class Case(NamedTuple):
    library: str
    connections: str
    by: str
    moment: str
    caller: str
    start: str      # "warm" has a call before the first request

    def __str__(self):
        return " ".join(self)

    @property
    def table(self):
        return "by_" + self.by

    @property
    def host(self):
        return os.environ["MLC_POOLER" if self.connections == "pgbouncer" else "PGHOST"]

    @property
    def is_lazy(self):
        """Is the tenant set only when somebody asks for a connection?"""
        return self.moment == "checkout" or self.moment == "connect" and self.library != "psycopg"

    def value(self, name):
        return "none" if (self.by, name) == ("role", "public") else name

    def choice(self, name):
        """The statement that chooses a tenant."""
        is_local = self.moment == "transaction"
        return f"SELECT set_config('{SETTINGS[self.by]}', '{self.value(name)}', {is_local})"

    def write(self):
        return f"UPDATE {self.table} SET payer = payer || ' has written'"

    def options(self, varies):
        """Those of a function or view.  The manual wants a custom setting named in the scope."""
        options = {"vary": tenant.get if varies else ()}
        if self.has_scope(varies):
            options["scope"] = lambda *_: {SETTINGS[self.by]: tenant.get()}
        return options

    def has_scope(self, varies):
        return self.by == "setting" or varies and (self.by, self.moment) == (
            "search_path", "checkout")

    def promises_hit(self, request, is_job=False):
        """Follows "The database session" and "Your own writes" in docs/reference/memoize.md."""
        if request.writes or request.job and not self.promises_hit(request.job, True):
            return False
        if request.cached == "query" or self.library == "django":
            return True
        is_handed = request.reader != "itself" and request.passing != "argument"
        takes_its_own = self.is_lazy and not request.holds
        if self.moment == "connect" and (is_job or is_handed and not takes_its_own):
            return False    # nothing is known of a connection that has run nothing
        if self.has_scope(request.varies):
            return True
        if takes_its_own and self.moment == "checkout":
            return False    # it sets its tenant itself
        # A connection of another thread or task, with another tenant, is in its reach.
        inherits = is_job or self.start == "warm" and self.caller not in ("thread", "threads")
        if takes_its_own:
            return not inherits
        return request.passing == "argument" or not is_handed and not inherits


class Request(NamedTuple):
    tenant: str
    cached: str
    varies: bool = False
    passing: str = "context"    # how a function gets its connection or pool
    reader: str = "itself"      # or a "child" with a copy of its context, or a "stranger" without
    holds: bool = False         # does it take a connection even if it need not set the tenant?
    writes: bool = False
    job: "Request | None" = None    # runs first, with a copy of the context

    def expected(self):
        own = self.tenant + " has written" * self.writes
        return [*self.job.expected(), own] if self.job else [own]


def is_possible(case):
    if case.connections == "persistent":
        # It belongs to a thread.  SQLAlchemy has its pool for that.
        has_thread = case.caller != "asyncio" and (case.library, case.caller) != ("django", "asgi")
        if not has_thread or case.library == "sqlalchemy":
            return False
    return case.moment in MOMENTS[case.connections]


def all_cases():
    moments = dict.fromkeys(itertools.chain(*MOMENTS.values()))
    product = itertools.product(CACHED, MOMENTS, SETTINGS, moments, CALLERS, ("cold", "warm"))
    return list(filter(is_possible, map(Case._make, product)))


def sample():
    """For each library, it has every pair of the other choices."""
    cases, chosen, covered = all_cases(), [], set()
    random.Random(SEED).shuffle(cases)
    pairs = {case: {(case.library, *pair) for pair in itertools.combinations(case[1:], 2)}
             for case in cases}
    while pairs[best := max(cases, key=lambda case: len(pairs[case] - covered))] - covered:
        chosen.append(best)
        covered |= pairs[best]
    return sorted(chosen)


def requests_of(case):
    """Each kind of read is made for each tenant, once alone and once in a random company."""
    dice = random.Random(f"{SEED} {case}")

    def request(name, cached, varies):
        if case.library == "django":
            return Request(name, cached, varies)
        passing = dice.choice(("context", "argument", "object"))
        readers = "itself", "child", "stranger"
        # Only an argument can bring a connection to a stranger.
        return Request(name, cached, varies, passing,
                       dice.choice(readers[:2] if passing == "context" else readers))

    found = []
    for cached, varies in itertools.product(CACHED[case.library], (False, True)):
        for _ in range(3 if case.library == "psycopg" else 1):
            alone = request("", cached, varies)
            for name in TENANTS:
                own = alone._replace(tenant=name)
                writes = case.moment == "transaction" and dice.random() < 0.5
                job = None if writes else alone._replace(tenant=dice.choice(TENANTS))
                found += own, own._replace(holds=True, writes=writes, job=job)
    return found, dice
