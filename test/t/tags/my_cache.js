// A cache whose keys are hashes, and are found through a Redis set for each tag, as Medusa's are.
'use strict';
const { createHash } = require('node:crypto');
const { Redis } = require('ioredis');

const redis = new Redis(process.env.CACHE_URL);
const STORE = "redis.call('SET', KEYS[1], ARGV[1]) for i = 2, #KEYS do redis.call('SADD', KEYS[i], KEYS[1]) end";
const INVALIDATE = `for _, set in ipairs(KEYS) do
  for _, key in ipairs(redis.call('SMEMBERS', set)) do redis.call('DEL', key) end
  redis.call('DEL', set)
end`;
const setsOf = (tags) => tags.map((tag) => `mc:tag:${tag}`);

async function remember(name, tags, load) {
  const key = `mc:${createHash('sha1').update(name).digest('hex')}`;
  const cached = await redis.get(key);
  if (cached !== null) return cached;
  const value = await load();
  await redis.eval(STORE, 1 + tags.length, key, ...setsOf(tags), value);
  return value;
}

module.exports = {
  remember,
  invalidate: (tags) => redis.eval(INVALIDATE, tags.length, ...setsOf(tags)),
  clear: () => redis.flushdb(),
  close: () => redis.quit(),
};
