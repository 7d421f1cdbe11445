'use strict';
// Makes the calls of conformance.py with the Node client: agent.js ioredis|node-redis.
// Requests come with Python's names and in seconds.
const fs = require('node:fs');
const readline = require('node:readline');
const v8 = require('node:v8');
const vm = require('node:vm');
const { Cache, key } = require('mlcache');
const pg = require('pg');

const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const translate = (options) => Object.fromEntries(Object.entries(options).map(([name, value]) =>
  [camel(name), typeof value === 'number' && name !== 'near_size' ? value * 1000 : value]));

async function connect(address, username) {
  if (address.sentinel) return require('../history/sentinel').connect(process.argv[2], address.sentinel);
  if (address.commandTimeout) return new (require('ioredis').Redis)(address.url, { commandTimeout: address.commandTimeout });
  if (address.select) {
    const client = await connect(address.url);
    await client.select(address.select);
    return client;
  }
  if (address.minimum) return require('redis').createClientPool({ url: address.url }, { minimum: address.minimum }).connect();
  const login = username ? { username, password: 'secret' } : {};
  const node = typeof address === 'number' && { host: '127.0.0.1', port: address };
  if (process.argv[2] === 'ioredis') {
    const { Cluster, Redis } = require('ioredis');
    return node ? new Cluster([node], { redisOptions: login }) : new Redis(address, login);
  }
  const { createClient, createCluster } = require('redis');
  const client = node
    ? createCluster({ rootNodes: [{ socket: node }], defaults: login })
    : createClient({ ...address.startsWith('redis://') ? { url: address } : { socket: { path: address } }, ...login });
  await client.connect();
  return client;
}

let redis, database, cache, locks, warnings, heard, endings, events, waiting, shared;
const rowsOf = async (text) => JSON.stringify((await cache.pool().query(text)).rows);
const agent = {
  async open(address, postgres, pool, user, options) {
    delete options.retries; // ioredis needs no asking
    const { hook } = options;
    delete options.hook;
    [locks, warnings, heard, endings] = [{}, [], [], []];
    if (hook) options.onRead = (...read) => heard.push(read) && hook === 'broken' && hook.missing();
    database = pool ? new pg.Pool({ ...postgres, max: 1 }) : new pg.Client(postgres);
    // A pool's end() does not wait for its backends, and one that is terminated then ends this process.
    if (pool) database.on('connect', (client) => endings.push(new Promise((ended) => client.once('end', ended))));
    else await database.on('error', () => {}).connect(); // Its queries fail after a failover.
    redis = address && await connect(address, user);
    cache = new Cache(redis, database, { tenant: null, user: null, ...options, onWarning: (text) => warnings.push(text) });
  },
  async end() {
    await events?.return();
    await cache.close();
    // node-redis leaves a socket open that was connecting at the time of disconnect().
    const own = redis?.on('error', () => {}).on('connect', () => own.unref?.());
    await Promise.all([(own?.disconnect ?? own?.destroy)?.call(own), database.end()]);
    await Promise.all(endings);
  },
  warnings: () => warnings,
  /** Opens a link, as a cache does when Redis has been unarmed for a while. */
  openLink() {
    const { SharedRedis } = require('../../../clients/node/lib/shared');
    shared = new SharedRedis(redis, 180_000);
    return shared.reconnect();
  },
  // The driver fails the commands that are under way when it changes masters.
  portOfLink: () => shared.send(['config', 'get', 'port']).then((reply) => Number(reply[1]), String),
  /** Takes jobs on the client that the cache has, until one is "last". */
  takeJobs(list) {
    const take = () => (redis.call ? redis.call('blpop', list, 0) : redis.sendCommand(['blpop', list, '0']));
    (async () => { while ((await take())[1] !== 'last'); })();
  },
  async sql(query) { await database.query(query); },
  byQuery: (...args) => cache.getOrLoad(...args),
  byFunction: (name, text, options) => cache.getOrLoad(name,
    async (db) => (await db.query({ text, rowMode: 'array' })).rows[0]?.[0] ?? null, options),
  // The loader reads through the cache, in every way that needs a connection.
  nested: (name, inner) => cache.getOrLoad(name, async () => (await Promise.all(
    [cache.version(), cache.get(inner), cache.getOrLoad(`${name}x`, "SELECT '!'")])).slice(1).join('')),
  many: async (keys, options) => [...await cache.getMany(keys, options)],
  atOnce: (keys, { query }) => Promise.all(keys.map((name) =>
    (query ? cache.getOrLoad(name, query) : cache.get(name)).catch(() => ['error']))),
  reads: () => heard,
  keyOfRow: async (template, query) => key(template, (await database.query(query)).rows[0]),
  mergeRow: async (name, query) => cache.merge(name, (await database.query(query)).rows[0]),
  /** Begins a merge in each turn of the event loop. */
  async mergeUnawaited(name, changes) {
    const calls = [];
    for (const change of changes) {
      calls.push(cache.merge(name, change).catch(() => 'error'));
      await new Promise((resolve) => { setImmediate(resolve); });
    }
    return Promise.all(calls);
  },
  async getUntil(name, word) {
    while (!(await cache.get(name, { near: true })).includes(word));
  },
  // Blocks the event loop, and stops the steady clock, for as long as the file is there.
  getAfterSuspend(name, flag) {
    const now = performance.now.bind(performance);
    const began = now();
    fs.writeFileSync(flag, '');
    while (fs.existsSync(flag)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    const missed = now() - began;
    performance.now = () => now() - missed;
    return cache.get(name, { near: true });
  },
  async follow(after) {
    await events?.return();
    events = cache.events(typeof after === 'object' ? null : after);
  },
  nextEvent: async () => (await events.next()).value,
  async poll(after) { return (await cache.events(after).next()).value.payload; },
  async dropAfterTwo(after) {
    const dropped = cache.events(after);
    await dropped.next();
    await dropped.next();
  },
  collect() {
    v8.setFlagsFromString('--expose-gc');
    vm.runInNewContext('gc')();
  },
  /** Takes the first event as `for await` does. */
  beginLoop: async () => (await events[Symbol.asyncIterator]().next()).value.payload,
  leaveWaiting() { waiting = agent.nextEvent(); },
  unfollow: () => events.return().then(() => waiting),
  newLock(handle, name, options) { locks[handle] = cache.lock(name, options); },
  onLock: (handle, method) => locks[handle][method](database),
  readWithoutRoom: (name) => cache.lock(name, { ttl: 600000 }).hold(async () => {
    const connection = await database.connect();
    return cache.get(name).finally(() => connection.release());
  }),
  writeUnderLock: (name, query) => cache.lock(name, { ttl: 600000 }).hold(async () => {
    await cache.get(name);
    await agent.sql(query);
    return cache.get(name);
  }),
  memoized(query, locked) {
    const both = async () => [await cache.memoize(rowsOf)(query), await rowsOf(query)];
    return locked ? cache.lock(locked, { ttl: 600000 }).hold(both) : both();
  },
  statement: async (query) => (await cache.pool().query(query)).rows,
  hold: (name, query) => cache.lock(name).hold(() => agent.sql(query)),
};

readline.createInterface({ input: process.stdin }).on('line', async (line) => {
  const [method, args, options] = JSON.parse(line);
  try {
    const target = camel(method) in agent ? agent : cache;
    const value = await target[camel(method)](...args, translate(options)) ?? null;
    console.log(JSON.stringify({ value }));
  } catch (error) {
    console.log(JSON.stringify({ error: String(error) }));
  }
});
