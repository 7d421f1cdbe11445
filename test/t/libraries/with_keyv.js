// with_keyv.js VALUE KEY...: gets or sets each key with Keyv, and prints what it gets.
'use strict';
const { Keyv } = require('keyv');
const KeyvRedis = require('@keyv/redis').default;

/** @param {string} value @param {string[]} keys */
async function main(value, keys) {
  const cache = new Keyv({ store: new KeyvRedis(process.env.REDIS_URL) });
  const values = [];
  for (const key of keys) {
    const cached = await cache.get(key);
    if (cached === undefined) await cache.set(key, value, 3600000);
    values.push(cached ?? value);
  }
  console.log(values.join(' '));
  await cache.disconnect();
}

main(process.argv[2], process.argv.slice(3));
