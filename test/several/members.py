"""Sites that join, leave and are given up.  Each test goes on from the one before."""
import shutil

from world import (Site, agreed, connect, heal, partition, refusal, same, settle, stop_at,
                   until)

SCHEMA = """
CREATE TABLE item (gone int, id int PRIMARY KEY, n int DEFAULT 0);
ALTER TABLE item DROP gone;
INSERT INTO item VALUES (1, 0), (2, 0);
SELECT mlcache.attach('item', key => 'item:{id}', merge => '{"n": "sum"}');
"""
ams, fra = members = [Site("ams", SCHEMA), Site("fra", SCHEMA)]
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
    until("the finding", lambda: site.finding("copy of a site"))
    site("SELECT mlcache.site(%s)", name)
    connect((site, fra))
    members.append(site)
    return site


def test_a_site_brings_rows_of_its_own():
    add(ams, 1)
    nyc = Site("nyc", SCHEMA + "INSERT INTO item VALUES (3, 3)")
    members.append(nyc)
    connect((nyc, fra))
    settle(members)
    same(nyc("SELECT mlcache.site_send('item')"), 3)
    same(items(), {1: 1, 2: 0, 3: 3})


def test_a_site_leaves_with_its_last_changes():
    nyc = members.pop()
    nyc("UPDATE item SET n = n + 1 WHERE id = 1; SELECT mlcache.site_leave()")
    until("the farewell", lambda: ams.state_of("nyc") == "left")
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
    until("the finding", lambda: ams.finding("site is behind"), 0.2)
    for site in fra, nyc:
        site.server.configure("mlcache.slot_max_retained", "4MB")
    until("the verdict", lambda: ams.finding("site was given up"), 0.2)
    until("the WAL to be let go", lambda: fra(
        "SELECT max(retained) < 4e6 FROM mlcache.site_slot"))
    forgets_all()
    until("its questions", lambda: nyc("SELECT max(lag) > '2 s' FROM mlcache.sites"))
    add(nyc, 1)
    same(nyc.state_of("fra"), "member")
    heal()
    assert "copy" in until("it to be told", lambda: nyc.finding("this site was given up"), 0.2)
    same(items()[1], 11113)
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


def test_a_site_that_has_lost_what_it_sent():
    nyc = members[-1]
    data = nyc.server.home / "data"
    nyc.server.stop()
    shutil.copytree(data, data.with_name("backup"))
    nyc.server.start()
    until("a session", lambda: nyc("SELECT true"))
    add(nyc, 1)
    same(items()[1], 11117)
    members.pop()
    fra.unsubscribe(nyc)
    nyc.link(fra).unlink()
    nyc.server.stop()
    shutil.rmtree(data)
    data.with_name("backup").rename(data)
    nyc.server.start()
    while fra.has(*nyc.sealed()):
        add(nyc, 500)
    nyc("SELECT pg_drop_replication_slot(%s)", fra.link(nyc).name)
    fra.subscribe(nyc)
    until("the verdict", lambda: "given up" in ams.state_of("nyc"))
    same(items()[1], 11117)
    ams("SELECT mlcache.site_remove('nyc')")
    until("the removal", lambda: "given up" not in fra.state_of("nyc"))


def test_a_stranger_that_comes_too_late():
    sfo = Site("sfo", SCHEMA)
    add(sfo, 7)
    sfo.subscribe(fra)
    add(fra, 1)
    until("the finding", lambda: sfo.finding("batches of a site are missing"))
    fra.subscribe(sfo)
    until("it to be told", lambda: sfo.finding("this site was given up"))
    same(items()[1], 11118)
