"""From a commit to the new page, beside a request that misses, with another reader browsing."""
import statistics
import threading
import time

from shop import Gateway
from world import applied, define_edge, sql


def measure(gateway, product):
    gateway.cached(product)
    n = sql("UPDATE product SET n = n + 1 WHERE id = %s RETURNING n", product)
    committed = time.perf_counter()
    while True:
        asked = time.perf_counter()
        if gateway.page(product)[0] == n:
            return asked - committed, time.perf_counter() - asked


def browse(gateway, done):
    while not done.is_set():
        for product in range(1, 51):
            gateway.page(product)


for kind, repeat_after in (("varnish", 1000), ("nginx", 0)):
    gateway = Gateway(kind)
    done = threading.Event()
    reader = threading.Thread(target=browse, args=(gateway, done))
    reader.start()
    try:
        applied(define_edge(kind, gateway.url, repeat_after=repeat_after))
        times = [measure(gateway, turn % 50 + 1) for turn in range(500)]
    finally:
        done.set()
        reader.join()
        gateway.kill()
    for what, seconds in zip(("the old page is served for", "a miss takes"), zip(*times)):
        cuts = statistics.quantiles(seconds, n=100)
        print(f"{kind}: {what} p50 {cuts[49] * 1e3:.1f} ms, p99 {cuts[98] * 1e3:.1f} ms,"
              f" at most {max(seconds) * 1e3:.1f} ms")
