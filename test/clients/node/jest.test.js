'use strict';
// memoize() in the sandbox of jest, whose globals are not those of Node.
/* global afterAll, beforeAll, expect, test */
const { Redis } = require('ioredis');
const { Cache } = require('mlcache');
const pg = require('pg');

const PATIENCE = 1000 * process.env.MLC_PATIENCE;
const [redis, raw] = [new Redis(process.env.MLC_REDIS_SOCKET), new pg.Pool()];

beforeAll(async () => {
  await raw.query(`CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
    OPTIONS (url '${process.env.MLC_REDIS_URL}', ${process.env.MLC_TIMEOUTS})`);
  await raw.query("CREATE TABLE item AS SELECT 1 AS id, timestamptz '2020-01-02 00:00Z' AS added; SELECT mlcache.watch('item')");
  await raw.query(`SELECT mlcache.wait_applied(mlcache.fill_version(), '${PATIENCE} ms')`);
}, PATIENCE);

afterAll(() => Promise.all([redis.quit(), raw.end()]));

test.each([{}, { enabled: false }])('a function is memoized with %j', async (options) => {
  const warnings = [];
  const cache = new Cache(redis, raw, {
    tenant: () => ({ id: 1 }), user: null, release: 'first', steady: true, timeout: PATIENCE, lease: PATIENCE, onWarning: (text) => warnings.push(text), ...options,
  });
  const pool = cache.pool();
  const read = cache.memoize(async (db, { id }) => (await db.query('SELECT added FROM item WHERE id = $1', [id])).rows, { name: 'added' });
  do expect(await read(pool, { id: 1 })).toStrictEqual([{ added: new Date('2020-01-02') }]);
  while (options.enabled !== false && cache.stats().hits === 0);
  expect(warnings).toEqual([]);
  await cache.close();
}, PATIENCE);
