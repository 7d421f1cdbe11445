// A program for the Node clients from 1.1 on: program.js CLIENT REDIS-SOCKET.  Prints what it sees.
'use strict';
const { Redis } = require('ioredis');
const { Pool } = require('pg');

const { Cache, key } = require(process.argv[2]);

async function main() {
  const redis = new Redis({ path: process.argv[3], username: 'app', password: 'secret', enableReadyCheck: false });
  const pool = new Pool({ user: 'program' });
  const cache = new Cache(redis, pool, { server: 'redis', timeout: 1000 * process.env.MLC_PATIENCE });
  const seen = [];
  for (const [kind, near] of [['plain', false], ['film', false], ['strong', true]]) {
    seen.push(JSON.parse(await cache.get(key('product:{kind}:1', { kind }), { near })).n);
  }
  seen.push(await cache.getOrLoad('product:node', 'SELECT n FROM item', { tags: ['items'] }));
  const client = await pool.connect();
  await cache.lock('program', { ttl: 60000, wait: 60000 }).hold((lock) => lock.fence(client));
  client.release();
  seen.push(await cache.merge('product:page:1', { views: 1000 }));
  console.log(seen.join(' '));
  await cache.close();
  redis.disconnect();
  await pool.end();
}

main();
