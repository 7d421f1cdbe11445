"""What one query costs Django between its compiler and its rows, as a hit and without a cache."""
import statistics
import time

import wsgi  # noqa: F401
from shop.models import Product

import mlcache

CALLS, TURNS = 28, 200      # the queries of a request


def timed(queryset):
    compiler = queryset.query.get_compiler("default")
    statement = compiler.as_sql()
    compiler.as_sql = lambda: statement
    began = time.process_time(), time.perf_counter()
    with mlcache.request(snapshot=True):
        for _ in range(CALLS):
            list(compiler.execute_sql())
    return time.process_time() - began[0], time.perf_counter() - began[1]


product = Product.objects.filter(pk=Product.objects.first().pk)
turns = [(timed(product), timed(product.uncached())) for _ in range(TURNS)]
print("\n| a row by its key | hit, us | plain, us | ratio |")
for at, name in enumerate(["CPU of Django", "elapsed"]):
    hit, plain = (statistics.median(one[at] for one in side) * 1e6 / CALLS for side in zip(*turns))
    print(f"| {name} | {hit:.0f} | {plain:.0f} | {hit / plain:.2f} |")
