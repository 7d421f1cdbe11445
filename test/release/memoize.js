// For the Node clients from 1.2 on: memoize.js CLIENT REDIS-SOCKET.  Prints a value once it hits.
'use strict';
const { Redis } = require('ioredis');
const { Pool } = require('pg');

const { Cache } = require(process.argv[2]);

async function main() {
  const redis = new Redis({ path: process.argv[3], username: 'app', password: 'secret', enableReadyCheck: false });
  const database = new Pool({ user: 'program' });
  const cache = new Cache(redis, database, { server: 'redis', timeout: 1000 * process.env.MLC_PATIENCE });
  const pool = cache.pool();
  let ran;
  const stock = cache.memoize(async (item) => {
    ran = true;
    return (await pool.query('SELECT n FROM stock WHERE id = $1', [item])).rows[0].n;
  });
  const deadline = Date.now() + 1000 * process.env.MLC_PATIENCE;
  const seen = new Set();
  do {
    ran = false;
    seen.add(await stock(1));
  } while (ran && Date.now() < deadline);
  console.log(...seen, ran ? 'miss' : 'hit');
  await cache.close();
  redis.disconnect();
  await database.end();
}

main();
