"""Each caller gets what it gets with the cache off, and hits where the manual promises them.

A case runs in processes of its own: once with the cache off, and once with it on.
"""
import logging
import os
import pathlib
import pickle
import sys
import traceback
import unittest

import psycopg

import django_site
import driver_sites
import plan
from callers import CALLERS, WIDTH
from mlctest import LONG, PATIENCE, TIMEOUTS, main, quiesce

URL = os.environ["MLC_REDIS_URL"]
SITES = {"django": django_site.Site, "psycopg": driver_sites.Psycopg,
         "sqlalchemy": driver_sites.Alchemy}

sites = []      # A site is never cleaned up, but ends with its process.


def in_fork(function, *args):
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        try:
            with open(writing, "wb") as pipe:
                try:
                    pickle.dump((function(*args), ""), pipe)
                except BaseException:
                    pickle.dump((None, traceback.format_exc()), pipe)
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading, "rb") as pipe:
        value, error = pickle.load(pipe)
    os.waitpid(child, 0)
    if error:
        raise RuntimeError(error)
    return value


def play(site, serve, is_on):
    """Returns each request with its answer, and those that had no hit in the end."""
    (requests, dice), answers, missed = plan.requests_of(site.case), [], []
    regulars = [each for each in requests if each.user != plan.NEWCOMER]

    def ask(*together):
        found = [(*part, *answer) for request, served in zip(together, serve(together))
                 for part, answer in zip(request.parts(), served, strict=True)]
        answers.extend((request, text) for request, _, text, _ in found)
        return found

    if is_on:
        left = dice.sample(regulars, len(regulars))
        while left:
            ask(*left[:(count := dice.randint(1, WIDTH))])
            del left[:count]
        # A request may have run beside a writer, and stored nothing.  And a statement is stored
        # only when it repeats, and PostgreSQL may first ask for a longer key.
        for each in regulars:
            ask(each)
    site.is_metered = is_on
    for each in requests:
        for request, host, _, is_hit in ask(each):
            if is_on and site.case.promises_hit(request, host) and not is_hit:
                missed.append(f"{request}\nduring {host and host._replace(job=None)}\n"
                              f"{site.cache.uncached()}\n{site.cache.stats()}")
    return answers, missed


def run(case, is_on):
    options = {"enabled": is_on, "release": str(case), "steady": True, "timeout": PATIENCE,
               "lease": PATIENCE}
    sites.append(site := SITES[case.library](case, URL, options))

    def worker(serve):
        site.after_fork()
        return play(site, serve, is_on)

    with CALLERS[case.caller](site, lambda: site.start(case.start == "warm")) as serve:
        return in_fork(worker, serve) if case.caller == "fork" else play(site, serve, is_on)


class Tenants(unittest.TestCase):
    def __init__(self, case):
        super().__init__("compare")
        self.case = case

    def id(self):
        return str(self.case)

    def compare(self):
        if self.case.connections == "pgbouncer" and "MLC_POOLER" not in os.environ:
            self.skipTest("there is no pgbouncer")
        off = dict(in_fork(run, self.case, False)[0])
        self.assertEqual(off, {request: request.expected() for request in off})
        answers, missed = in_fork(run, self.case, True)
        for request, found in answers:
            self.assertEqual(found, off[request],
                             f"it differs from the answer with the cache off: {request}")
        if missed:
            self.fail(f"{len(missed)} requests have no hit, such as {missed[0]}")


def load_tests(*_):
    with psycopg.connect(autocommit=True) as session:
        session.execute("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache"
                        f" OPTIONS (url '{URL}', {TIMEOUTS})")
        session.execute(pathlib.Path(__file__).with_name("schema.sql").read_text())
        quiesce(session.execute)
    words = set(sys.argv[1:])
    cases = plan.long_form() if LONG or words else plan.sample()
    chosen = [case for case in cases if words <= set(case)]
    if half := os.environ.get("MLC_HALF"):
        chosen = chosen[("odd", "even").index(half)::2]
    return unittest.TestSuite(map(Tenants, chosen))


# Many requests are meant to go uncached.  A missing hit is reported with the reasons.
logging.getLogger("mlcache").setLevel(logging.ERROR)
main(argv=sys.argv[:1])
