"""Sites that join, leave and are given up.  Each test goes on from the one before."""
import shutil
import signal
from contextlib import contextmanager

from world import (BIN, Site, agreed, connect, heal, partition, refusal, run, same,
                   settle, shorten_audits, stop_at, until)

SCHEMA = """
CREATE TABLE item (gone int, id int PRIMARY KEY, n int DEFAULT 0);
ALTER TABLE item DROP gone;
INSERT INTO item VALUES (1, 0), (2, 0);
SELECT mlcache.attach('item', key => 'item:{id}', merge => '{"n": "sum", "insert": true}');
"""
ams, fra = members = [Site("ams", SCHEMA), Site("fra", SCHEMA)]
shorten_audits(*members)
connect((ams, fra))


def add(site, amount):
    site("UPDATE item SET n = n + %s WHERE id = 1", amount)


def items():
    return dict(agreed(members, "TABLE item ORDER BY 1"))


def forgets_all():
    until("the stamps to go", lambda: ams("SELECT count(*) = 0 FROM mlcache.site_stamp"))


def disconnect(site):
    site.unsubscribe(fra)
    fra.unsubscribe(site)


def join(name, dump):
    site = Site(name, dump=dump)
    site(site.advice("copy of a site", "^[^,]*").replace("name", "%s"), name)
    connect((site, fra))
    members.append(site)
    return site


def test_a_site_brings_rows_of_its_own():
    add(ams, 1)
    nyc = Site("nyc", SCHEMA + "INSERT INTO item VALUES (3, 3)")
    shorten_audits(nyc)
    members.append(nyc)
    connect((nyc, fra))
    settle(members)
    same(nyc("SELECT mlcache.site_send('item')"), 3)
    same(items(), {1: 1, 2: 0, 3: 3})


def test_a_site_leaves_with_its_last_changes():
    nyc = members.pop()
    nyc("UPDATE item SET n = n + 1 WHERE id = 1; SELECT mlcache.site_leave()")
    until("the farewell", lambda: all(site.state_of("nyc") == "left" for site in members))
    add(nyc, 1000)
    same(items()[1], 2)
    disconnect(nyc)
    same(refusal(nyc, "SELECT mlcache.site('nyc')"), "55000")
    nyc("SELECT mlcache.site_leave()")
    same(nyc("SELECT count(*) FROM pg_publication"), 0)
    for site in members:
        site.server.configure("mlcache.site_grace", "0")
    forgets_all()


def test_a_site_joins_from_a_copy_with_unsealed_changes():
    ams("SELECT mlcache.site_expect('nyc')")
    with stop_at(ams, "site-turn"):
        add(ams, 10)
        ams("""DELETE FROM item WHERE id = 2; SELECT mlcache.merge('item:1', '{"n": 100}');
            INSERT INTO item VALUES (4, 4) ON CONFLICT (id) DO UPDATE SET n = 0""")
        dump = ams.dump()
    add(fra, 1000)
    add(join("nyc", dump), 10000)
    same(items(), {1: 11112, 3: 3, 4: 4})
    forgets_all()


def test_a_site_that_is_away_beyond_the_limit():
    nyc = members.pop()
    partition(members, [nyc])
    for site in fra, nyc:
        site("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 5000000))")
    add(fra, 1)
    until("the finding", lambda: ams.finding("site is behind"))
    nyc.loses("copy of a site")
    for site in fra, nyc:
        site.server.configure("mlcache.slot_max_retained", "4MB")
    until("the verdict", lambda: ams.finding("site was given up"))
    until("the WAL to be let go", lambda: fra(
        "SELECT max(retained) < 4e6 FROM mlcache.site_slot"))
    forgets_all()
    until("its questions", lambda: nyc("SELECT max(lag) > '2 s' FROM mlcache.sites"))
    add(nyc, 1)
    same(nyc.state_of("fra"), "member")
    heal()
    assert "copy" in until("it to be told", lambda: nyc.finding("this site was given up"))
    same(items()[1], 11113)
    nyc("CREATE TABLE after_the_end (); INSERT INTO after_the_end DEFAULT VALUES")
    nyc.close()     # A session remembers the site's state for a moment.
    for statement in ("UPDATE item SET n = 0", "TRUNCATE item", "DELETE FROM item",
                      "INSERT INTO item VALUES (9)", "SELECT mlcache.site_send('item')",
                      """SELECT mlcache.merge('item:1', '{"n": 1}')"""):
        same((statement, refusal(nyc, statement)), (statement, "55000"))
    ams("UPDATE item SET n = n")
    disconnect(nyc)
    for site in fra, nyc:
        site.server.configure("mlcache.slot_max_retained", "1GB")
    fra("SELECT mlcache.site_expect('nyc')")
    add(join("nyc", fra.dump()), 1)
    same(items()[1], 11114)
    same(ams.state_of("nyc"), "left, member, removed")


def test_a_site_moves_by_dump_and_restore():
    old = members.pop()
    with stop_at(old, "site-turn"):
        disconnect(old)
        add(old, 1)
        dump = old.dump()
    add(ams, 1)
    join("nyc", dump)
    same(items()[1], 11116)


@contextmanager
def with_unsent_changes(site):
    """Item 3 gets 111 in this site's table, queue and Redis, and 1000 at another site."""
    def merge_in_redis(amount):
        return site.redis.execute_command(
            "FCALL", "mlc_merge", 1, "item:3", site.namespace(), "n", amount)

    goal = items()[3] + 1111
    until("Redis to take changes", lambda: merge_in_redis(0) == "ok")
    with stop_at(site, "site-turn"):
        site("UPDATE item SET n = n + 1 WHERE id = 3")
        site("""SELECT mlcache.merge('item:3', '{"n": 10}')""")
        same(merge_in_redis(100), "ok")
        ams("UPDATE item SET n = n + 1000 WHERE id = 3")
        yield
    until("the changes", lambda: site("SELECT n >= %s FROM item WHERE id = 3", goal))
    site("SELECT mlcache.flush('item')")
    same(items()[3], goal)


def go_on_from(site, data):
    """Starts the stopped server with this data directory in place of its own."""
    shutil.rmtree(site.server.home / "data")
    data.rename(site.server.home / "data")
    site.server.start()
    until("a session", lambda: site("SELECT true"))


def make_standby(site):
    standby = site.server.home / "standby"
    run("pg_basebackup", "-d", site.dsn, "-D", standby, "--checkpoint=fast", "--no-sync")
    (standby / "standby.signal").touch()


def promote_standby(site):
    site.server.stop()
    go_on_from(site, site.server.home / "standby")
    site("SELECT pg_promote()")


def subscribe_again(site):
    link = fra.link(site).name
    fra(f"ALTER SUBSCRIPTION {link} DISABLE; ALTER SUBSCRIPTION {link} SET (slot_name = NONE)")
    fra.unsubscribe(site)
    fra.subscribe(site)
    site.unsubscribe(fra)
    site.subscribe(fra)


def test_a_site_fails_over():
    nyc = members[-1]
    with with_unsent_changes(nyc):
        make_standby(nyc)
        promote_standby(nyc)
        subscribe_again(nyc)


def test_a_standby_that_lacks_only_confirmations():
    nyc, goal = members[-1], items()[3] + 11
    for site in members:
        site.server.configure("mlcache.site_grace", "10min")
    make_standby(nyc)
    ams("UPDATE item SET n = n + 1 WHERE id = 3")
    number = ams.sealed()[1]
    until("the confirmation", lambda: ams(
        "SELECT confirmed >= %s FROM mlcache.sites WHERE name = 'nyc' AND state = 'member'",
        number))
    promote_standby(nyc)
    nyc("UPDATE item SET n = n + 10 WHERE id = 3")
    nyc.sealed()
    subscribe_again(nyc)
    same(items()[3], goal)
    for site in members:
        site.server.configure("mlcache.site_grace", "0")


def test_a_site_goes_through_pg_upgrade():
    nyc = members[-1]
    old, new = nyc.server.home / "data", nyc.server.home / "new"
    run("initdb", "-D", new, "-U", "postgres", "-A", "trust", "-N", "--no-locale", "-E", "UTF8")
    shutil.copy(old / "postgresql.conf", new)
    with with_unsent_changes(nyc):
        disconnect(nyc)
        nyc.server.configure("mlcache.relay_enabled", "off")
        until("the slots to go", lambda: not nyc.rows(
            "SELECT CASE WHEN NOT active THEN pg_drop_replication_slot(slot_name) END"
            " FROM pg_replication_slots"))
        nyc.server.stop(signal.SIGINT)
        run("pg_upgrade", "-b", BIN, "-d", old, "-D", new, "-U", "postgres", "--no-sync",
            cwd=nyc.server.home)
        go_on_from(nyc, new)
        shorten_audits(nyc)
        until("the finding", lambda: nyc.finding("copy of a site"))
        nyc("SELECT mlcache.site('nyc')")
        connect((nyc, fra))


def test_a_site_that_has_lost_what_it_sent():
    nyc = members[-1]
    backup = nyc.server.home / "backup"
    nyc.server.stop()
    shutil.copytree(nyc.server.home / "data", backup)
    nyc.server.start()
    until("a session", lambda: nyc("SELECT true"))
    add(nyc, 1)
    same(items()[1], 11117)
    members.pop()
    fra.unsubscribe(nyc)
    nyc.link(fra).unlink()
    nyc.server.stop()
    go_on_from(nyc, backup)
    while fra.has(*nyc.sealed()):
        add(nyc, 500)
    nyc("SELECT pg_drop_replication_slot(%s)", fra.link(nyc).name)
    fra.subscribe(nyc)
    until("the verdict", lambda: "given up" in ams.state_of("nyc"))
    same(items()[1], 11117)
    ams(ams.advice("site was given up"))
    until("the removal", lambda: "given up" not in fra.state_of("nyc"))


def test_a_stranger_that_comes_too_late():
    sfo = Site("sfo", SCHEMA)
    shorten_audits(sfo)
    add(sfo, 7)
    sfo.subscribe(fra)
    add(fra, 1)
    until("the finding", lambda: sfo.finding("batches of a site are missing"))
    fra.subscribe(sfo)
    until("it to be told", lambda: sfo.finding("this site was given up"))
    same(items()[1], 11118)
    sfo(sfo.advice("this site was given up"))
    sfo.loses("this site was given up")
    ams(ams.advice("site was given up", "SELECT .*sfo.*"))
    ams.loses("site was given up")


def test_a_site_is_gone_for_good_and_its_copy_stays_out():
    partition([ams], [fra])
    add(ams, 1)
    copy = Site("sfo", dump=fra.dump())
    copy(copy.advice("copy of a site", "or (SELECT .*)"))
    ams(ams.advice("site is behind", "SELECT .*fra.*"))
    copy.loses("copy of a site")
    ams.loses("site is behind")
