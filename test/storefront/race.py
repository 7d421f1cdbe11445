"""Runs the shop with each cache in turns, and prints what test/bench/storefront reports.

Each contender is a process with a database of its own, and gets the same requests and writes in
the same order.  So a page is stale if it differs from the one that the shop without a cache gave
at that point, and the hit ratio is the share of that shop's statements which were not sent.
"""
import itertools
import json
import os
import random
import statistics
import subprocess
import sys
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cputime import cpu, cpu_since

CONTENDERS = "none", "cachalot", "cacheops", "mlcache"
PRODUCTS = 500
WRITES = 0.05
TURN = 100      # requests
# The weights of the writers.  The peers' manuals promise to notice those of "orm".
MIXES = {"all": dict(save=40, create=25, cascade=2, update=15, raw=8, sql_cascade=2, psql=8),
         "orm": dict(save=60, create=37, cascade=3)}
WORK = Path(os.environ["MLC_WORK"])


def requests(mix):
    """Yields (writer, product) or (None, path).  Zipf's law chooses the product of each."""
    dice = random.Random(1)
    weights = list(itertools.accumulate(rank ** -1.05 for rank in range(1, PRODUCTS + 1)))
    while True:
        number, = dice.choices(range(1, PRODUCTS + 1), cum_weights=weights)
        if dice.random() < WRITES:
            yield dice.choices(list(mix), mix.values())[0], number
        else:
            yield None, dice.choices([f"/product/{number}", f"/category/{1 + (number - 1) % 20}",
                                      f"/customer/{2 * number - 1}", "/"], [60, 25, 5, 10])[0]


def serve():
    """The contender's side.  It answers each line of requests with a line of results."""
    import wsgi
    from shop import stock
    from shop.writers import WRITERS

    stock.make(PRODUCTS)
    for line in sys.stdin:
        turn, pages, statements = json.loads(line), [], 0
        began = time.perf_counter(), time.process_time()
        for writer, what in turn:
            if writer:
                WRITERS[writer](what)
            else:
                body, sent = wsgi.get(what)
                pages.append(zlib.crc32(body))
                statements += sent
        print(json.dumps(dict(wall=time.perf_counter() - began[0], pages=pages, sql=statements,
                              app=time.process_time() - began[1])), flush=True)


class Contender:
    def __init__(self, name):
        server = WORK / ("with" if name == "mlcache" else "without")
        environment = {**os.environ, "SHOP_CACHE": name, "PGHOST": f"{server}/far",
                       "PGDATABASE": name, "MLC_REDIS_URL": f"unix://{WORK}/{name}/far/redis.sock"}
        subprocess.run(["createdb", name], env=environment, check=True)
        self.pids = {"database": (server / "data/postmaster.pid").read_text().split()[0],
                     "redis": (WORK / name / "pid").read_text().strip()}
        self.process = subprocess.Popen([sys.executable, __file__], env=environment, text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.turns = []

    def take(self, turn):
        before = {what: cpu(pid) for what, pid in self.pids.items()}
        print(json.dumps(turn), file=self.process.stdin, flush=True)
        result = json.loads(self.process.stdout.readline())
        for what, pid in self.pids.items():
            result[what] = cpu_since(pid, before[what])
        self.turns.append(result)


def report(contenders):
    """The first turn has warmed the caches."""
    def total(turns, what):
        return sum(turn[what] for turn in turns)

    plain, ours = (contenders[name].turns[1:] for name in ("none", "mlcache"))
    truth = [page for turn in plain for page in turn["pages"]]
    print(f"{len(truth)} pages.  CPU is in ms a page, writes included.  The ratio is the median"
          " of the turns.\n"
          "| cache | pages/s | x mlcache | hit ratio | CPU: database | Redis | Django | stale |")
    for name, contender in contenders.items():
        turns = contender.turns[1:]
        pages = [page for turn in turns for page in turn["pages"]]
        costs = [1000 * total(turns, what) / len(pages) for what in ("database", "redis", "app")]
        ratio = statistics.median(our["wall"] / own["wall"] for our, own in zip(ours, turns))
        print(f"| {name} | {len(pages) / total(turns, 'wall'):.0f} | {ratio:.2f}"
              f" | {1 - total(turns, 'sql') / total(plain, 'sql'):.1%}"
              f" | {' | '.join(f'{cost:.3f}' for cost in costs)}"
              f" | {sum(page != right for page, right in zip(pages, truth))} |")


def main(mix, warm, measured):
    contenders = {name: Contender(name) for name in CONTENDERS}
    stream = requests(MIXES[mix])
    try:
        with ThreadPoolExecutor(len(contenders)) as pool:
            turn = list(itertools.islice(stream, warm))
            list(pool.map(lambda contender: contender.take(turn), contenders.values()))
        print("The caches are warm.", flush=True)
        for number in range(measured // TURN):
            turn = list(itertools.islice(stream, TURN))
            for name in random.Random(number).sample(CONTENDERS, len(CONTENDERS)):
                contenders[name].take(turn)
    finally:
        for contender in contenders.values():
            contender.process.communicate()
    report(contenders)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])) if sys.argv[1:] else serve()
