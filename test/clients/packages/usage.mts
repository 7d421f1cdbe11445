// The declarations must accept the real drivers and refuse mistakes. test/lint compiles this.
import { Cluster, Redis } from 'ioredis';
import pg from 'pg';
import { createClient, createCluster } from 'redis';
import { Cache, key } from '../../../clients/node/lib/index.js';

const cache = new Cache(new Redis(), new pg.Pool(), { timeout: 100, hold: true });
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
