// Caches each booking as a row and as a summary.
'use strict';
process.env.TZ = 'Asia/Kolkata';
const { Keyv } = require('keyv');
const KeyvRedis = require('@keyv/redis').default;
const { Pool } = require('pg');

async function main() {
  const cache = new Keyv({ store: new KeyvRedis(process.env.REDIS_URL), namespace: 'keyv' });
  const pool = new Pool({ user: process.env.PGUSER });
  for (const each of (await pool.query('TABLE bookings')).rows) {
    await cache.set(`booking:${each.id}`, { booking: each });
    await cache.set(`summary:${each.id}`, { guest: `Dear ${each.guest}`, fare: each.fare });
  }
  await Promise.all([cache.disconnect(), pool.end()]);
}

main();
