"""Sites write hot rows and foreign keys, while migrations run at one after the other.

The statements have the forms that Django's and Rails' schema editors use for PostgreSQL.  As in
a rolling deploy, the application of each site names the columns that its own database has.
"""
import os
import random
from itertools import count, product

from application import attach, merge, spare_in_deadlocks, writers
from world import NAMES, Site, agreed, connect, settle, until

SCHEMA = """
CREATE TABLE topic (id int PRIMARY KEY, views int NOT NULL DEFAULT 0);
CREATE TABLE reply (id int PRIMARY KEY, topic_id int NOT NULL REFERENCES topic
    DEFERRABLE INITIALLY DEFERRED, title varchar(10), posted timestamp, edited timestamp,
    score text, legacy int NOT NULL);
CREATE TABLE daily (id int PRIMARY KEY REFERENCES topic, views int);
INSERT INTO topic SELECT generate_series(1, 6);
CREATE FUNCTION add_reply(id int, topic int) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    LOCK reply IN ROW EXCLUSIVE MODE;
    INSERT INTO reply SELECT * FROM jsonb_populate_record(NULL::reply, jsonb_build_object(
        'id', id, 'topic_id', topic, 'title', 'old', 'heading', 'longer than before',
        'posted', '2024-05-01 12:00', 'edited', '2024-05-01 12:00', 'score', 5, 'legacy', 1,
        'pinned', true, 'state', 'open', 'parent_id', topic));
END $$;
""" + attach("daily", views="sum") + attach("topic", views="sum") + attach("reply")
DJANGO = [
    'ALTER TABLE "reply" ADD COLUMN "pinned" boolean DEFAULT false NOT NULL;'
    'ALTER TABLE "reply" ALTER COLUMN "pinned" DROP DEFAULT',
    'ALTER TABLE "reply" ALTER COLUMN "title" TYPE varchar(40);'
    'ALTER TABLE "reply" RENAME COLUMN "title" TO "heading"',
    'ALTER TABLE "reply" ALTER COLUMN "id" TYPE bigint USING "id"::bigint',
    'ALTER TABLE "reply" ALTER COLUMN "posted" TYPE timestamp with time zone'
    ' USING "posted"::timestamp with time zone',
    'ALTER TABLE "reply" DROP COLUMN "legacy" CASCADE',
]
RAILS = [
    'ALTER TABLE "reply" ADD "state" character varying;'
    """ALTER TABLE "reply" ALTER COLUMN "state" SET DEFAULT 'new'""",
    'ALTER TABLE "reply" ALTER COLUMN "score" TYPE integer USING CAST("score" AS integer)',
    """ALTER TABLE "reply" ALTER COLUMN "edited" TYPE timestamptz
        USING edited AT TIME ZONE 'Asia/Tokyo'""",
    'ALTER TABLE "reply" ALTER COLUMN "score" TYPE decimal(6,1) USING score / 10.0',
    'ALTER TABLE "reply" ADD "parent_id" bigint;'
    'CREATE INDEX "index_reply_on_parent_id" ON "reply" ("parent_id")',
    'ALTER TABLE "topic" ALTER COLUMN "views" TYPE bigint',
]
ids = count(100)


def request() -> str:
    """Each counts three views of topics, and one of a day."""
    new = next(ids)
    low, high = sorted(random.sample(range(1, 7), 2))
    return (f"SELECT pg_sleep(0.05); SELECT add_reply({new}, {low});"
            f"UPDATE topic SET views = views + 1 WHERE id = {high}; SELECT pg_sleep(0.02);"
            f"UPDATE topic SET views = views + 1 WHERE id = {low};"
            + merge(f"topic:{new // 4}", views=1) + merge(f"daily:{new // 4}", views=1))


def main(requests: int = 150 if os.environ.get("MLC_LONG") else 15) -> bool:
    """So many requests lie between two migrations."""
    group = [Site(name, SCHEMA) for name in NAMES[:3 if os.environ.get("MLC_LONG") else 2]]
    for site in group:
        site.server.configure("TimeZone", "Europe/Berlin")
    spare_in_deadlocks(group)
    connect(*zip(group, group[1:]))
    settle(group)
    with writers(group * 3, request) as done:
        for deploy in DJANGO, RAILS:
            for site, migration in product(random.sample(group, len(group)), deploy):
                site(migration)
                goal = len(done) + requests
                until("more requests", lambda: len(done) >= goal)
    settle(group)
    for site in group:
        until("the refused rows", lambda: not site(
            "SELECT count(*) FROM mlcache.site_stamp WHERE coalesce(number, 0) <= 0"), 0.1)
    verdicts = {
        "every view counts once": agreed(
            group, "SELECT sum(views) FROM topic UNION ALL SELECT sum(views) FROM daily")
        == [(3 * len(done),), (len(done),)],
        "all sites have the same replies": len(agreed(group, "TABLE reply ORDER BY id"))
        == len(done),
        "nothing is rejected": agreed(group, "TABLE mlcache.rejected") == [],
    }
    print(f"1..{len(verdicts)}")
    for number, (promise, kept) in enumerate(verdicts.items(), 1):
        print(f"{'ok' if kept else 'not ok'} {number} - {promise}")
    return all(verdicts.values())
