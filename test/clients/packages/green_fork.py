"""Under gevent, forks with the strong key green:1 in the near cache, and changes its row."""
import os
import time

from gevent import monkey


def main():
    import mlcache
    import psycopg2

    connection = psycopg2.connect("")
    connection.autocommit = True
    cache = mlcache.Cache(os.environ["MLC_REDIS_URL"], connection,
                          mlcache.Options(hold=True, timeout=60))
    while cache.get("green:1") and not cache._reader.holder.hit("green:1"):
        time.sleep(0.02)
    if (child := os.fork()) == 0:
        while True:
            time.sleep(1)
    try:
        # This blocks the parent's greenlets, so only the child could hear the invalidation.
        connection.cursor().execute("UPDATE green SET n = 1")
        assert '"n":1' in cache.get("green:1")
    finally:
        os.kill(child, 9)


monkey.patch_all()
main()
