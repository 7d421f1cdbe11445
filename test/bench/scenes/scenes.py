"""The scenes.  Each begins with a warm cache, and is judged when it has ended.

A scene's title finds its row in docs/reference/alternatives.md.  A scene may return a count,
which the matrix shows beside the harms.
"""
import random
import signal
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Callable

import psycopg2.errors
from contestants import Contestant, Deployment
from mlctest import PATIENCE, until
from process import Observations, Process
from world import BYSTANDERS, PAGES, World, insert_products

Play = Callable[[World], int | None]


@dataclass(frozen=True)
class Scene:
    title: str
    play: Play
    is_trouble: bool    # Something is amiss, so a warning during the scene is no false alarm.
    may_reload: bool    # The scene leaves no choice but to reload pages.


SCENES: dict[str, Scene] = {}


def scene(title: str, is_trouble: bool = False, may_reload: bool = False) -> Callable[[Play], Play]:
    def register(play: Play) -> Play:
        SCENES[play.__name__] = Scene(title, play, is_trouble, may_reload)
        return play

    return register


# Ways to write

@scene("`save()`, `create()` and `delete()`")
def save(world: World) -> None:
    world.web.run("""
        save(1, price=7)
        Product.objects.create(pk=21, name='new', price=1, category_id=1)
        Product.objects.get(pk=6).delete()""")


@scene("A product moves to another category")
def move(world: World) -> None:
    world.web.run("save(1, category_id=2)")


@scene("`update()`")
def update(world: World) -> None:
    world.web.run("Product.objects.filter(pk=1).update(stock=F('stock') - 1)")


@scene("`bulk_create()`")
def bulk_create(world: World) -> None:
    world.web.run("""Product.objects.bulk_create(
        Product(pk=n, name='new', price=1, category_id=1) for n in (21, 22))""")


@scene("`bulk_update()`")
def bulk_update(world: World) -> None:
    world.web.run("""Product.objects.bulk_update(
        [Product(pk=n, price=7) for n in (1, 2)], ['price'])""")


@scene("Raw SQL on Django's connection")
def raw_sql(world: World) -> None:
    world.web.run("connection.cursor().execute('UPDATE shop_product SET price = 7 WHERE id = 1')")


@scene("An `UPDATE` in psql")
def psql(world: World) -> None:
    world.postgres.client("psql", "-Xc", "UPDATE shop_product SET price = 7 WHERE id = 1", "shop")


@scene("`ON DELETE CASCADE` in the database")
def cascade(world: World) -> None:
    world.sql("""
        ALTER TABLE shop_product
            ADD FOREIGN KEY (category_id) REFERENCES shop_category ON DELETE CASCADE;
        ALTER TABLE shop_product_tags
            ADD FOREIGN KEY (product_id) REFERENCES shop_product ON DELETE CASCADE""")
    world.warm()
    world.web.run("Category.objects.get(pk=1).delete()")


@scene("A brand is deleted, with `SET_NULL`")
def set_null(world: World) -> None:
    world.web.run("Brand.objects.get(pk=1).delete()")


@scene("A trigger lowers the stock")
def trigger(world: World) -> None:
    world.sql("""
        CREATE FUNCTION sold() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            UPDATE shop_product SET stock = stock - 1 WHERE id = NEW.product_id;
            RETURN NEW;
        END $$;
        CREATE TRIGGER sold AFTER INSERT ON shop_sale FOR EACH ROW EXECUTE FUNCTION sold()""")
    world.warm()
    world.web.run("Sale.objects.create(product_id=1)")


@scene("Tags are added and cleared, and a brand is renamed")
def related(world: World) -> None:
    world.web.run("Product.objects.get(pk=1).tags.add(3)")
    world.web.run("Tag.objects.get(pk=1).product_set.clear()")
    world.web.run("rename_brand(1)")


@scene("A brand is renamed that pages read by `select_related()`")
def select_related(world: World) -> None:
    world.start_release("select_related")
    world.warm()
    world.web.run("rename_brand(1)")


@scene("A rollback and a savepoint, with reads inside")
def rollback(world: World) -> None:
    world.web.run("""
        with transaction.atomic():
            save(1, price=7)
            page('product:1'), page('category:1')
            transaction.set_rollback(True)
        with transaction.atomic():
            save(6, price=8)
            with transaction.atomic():
                save(7, price=9)
                page('product:7'), page('category:2')
                transaction.set_rollback(True)""")


@scene("`update()` raises counters that no page shows")
def counter(world: World) -> None:
    for product in range(1, 21):
        world.web.run(f"Product.objects.filter(pk={product}).update(views=F('views') + 1)")


@scene("A job truncates and reloads the products", may_reload=True)
def truncate(world: World) -> None:
    world.sql("TRUNCATE shop_product CASCADE;" + insert_products(200))


@scene("An import of 60,000 rows into a new category")
def large_import(world: World) -> None:
    world.web.run("""connection.cursor().execute('''
        INSERT INTO shop_product (id, name, price, stock, views, category_id)
            SELECT n, 'new', 1, 10, 0, 5 FROM generate_series(1001, 61000) n''')""")
    world.web.run("save(1, price=7)")


# Timing

def race(world: World, code: str) -> Process:
    """A writer runs the code, which saves a new price.  When it ends or pauses, the page is read.

    Whatever invalidates from outside the shop is stopped until that read has been made, or until
    the commit is seen to wait for it.  So the speed of the machine decides nothing.
    """
    def commit_waits() -> bool:
        return bool(world.postgres.sql(f"""
            SELECT pid FROM pg_stat_activity
            WHERE pid = {backend} AND wait_event_type = 'Extension'
                AND (SELECT price FROM shop_product WHERE id = 1) = 7"""))

    if world.has_extension:
        # The time that we take to notice a waiting commit must not count against its limit.
        world.postgres.sql(
            f"ALTER ROLE shop SET mlcache.synchronous_apply_timeout = '{PATIENCE} s'")
    writer = world.process()
    backend = writer.run("""
        product = Product.objects.get(pk=1)
        product.price = 7
        result = backend_pid()""")
    world.warm()
    with ExitStack() as hold:
        hold.enter_context(world.invalidation_stopped())
        writer.begin(code)
        until(lambda: writer.answers_within(0) or commit_waits(), "the commit")
        if not writer.answers_within(0):
            hold.close()
        writer.response()
        pages = world.web.read("product:1").values()
    world.seen.old_pages += [page for page in pages if "costs 7," not in page]
    return writer


@scene("Another process reads at once after a save")
def read_at_once(world: World) -> None:
    race(world, "product.save()")


@scene("A task that `on_commit` starts reads the page")
def on_commit_task(world: World) -> None:
    # Callbacks run in the order of their registration, so the task precedes those of the save.
    writer = race(world, """
        with transaction.atomic():
            transaction.on_commit(pause)
            product.save()""")
    writer.resume()


def store_late(world: World, seconds: float) -> None:
    """A reader stalls between its query and storing the result, while the row changes."""
    def waits_for_reader() -> bool:
        """cacheops' save() reads the old row, under the lock that the reader holds."""
        return any(client["cmd"] == "brpoplpush" for client in world.redis.client.client_list())

    def stores_on_time() -> bool:
        """A busy machine can delay the reader, which would make this another scene."""
        admin.run("product = save(1, price=7)")
        world.settle()
        world.web.run("""
            after_next_query.append(pause)
            page('product:1')""")
        began = time.monotonic()
        admin.begin("product.price = 8; product.save()")
        until(lambda: admin.answers_within(0) or waits_for_reader(), "the save")
        time.sleep(seconds)
        world.web.resume()
        admin.response()
        return time.monotonic() - began < seconds + 1

    admin = world.process()
    until(stores_on_time, "a reader that is on time")


@scene("A reader stores an old page 0.5 s after a save")
def late_set(world: World) -> None:
    store_late(world, 0.5)


@scene("A reader stores an old page 4 s after a save")
def very_late_set(world: World) -> None:
    store_late(world, 4)


@scene("Reads go to a replica that lags 3 s")
def replica(world: World) -> None:
    world.start_standby()
    world.web = world.process(Deployment(reads_replica=True))
    world.warm()
    # With a pause instead of a delay, no read is still under way when the replica catches up.
    world.standby.sql("SELECT pg_wal_replay_pause()")
    until(lambda: world.standby.sql("SELECT pg_get_wal_replay_pause_state()") == ["paused"])
    world.web.run("save(1, price=7)")
    for _ in range(30):
        time.sleep(0.1)
        world.web.read("product:1", "category:1")
    world.standby.sql("SELECT pg_wal_replay_resume()")
    until(lambda: world.standby.sql("SELECT price FROM shop_product WHERE id = 1") == [7])


@scene("One web server's clock is 10 s ahead")
def clocks(world: World) -> None:
    admin = world.web
    world.web = world.process(Deployment(clock_ahead=10))
    admin.run("save(1, price=7)")
    world.warm()
    admin.run("save(1, price=8)")


@scene("12 requests want one slow page (queries)", may_reload=True)
def stampede(world: World) -> int:
    world.process().run("save(1, price=7)")
    world.settle()
    before = world.seen.queries
    world.web.run("read_together('category:1', readers=12, query_seconds=0.5)")
    return world.seen.queries - before


@scene("1,000 reads and 10 saves (queries)", may_reload=True)
def busy(world: World) -> int:
    dice = random.Random(1)
    existing = [name for name in PAGES if name != "product:21"]
    before = world.seen.queries
    for price in range(10):
        world.web.run(f"save({dice.randint(1, 20)}, price={price})")
        world.web.read(*dice.choices(existing, k=100))
    return world.seen.queries - before


# Migrations

def deploy(world: World, release: str) -> None:
    world.start_release(release)
    world.web.run("migrate()")
    world.settle()
    world.web.read(*PAGES)
    world.web.run("save(1, price=7)")


@scene("A migration adds a column that no page shows")
def add_column(world: World) -> None:
    deploy(world, "add column")


@scene("A migration adds a column that the new release shows", may_reload=True)
def show_column(world: World) -> None:
    deploy(world, "show column")


@scene("A migration renames a column")
def rename_column(world: World) -> None:
    deploy(world, "rename column")


@scene("A migration drops a column")
def drop_column(world: World) -> None:
    deploy(world, "drop column")


@scene("A migration makes the price a decimal", may_reload=True)
def decimal(world: World) -> None:
    deploy(world, "decimal")


@scene("A migration makes the ids `bigint`")
def bigint(world: World) -> None:
    deploy(world, "bigint")


@scene("Keys that look like pages, through a `TRUNCATE` and a migration", may_reload=True)
def look_alikes(world: World) -> None:
    world.add_foreign_keys(":1:product:1:lock", ":1:category:1:draft", ":1:brand:b1:followers")
    world.sql("TRUNCATE shop_product CASCADE;" + insert_products(100))
    deploy(world, "brand column")


# Failures

@scene("The process is killed just after its commit", is_trouble=True)
def killed(world: World) -> None:
    admin = world.process()
    admin.run("""
        pause_after_commit(pause)
        with transaction.atomic():
            save(1, price=7)""")
    admin.kill()
    assert world.postgres.sql("SELECT price FROM shop_product WHERE id = 1") == [7]


@scene("Redis is down during a write and a read", is_trouble=True, may_reload=True)
def redis_down(world: World) -> None:
    world.web.run("product = Product.objects.get(pk=1)")
    world.take_snapshot()
    world.redis.crash()
    world.web.run("product.price = 7; product.save()")
    world.web.read("product:2")
    world.redis.start()


@scene("Redis hangs for 10 s during a write", is_trouble=True)
def redis_hangs(world: World) -> None:
    world.redis.send_signal(signal.SIGSTOP)
    world.web.begin("save(1, price=7)")
    time.sleep(10)
    if not world.web.answers_within(0):
        world.seen.errors.append("the write has waited for Redis")
    world.redis.send_signal(signal.SIGCONT)
    world.web.response()


@scene("Redis crashes after a write", is_trouble=True, may_reload=True)
def redis_crashes(world: World) -> None:
    world.take_snapshot()
    world.web.run("save(1, price=7)")
    world.settle()
    world.redis.crash()
    world.redis.start()


def fill_redis(world: World, policy: str) -> None:
    """Other values push into a full Redis for some seconds, so that monitoring can notice."""
    redis = world.redis.client
    world.foreign_keys.clear()      # Redis may evict those itself.
    redis.config_set("maxmemory-policy", policy)
    redis.config_set("maxmemory", redis.info()["used_memory"] + 1_500_000)
    for batch in range(16):
        for number in range(30):
            redis.set(f":1:fragment:{batch}:{number}", "x" * 10_000, ex=3600)
        world.web.read(*PAGES)
        time.sleep(0.4)
    assert redis.info()["evicted_keys"]
    for product in range(1, 11):
        world.web.run(f"save({product}, price=7)")


@scene("Redis is full, with `volatile-lru`", is_trouble=True, may_reload=True)
def volatile_lru(world: World) -> None:
    fill_redis(world, "volatile-lru")


@scene("Redis is full, with `allkeys-lru`", is_trouble=True, may_reload=True)
def allkeys_lru(world: World) -> None:
    fill_redis(world, "allkeys-lru")


@scene("PostgreSQL restarts, and cached pages are read meanwhile", is_trouble=True)
def restart(world: World) -> None:
    world.primary.stop()
    world.reconnect()
    world.web.read(*BYSTANDERS)
    world.primary.start()
    world.reconnect()
    world.settle()
    world.web.read(*PAGES)
    world.web.run("save(1, price=7)")


@scene("A planned switchover, and a write at once", is_trouble=True)
def switchover(world: World) -> None:
    world.start_standby()
    world.primary.stop()
    world.promote_standby()
    world.web.run("save(1, price=7)")


@scene("A failover loses the last commit", is_trouble=True, may_reload=True)
def failover(world: World) -> None:
    world.make_standby()        # It is not running, so it never gets the commit.
    world.web.run("save(1, price=7)")
    world.warm()
    world.primary.crash()
    world.standby.start()
    world.promote_standby()


def outage(world: World) -> None:
    world.cut_link()
    world.web.run("save(1, price=7)")
    world.sql("CREATE TABLE journal AS SELECT repeat('x', 1000) FROM generate_series(1, 40000)")
    time.sleep(6)
    try:
        world.postgres.sql("SET statement_timeout = '10 s'; CHECKPOINT")
    except psycopg2.errors.QueryCanceled:
        # The checkpoint cannot end a WAL sender whose consumer has stopped reading.
        world.seen.warnings.append("a checkpoint hangs")
    world.web.run("save(3, price=7)")
    world.seen.old_pages += world.stale_pages()
    world.restore_link()


@scene("The relay or consumer cannot reach Redis during 40 MB of WAL",
       is_trouble=True, may_reload=True)
def link_down(world: World) -> None:
    outage(world)


@scene("That outage exceeds `max_slot_wal_keep_size`", is_trouble=True, may_reload=True)
def slot_lost(world: World) -> None:
    world.postgres.configure("max_slot_wal_keep_size = 16MB")
    world.postgres.sql("SELECT pg_reload_conf()")
    outage(world)


# Operations

@scene("An older dump is restored in place", is_trouble=True, may_reload=True)
def restore(world: World) -> None:
    dump = world.home / "dump"
    world.postgres.client("pg_dump", "-Fc", "-f", dump, "shop")
    world.web.run("save(1, price=7)")
    world.warm()
    world.postgres.client("pg_restore", "--clean", "--if-exists", "-1", "-d", "shop", dump)
    world.settle()
    world.web.read(*PAGES)
    world.web.run("rename_brand(2)")


@scene("The operator empties the cache", may_reload=True)
def flush(world: World) -> None:
    if world.contestant.is_mlcache:
        (world.sidecar or world.postgres).sql("SELECT mlcache.invalidate_pattern('*')")
    else:
        world.web.run(world.contestant.flush)
    world.settle()
    world.web.read(*PAGES)
    assert world.seen.reloaded_pages == set(PAGES), "some pages are still cached"


@scene("The shop's tests run beside the development site", is_trouble=True)
def test_suite(world: World) -> None:
    if world.contestant.name == "delete":       # as in docs/run/deploy.md, "CI and laptops"
        world.postgres.sql("CREATE DATABASE prepared IS_TEMPLATE true")
        world.install_extension("prepared")
        world.postgres.sql("SELECT mlcache.for_tests()", database="prepared")
    world.process(Deployment(runs_tests=True)).run("manage('test', 'shop.tests', '--noinput')")


def drop_slot(world: World) -> None:
    until(lambda: world.postgres.sql("SELECT pg_drop_replication_slot(slot_name)"
                                     " FROM pg_replication_slots WHERE NOT active"))


@scene("The invalidation is uninstalled")
def uninstall(world: World) -> None:
    if world.has_extension:
        world.postgres.sql("DROP EXTENSION mlcache CASCADE; DROP SCHEMA mlcache")
        world.has_extension = False
    elif world.sidecar:
        world.sidecar.stop()
        world.sidecar = None
        drop_slot(world)
        world.sql("DROP PUBLICATION mlcache")
    elif world.consumer:
        world.stop_consumer()
        drop_slot(world)
    until(lambda: not world.postgres.sql("TABLE pg_replication_slots"), "no slot", pause=0.1)

    world.contestant = Contestant("uninstalled", caches_pages=world.contestant.caches_pages)
    world.web = world.process()
    if not world.contestant.caches_pages:
        # A cache of querysets is gone with its library, so these reads are no loss.
        world.web.seen = Observations(errors=world.seen.errors, warnings=world.seen.warnings)
