'use strict';
// A hit is what its own session would get. MLC_SEED chooses the random walk, and MLC_POOLER names
// the directory of a PgBouncer that pools transactions on one server connection.
const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { createHash } = require('node:crypto');
const { once } = require('node:events');
const { afterTest, application, applied, database, pg, quiesce, sql, test, until } = require('./rig');

const { MLC_LONG, MLC_POOLER, MLC_SEED = '1', PGHOST, PGUSER } = process.env;
const ROUTES = Object.entries({ directly: PGHOST, 'behind PgBouncer': MLC_POOLER }).filter(([, host]) => host);
const SEEDS = Array.from({ length: MLC_LONG ? 10 : 1 }, (_, at) => Number(MLC_SEED) + at);
const HASTY = 'SET mlcache.synchronous_apply_timeout = 1';
const NOTE = 'SELECT body FROM note';
const HELPERS = `
CREATE EXTENSION IF NOT EXISTS pg_trgm;
CREATE OR REPLACE FUNCTION claim(text) RETURNS text STABLE LANGUAGE plpgsql
  AS $$ BEGIN RETURN current_setting('app.' || $1, true); END $$;
CREATE OR REPLACE FUNCTION put(text, text, bool) RETURNS text STABLE LANGUAGE sql AS 'SELECT set_config($1, $2, $3)';
CREATE OR REPLACE FUNCTION run(text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; END';
CREATE OR REPLACE PROCEDURE perform(text) LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; END';
CREATE OR REPLACE FUNCTION obey() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN EXECUTE NEW.text; RETURN NULL; END';
CREATE OR REPLACE VIEW command AS SELECT '' AS text;
CREATE OR REPLACE TRIGGER obey INSTEAD OF INSERT ON command FOR EACH ROW EXECUTE FUNCTION obey();
GRANT ALL ON command TO PUBLIC`;
const READS = ['TABLE item', `${NOTE} ORDER BY 1`, ...['name', 'added::text', 'current_user || session_user', "name % 'shop'",
  "current_setting('app.tenant', true)", "claim('tenant')"].map((value) => `SELECT ${value} FROM product WHERE id = 1`)];
const SETTINGS = [['app.tenant', 'a', 'b', ''], ['app.tenant', 'a', 'b'], ['role', `${database}_b`, 'none'],
  ['session_authorization', database, PGUSER], ['search_path', 'a, public', 'b, public'], ['TimeZone', 'UTC', 'Asia/Tokyo'],
  ['DateStyle', 'ISO, MDY', 'German, DMY'], ['pg_trgm.similarity_threshold', '0.1', '0.9']];
const LOCKS = ['SELECT pg_advisory_xact_lock(1)', 'SELECT pg_try_advisory_xact_lock_shared(2)', 'LOCK unwatched',
  'LOCK product IN ROW SHARE MODE', 'TABLE unwatched FOR KEY SHARE', 'DELETE FROM unwatched WHERE n = 0', 'UPDATE product SET name = md5(name)'];

/** Statements, and whether no hit may follow each. @param {number} seed @returns {Iterable<[string, boolean?]>} */
function* walk(seed) {
  let draws = 0;
  const pick = (...all) => all[createHash('sha256').update(`${seed} ${draws++}`).digest().readUInt32BE() % all.length];
  const carry = (text) => pick(text, text, `SELECT 1; ${text}`, `SELECT run($q$${text}$q$) FROM a.item`, `CALL perform($q$${text}$q$)`,
    `DO $$ BEGIN EXECUTE $q$${text}$q$; END $$`, `INSERT INTO command VALUES ($q$${text}$q$)`);
  const set = () => {
    const [name, ...values] = pick(...SETTINGS);
    const [value, isLocal] = [pick(...values), pick(false, false, true)];
    const call = `('${name}', '${value}', ${isLocal})`;
    return [carry(pick(`SET ${isLocal ? 'LOCAL' : ''} ${name} = ${name === 'search_path' ? value : `'${value}'`}`,
      `SELECT set_config${call}`, `SELECT put${call} FROM a.item`, `UPDATE unwatched SET n = 1 RETURNING put${call}`, `RESET ${name}`))];
  };
  for (let round = 0; round < (MLC_LONG ? 4 : 2); round++) {
    yield* [set(), pick(['BEGIN'], ['BEGIN'], ['BEGIN ISOLATION LEVEL REPEATABLE READ', true]), set(), ['SAVEPOINT s'], set()];
    yield* [[carry(pick(...LOCKS, 'SELECT 1 / 0')), true], [pick('RELEASE s', 'ROLLBACK TO s')], [pick('COMMIT', 'ROLLBACK')]];
    yield* pick([['RESET ALL']], [['DISCARD ALL']], [['SELECT pg_advisory_lock(3)', true], ['SELECT pg_advisory_unlock(3)']],
      [["CREATE TEMP TABLE item AS SELECT 'mine'", true], ['DISCARD TEMP']]);
  }
}

/** @param {() => Promise<void>} work */
async function withoutDelivery(work) {
  await sql("SELECT mlcache.pause('redis')");
  try {
    await until(async () => (await sql("SELECT state = 'paused' AS ok FROM mlcache.stat_servers"))[0].ok);
    await work();
  } finally {
    await sql("SELECT mlcache.resume('redis')");
    await until(async () => (await sql("SELECT state = 'armed' AS ok FROM mlcache.stat_servers"))[0].ok);
    await quiesce();
  }
}

for (const [route, host] of ROUTES) {
  for (const seed of SEEDS) test(`random walk ${seed} through roles, settings and locks reads what the plain driver reads, ${route}`, async (progress) => {
    await applied(HELPERS);
    const follow = async (app) => {
      await applied("UPDATE product SET name = 'shoe'");
      const client = await app.pool.connect();
      const ask = (text) => client.query(text).then(({ rows }) => rows, (error) => error.code ?? Promise.reject(error));
      const memoized = app.cache.memoize((_, text) => ask(text));
      const log = [];
      try {
        // Both walks share the pooler's session, in which a setting that was once set stays empty.
        if (host === MLC_POOLER) await ask("SET app.tenant = ''");
        for (const [step, hasOwnView] of walk(seed)) {
          progress();
          log.push([step, await ask(step)]);
          const { hits } = app.cache.stats();
          if (hits === 0) await quiesce();
          for (const text of READS) log.push([step, text, await ask(text), await memoized(client, text)]);
          if (hasOwnView) assert.equal(app.cache.stats().hits, hits, step);
        }
        await ask('DISCARD ALL');
      } finally {
        client.release(true);
      }
      return log;
    };
    const [plain, cached] = [false, true].map((enabled) => application({ enabled, pool: { host, user: PGUSER, max: 1 } }));
    const expected = await follow(plain);
    (await follow(cached)).forEach((line, at) => assert.deepEqual(line, expected[at]));
    assert(cached.cache.stats().hits > 0);
  });

  test(`a commit that gives up waiting is seen and told once, ${route}`, async () => {
    await applied(HELPERS);
    const app = application({ pool: { host, max: 1 } });
    await app.pool.query(HASTY);
    const reads = [() => app.name(1), app.cache.memoize(() => app.name(1))];
    let name = 'shoe';
    const write = "UPDATE product SET name = name || '+'";
    for (const texts of [[write], [`CALL perform($$${write}$$)`], [`BEGIN; ${write}; PREPARE TRANSACTION 'p'`, "COMMIT PREPARED 'p'"]]) {
      for (const read of reads) await app.caches(read, name);
      await withoutDelivery(async () => {
        for (const text of texts) await app.pool.query(text);
        name += '+';
        for (const read of reads) assert.equal(await read(), name);
      });
    }
    assert.equal(app.warnings.filter((warning) => /gave up/.test(warning)).length, 1);
  });
}

test('get() sees a commit that gave up waiting', async () => {
  await applied(`CREATE TABLE tally (id int PRIMARY KEY, n int); INSERT INTO tally VALUES (1, 1); GRANT ALL ON tally TO PUBLIC;
    SELECT mlcache.attach('tally', key => '${database}:tally:{id}')`);
  afterTest(() => applied('DROP TABLE tally CASCADE'));
  const app = application();
  const read = async () => JSON.parse(await app.cache.get(`${database}:tally:1`)).n;
  await app.caches(read, 1);
  await withoutDelivery(async () => {
    await app.pool.query(`${HASTY}; UPDATE tally SET n = 2`);
    assert.equal(await read(), 2);
  });
});

test('whoever learns of a commit by a collision or a notification finds its rows', async () => {
  const [app, apart] = [application({ readYourWrites: false }), new pg.Client({ database })];
  await apart.connect();
  afterTest(() => apart.end());
  const insert = 'INSERT INTO product VALUES ($1)';
  const notified = (client) => async (id) => {
    await client.query(`LISTEN job${id}`);
    await Promise.all([once(client, 'notification'), sql(`NOTIFY job${id}`)]);
  };
  const ways = [(id) => assert.rejects(app.pool.query(insert, [id]), { code: '23505' }),
    (id) => app.pool.query(`${insert} ON CONFLICT DO NOTHING`, [id]), notified(await app.connect()), notified(apart)];
  const reader = await app.connect();
  for (const [at, learn] of ways.entries()) {
    const id = 10 + at;
    await app.caches(() => app.name(id, reader), undefined);
    await withoutDelivery(async () => {
      await sql("INSERT INTO product VALUES ($1, 'new')", [id]);
      await learn(id);
      assert.equal(await app.name(id, reader), 'new', `way ${at}`);
    });
  }
  await app.caches(() => app.name(1), 'shoe');
});

test('a tenant that a subclass or a replaced method sets', async () => {
  const request = new AsyncLocalStorage();
  const enter = () => `SET app.tenant = '${request.getStore()}'`;
  const entering = (connecting, callback) => {
    const ready = connecting.then(async (client) => await client.query(enter()) && client);
    return callback ? ready.then((client) => callback(null, client, client.release), callback) : ready;
  };
  class Connecting extends pg.Pool {
    connect(callback) { return entering(super.connect(), callback); }
  }
  class Querying extends pg.Pool {
    #enter = enter;
    async query(...args) {
      const client = await this.connect();
      await client.query(this.#enter());
      return client.query(...args).finally(() => client.release());
    }
  }
  class Client extends pg.Client {
    query(...args) { return super.query(enter()).then(() => super.query(...args)); }
  }
  const patched = application();
  const { connect } = patched.pool;
  patched.pool.connect = (callback) => entering(connect(), callback);
  const apps = [application({ Pool: Connecting }), patched, application({ Pool: Querying }), application({ pool: { Client } })];
  for (const [at, app] of apps.entries()) {
    // After a notification in this process, a new cache takes no hit until Redis has passed its first statement.
    await request.run('a', () => app.name(1));
    await quiesce();
    for (const read of [() => app.one(NOTE), app.cache.memoize(() => app.one(NOTE), { name: `note ${at}` })]) {
      for (const tenant of 'aaaaabbbab') assert.equal(await request.run(tenant, read), `of ${tenant}`, `application ${at}`);
    }
    assert(app.cache.stats().hits > 0);
  }
});

test('a setting that no query reads splits nothing', async () => {
  const app = application({ pool: { max: 1 } });
  await app.caches(() => app.name(1), 'shoe');
  await app.pool.query('SET app.request_id = 7');
  assert.equal(await app.tripsOf(() => app.name(1)), 0);
});
