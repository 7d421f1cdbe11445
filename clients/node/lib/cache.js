'use strict';
// Guarded reads: from the near cache, then from Redis, then from PostgreSQL.
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { tagIndex } = require('./keys');
const { Lock } = require('./lock');
const { ANY_TAG, Near } = require('./near');
const { checkInteger, withDefaults } = require('./options');
const { hasOwnView, load, lookUpServer, select } = require('./postgres');
const { Redis, messageOf } = require('./redis');

/** @import * as api from './index' */
/** @import { Copy } from './near' */
/**
 * With the near cache's generation at the time when PostgreSQL was asked.
 * @typedef {import('./postgres').Server & {generation: number}} Server
 */

/**
 * The copy in Redis' reply, if there is one and it is new enough.
 * @param {string[] | null} reply @param {api.ReadOptions} options @returns {Copy | null}
 */
function cached(reply, { minVersion }) {
  if (reply?.[0] !== 'hit' && reply?.[0] !== 'absent') return null;
  const value = reply[0] === 'hit' ? reply[1] : null;
  const [lo, , applied] = reply.slice(value === null ? 1 : 2);
  const version = lo > applied ? lo : applied;
  return version >= (minVersion ?? '') ? { value, version } : null;
}

/** @implements {api.Cache} */
class Cache {
  #redis;
  #database;
  #settings;
  #near;
  /** @type {Server | null} */
  #server = null;
  #nextLookup = 0;
  #awayUntil = 0;
  #nextWarning = 0;
  #onError = (/** @type {unknown} */ error) =>
    this.#warn(`reading without Redis: ${messageOf(error)}`);

  /** @param {api.RedisClient} redis @param {api.Database} database @param {api.Options} options */
  constructor(redis, database, options = {}) {
    if (typeof database?.query !== 'function') {
      throw new TypeError('database must be a Pool or a Client of node-postgres');
    }
    this.#settings = withDefaults(options);
    this.#redis = new Redis(redis, this.#settings.timeout);
    this.#database = database;
    this.#near = new Near(this.#redis, this.#settings);
    // Without a listener, node-redis ends the process when it loses its connection.
    this.#redis.client.on('error', this.#onError);
  }

  /** @param {string} key @param {api.ReadOptions} options */
  async get(key, options = {}) {
    return this.#read(key, [ANY_TAG], options, async (server) => {
      const reply = server && await this.#fcall('mlc_peek', [key], server.namespace, 1);
      const copy = cached(reply, options);
      if (copy) return reply[5]?.length > 1 ? { ...copy, tags: [ANY_TAG] } : copy;
      const value = await select(
        this.#database, 'mlcache.get($1, min_version => $2)', key, options.minVersion);
      return { value, version: '' };
    });
  }

  /** @param {string} key @param {api.Loader} loader @param {api.LoadOptions} options */
  async getOrLoad(key, loader, options = {}) {
    const { params, ttl } = options;
    if (typeof options.tags === 'string') throw new TypeError('tags must be an array of strings');
    if (ttl !== undefined) checkInteger('ttl', ttl);
    const tags = [...options.tags ?? []];
    return this.#read(key, tags, options, async (server) => {
      const token = randomUUID();
      const reply = server && await this.#ask(server, key, token, tags, ttl ?? 0);
      const copy = cached(reply, options);
      if (copy) return { ...copy, tags };
      if (!server || reply?.[0] !== 'lease') {
        return { value: (await load(this.#database, loader, params, false)).value, version: '' };
      }
      let filled = false;
      try {
        const { value, bound } = await load(this.#database, loader, params, true);
        const life = this.#life(value, ttl);
        filled = bound !== null && 'ok' === await this.#fcall('mlc_fill', [key], token, value ?? '',
          life === Infinity ? 0 : life, reply[1], bound, Number(value === null), server.namespace);
        return { value, version: filled ? reply[1] : '', tags };
      } finally {
        // Cuts the lease to 1 ms, so that nobody waits for a fill that will not come.
        if (!filled) await this.#fcall('mlc_get', [key], token, 1, server.namespace);
      }
    });
  }

  /** @returns {Promise<string>} */
  version() {
    // last_commit_version() knows only its own session, which a pool does not give back.
    return select(this.#database, 'mlcache.fill_version()');
  }

  /** @param {string} key */
  async invalidate(key) {
    await select(this.#database, 'mlcache.invalidate($1)', key);
  }

  /** @param {string} tag */
  async invalidateTag(tag) {
    await select(this.#database, 'mlcache.invalidate_tag($1)', tag);
  }

  /** @param {string} name @param {api.LockOptions} options */
  lock(name, options = {}) {
    return new Lock(this.#redis, this.#database, this.#settings.onWarning, name, options);
  }

  async close() {
    await this.#near.close();
    this.#redis.client.off('error', this.#onError);
  }

  /**
   * Puts the near cache before read(), which gets no server if it must bypass Redis.
   * @param {string} key @param {string[]} tags @param {api.LoadOptions} options
   * @param {(server: Server | null) => Promise<Copy>} read
   */
  async #read(key, tags, { minVersion = null, near, ttl }, read) {
    if (typeof key !== 'string') throw new TypeError(`a key must be a string, not ${typeof key}`);
    if (minVersion !== null && !/^[0-9a-f]{24}$/.test(minVersion)) {
      throw new RangeError('minVersion must be 24 lower-case hex digits, as from version()');
    }
    if (await hasOwnView(this.#database)) return (await read(null)).value;
    let server = this.#server;
    // A change of the server's options begins a new generation: the stream may be off now.
    if (!server || (near && server.generation !== this.#near.generation)) {
      server = await this.#lookUp();
    }
    // Events name the key as Redis got it, where half a surrogate pair is U+FFFD.
    const line = near && !/\p{Surrogate}/u.test(key) ? this.#nearLine(server, key, tags) : null;
    if (line?.copy && line.copy.version >= (minVersion ?? '')) return line.copy.value;
    const copy = await read(server);
    const life = Math.min(this.#life(copy.value, ttl), this.#settings.nearTtl);
    if (line) this.#near.keep(key, line, copy, life);
    return copy.value;
  }

  /** @param {string | null} value */
  #life(value, ttl = Infinity) {
    return value === null ? Math.min(ttl, this.#settings.negativeTtl) : ttl;
  }

  /** @param {Server} server @param {string} key @param {string[]} tags */
  #nearLine(server, key, tags) {
    if (!server.cluster) {
      this.#near.keepRunning(server.namespace);
      if (server.stream) return this.#near.line(key, tags, server.generation);
    }
    this.#warn('the near cache is off: it needs a server with a stream, and no cluster');
    return null;
  }

  async #lookUp() {
    const { generation } = this.#near;
    this.#server = { ...await lookUpServer(this.#database, this.#settings.server), generation };
    this.#nextLookup = performance.now() + this.#settings.retryAfter;
    return this.#server;
  }

  /**
   * Asks for a copy or a lease, and again for a while if somebody else is loading.
   * @param {Server} server @param {string} key @param {string} token
   * @param {string[]} tags @param {number} ttl
   */
  async #ask(server, key, token, tags, ttl) {
    const keys = [key, ...tags.map((tag) => tagIndex(tag, key, server))];
    const args = [token, this.#settings.lease, server.namespace];
    const giveUp = performance.now() + this.#settings.patience;
    for (let pause = 1; ; pause = Math.min(pause * 2, 50)) {
      const reply = await (tags.length > 0
        ? this.#fcall('mlc_get_tagged', keys, ...args, ttl) : this.#fcall('mlc_get', keys, ...args));
      if (reply?.[0] !== 'busy' || performance.now() >= giveUp) return reply;
      await sleep(pause);
    }
  }

  /**
   * Returns null where Redis fails. Only a call that is itself wrong throws.
   * @param {string} name @param {string[]} keys @param {(string | number)[]} args
   */
  async #fcall(name, keys, ...args) {
    if (this.#awayUntil) {
      if (performance.now() < this.#awayUntil) return null;
      this.#awayUntil = performance.now() + this.#settings.retryAfter; // one read tries
    }
    let reply;
    try {
      reply = await this.#redis.fcall(name, keys, ...args);
    } catch (error) {
      const message = messageOf(error);
      const answered = /^[A-Z]{3,} /.test(message); // Redis' errors begin with a code
      this.#awayUntil = answered ? 0 : performance.now() + this.#settings.retryAfter;
      if (message.startsWith('MLCARG') && name !== 'mlc_fill') throw new RangeError(message);
      this.#onError(error);
      return null;
    }
    this.#awayUntil = 0;
    // A restored database has another namespace.
    if (reply[0] === 'unarmed' && performance.now() >= this.#nextLookup) this.#server = null;
    return reply;
  }

  /** @param {string} message */
  #warn(message) {
    if (performance.now() < this.#nextWarning) return;
    this.#nextWarning = performance.now() + 60000;
    this.#settings.onWarning(message);
  }
}

module.exports = { Cache };
