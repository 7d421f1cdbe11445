'use strict';
// The application of program.py with node-postgres: program.js CLIENTS.
const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { randomUUID } = require('node:crypto');
const { readFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
const { Redis } = require('ioredis');
const { Pool } = require('pg');
const { Cache } = require(`${process.argv[2]}/node`);

const hasTenants = /\btenant\?:/.test(readFileSync(`${process.argv[2]}/node/lib/index.d.ts`, 'utf8'));
const [request, current] = [new AsyncLocalStorage(), new AsyncLocalStorage()];
const apart = AsyncLocalStorage.snapshot(); // A caller inherits no connection of other work.
let way, redis, cache, pool, memoized, held;

const value = async (client, query) => (await client.query(query)).rows[0].n;

function select(table, number, client = current.getStore() ?? pool) {
  request.getStore().runs[table]++;
  return value(client, `SELECT n FROM ${table} WHERE id = ${number}`);
}

async function withClient(work) {
  const client = await pool.connect();
  await work(client);
  client.release();
}

/** The work gets the value of the first statement. */
const transaction = (statement, work) => withClient(async (client) => {
  await client.query('BEGIN');
  await current.run(client, work, await value(client, statement));
  await client.query('COMMIT');
});

function withLastArguments(work) {
  if (way !== 'argument') return work();
  return current.getStore() ? work(current.getStore()) : withClient(work);
}

const check = (table, number, expected) => withLastArguments(async (...rest) => {
  assert.equal(await memoized(table, number, ...rest), expected, `the function gave a wrong value for ${table} ${number}`);
});

/** Returns how often the function has run for an item. */
async function signedIn(number, work) {
  const runs = { item: 0, account: 0 };
  await apart(() => request.run({ tenant: number % 2, user: number, runs }, work));
  return runs.item;
}

const take = (count) => Promise.all(Array.from({ length: count }, async () => {
  const client = await pool.connect();
  await client.query('SELECT 1');
  return client;
}));

const commands = {
  async start(newWay, host, redisUrl, size, lent) {
    way = newWay;
    redis = new Redis(new URL(redisUrl).pathname);
    const options = hasTenants ? {
      tenant: () => request.getStore().tenant,
      user: () => request.getStore().user,
      ...way === 'transaction' && { transaction: () => current.getStore() },
    } : { vary: [] };
    const release = randomUUID();
    cache = new Cache(redis, new Pool({ host, max: size, idleTimeoutMillis: 0 }), { release, steady: true, ...options });
    pool = cache.pool();
    memoized = cache.memoize(select, { name: release, ...!hasTenants && way === 'argument' && { key: (table, number) => [table, number] } });
    for (const client of await take(size)) client.release();
    held = await take(lent);
  },

  async close() {
    for (const client of held) client.release();
    await cache.close();
    await Promise.all([redis.quit(), pool.end()]);
  },

  async load(balances, rounds, writes) {
    const misses = await Promise.all(balances.map((balance, number) => signedIn(number, async () => {
      const statement = writes ? `UPDATE account SET n = n + 1 WHERE id = ${number} RETURNING n`
        : `SELECT n FROM account WHERE id = ${number}`;
      for (let round = 0; round < rounds; round++) {
        await check('account', number, balance); // caches what the write makes wrong
        for (let call = 0; call < 10; call++) {
          const checkItem = () => check('item', call % 3, 7 * (call % 3));
          await (call !== number ? checkItem() : transaction(statement, async (written) => {
            await checkItem();
            await check('account', number, balance = written);
          }));
        }
      }
    })));
    return misses.reduce((hits, each) => hits + 10 * rounds - each, 0);
  },

  async requests(count, inside, calls) {
    const work = calls ? () => check('item', 1, 7) : () => withLastArguments(() => {});
    const began = process.cpuUsage();
    const misses = await signedIn(0, async () => {
      for (let n = 0; n < count; n++) await (inside ? transaction('SELECT 1', work) : work());
    });
    const { user, system } = process.cpuUsage(began);
    return [misses, (user + system) / 1e6];
  },
};

async function serve() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, args] = JSON.parse(line);
    console.log(JSON.stringify({ value: await commands[command](...args) ?? null }));
  }
}

serve();
