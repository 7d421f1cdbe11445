// The declarations must accept the real drivers and refuse mistakes. test/lint compiles this.
import { AsyncLocalStorage } from 'node:async_hooks';
import { drizzle } from 'drizzle-orm/node-postgres';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { Cluster, Redis } from 'ioredis';
import knex from 'knex';
import pg from 'pg';
import { createClient, createCluster } from 'redis';
import { Cache, key } from '../../../clients/node/lib/index.js';

const requests = new AsyncLocalStorage<{ tenant: string; client?: pg.PoolClient }>();
const cache = new Cache(new Redis(), new pg.Pool(), {
  timeout: 100, hold: true, tenant: () => requests.getStore()?.tenant, user: null, release: process.env.GIT_COMMIT,
  transaction: () => requests.getStore()?.client,
});
new Cache(new Redis(), new pg.Pool(), { tenant: () => ({ id: 1 }), user: () => [1, 'admin'] });
// @ts-expect-error: a tenant is a function
new Cache(new Redis(), new pg.Pool(), { tenant: 'north' });
// @ts-expect-error: which answers at once
new Cache(new Redis(), new pg.Pool(), { user: async () => 1 });
new Cache(new Cluster([]), new pg.Client());
new Cache(createClient(), await new pg.Pool().connect());
new Cache(createCluster({ rootNodes: [] }), new pg.Pool());

await cache.get(key('product:{id}', { id: 42 }), { minVersion: await cache.version() });
await cache.getOrLoad('n', async (db) => JSON.stringify((await db.query('SELECT 1')).rows));
await cache.merge('page:home', { views: 1n, seen: new Date(), tags: ['new'] });
(await cache.lock('job').hold(async () => 1)).toFixed();

// @ts-expect-error: there may be no such row
(await cache.get('product:42')).length;
// @ts-expect-error: a loader returns text
await cache.getOrLoad('n', async () => 1);
// @ts-expect-error: the arguments are swapped
new Cache(new pg.Pool(), new Redis());

const pool = cache.pool();
const people = pgTable('person', { id: integer().primaryKey() });
(await drizzle(pool).select().from(people))[0].id.toFixed();
drizzle({ client: pool });
knex({ client: 'pg', connectionPool: cache.pool({ cache: false }) });
(await pool.query<{ id: number }>('SELECT 1 AS id')).fields[0].dataTypeID.toFixed();
(await pool.query<{ id: number }>({ text: 'SELECT 1 AS id', cache: { ttl: 1000 } })).rows[0].id.toFixed();
(await pool.connect()).release();
(await (await pool.connect()).query({ text: 'SELECT 1', cache: false })).fields[0].name.trim();
(await pool.query<[number]>({ text: 'SELECT 1', rowMode: 'array', cache: false })).rows[0][0].toFixed();
(await cache.withCaching(false, () => drizzle(pool).select().from(people)))[0].id.toFixed();

const born = cache.memoize(async (tenant: number, name: string) => new Date(tenant + name.length),
  { ttl: 1000, stale: 100, scope: (tenant) => ({ 'app.tenant': tenant.toFixed() }) });
(await born(7, 'Ada')).getTime();
cache.memoize(() => 1, { name: 'one', serializer: JSON, scope: 'shop', shared: true });
cache.memoize((request: { db: pg.PoolClient }) => request.db.query('SELECT 1'), { key: () => 0, vary: ({ db }) => db });
// @ts-expect-error: the arguments keep their types
await born('Ada', 7);
// @ts-expect-error: so do those of the key
cache.memoize((id: number) => id, { key: (id: string) => id });
