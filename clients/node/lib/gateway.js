'use strict';
// Calls of Redis' functions, made only while Redis answers and belongs to this database.
//
// A call that is not made or fails gives a reply of one word, which says why: 'unreachable',
// 'refused', 'foreign' or 'unarmed'.
const { setImmediate } = require('node:timers');
const { isDeepStrictEqual } = require('node:util');
const { lookUpServer } = require('./postgres');
const { isReply, messageOf } = require('./redis');

/** @import { Database } from './index' */
/** @import { Monitor } from './monitor' */
/** @import { Call, Pipeline } from './pipeline' */
/** @import { Redis } from './redis' */
/**
 * With the near cache's generation at the time when PostgreSQL was asked.
 * @typedef {import('./postgres').Server & {generation: number}} Server
 */

// All in ms. A namespace changes hands only after five seconds of its holder's silence.
const CLAIM_TRUST = 1000;
const RECONNECT_AFTER = 1000; // of being unarmed, which a DDL statement causes for a moment
const WARN_AFTER = 3000;
const GATHERED = new Set(['mlc_peek', 'mlc_near_peek', 'mlc_get', 'mlc_get_tagged']);

class Gateway {
  /** @type {Server | null} */
  server = null;
  #nextLookup = 0;
  #awayUntil = 0;
  #claim = { until: 0, claim: '', obstacle: '' };
  #troubleSince = 0;
  #troubleAt = 0;
  #nextReconnect = 0;
  /** @type {Pipeline | undefined} */
  #pipeline;
  /** The reads of this turn of the event loop. @type {Map<Server, {calls: Call[], replies: Promise<any[]>}>} */
  #gathered = new Map();

  /**
   * @param {Redis} redis @param {Database} database @param {Monitor} monitor
   * @param {() => number} generation The near cache's. @param {() => void} reconnect
   */
  constructor(redis, database, monitor, generation, reconnect) {
    this.redis = redis;
    this.database = database;
    this.monitor = monitor;
    this.settings = monitor.settings;
    this.generation = generation;
    this.reconnect = reconnect;
  }

  get isAway() {
    return this.#awayUntil > 0;
  }

  /** @param {Database} database */
  async lookUp(database = this.database) {
    const server = { generation: this.generation(), ...await lookUpServer(database, this.settings.server) };
    this.redis.databaseNumbers = server.databaseNumbers;
    // Reads are gathered by this object, and many may have looked it up at once.
    if (!this.server || !isDeepStrictEqual(server, this.server)) this.server = server;
    this.#nextLookup = performance.now() + this.settings.retryAfter;
    return this.server;
  }

  /**
   * Only PostgreSQL can tell that the buffer was turned on, so one call at a time asks it.
   * @param {Server} server
   */
  async hasBuffer(server) {
    if (server.buffers || performance.now() < this.#nextLookup) return server.buffers;
    this.#nextLookup = performance.now() + this.settings.retryAfter;
    return (await this.lookUp()).buffers;
  }

  /**
   * Only a call that is itself wrong throws. Reads of one moment share a round trip.
   * @param {Server} server @param {string} name @param {string[]} keys
   * @param {(string | number)[]} args
   */
  async fcall(server, name, keys, ...args) {
    const call = { name, keys, args };
    const reply = await (GATHERED.has(name) ? this.#gather(server, call)
      : (await this.#make(server, [call]))[0]);
    if (reply instanceof Error) throw reply;
    return reply;
  }

  /**
   * Cuts the lease to 1 ms, so that nobody waits for a fill that will not come.
   * @param {Server} server @param {string} key @param {string} token
   */
  giveBack(server, key, token) {
    return this.fcall(server, 'mlc_get', [key], token, 1, server.namespace);
  }

  /** @param {Server} server @param {Call} call */
  async #gather(server, call) {
    let batch = this.#gathered.get(server);
    if (!batch) {
      const calls = /** @type {Call[]} */ ([]);
      const replies = new Promise((resolve) => {
        setImmediate(() => {
          this.#gathered.delete(server);
          resolve(this.#make(server, calls));
        });
      });
      this.#gathered.set(server, batch = { calls, replies });
    }
    const place = batch.calls.push(call) - 1;
    return (await batch.replies)[place];
  }

  /**
   * Returns the reply to each call, or a RangeError for one that is itself wrong.
   * @param {Server} server @param {Call[]} calls @returns {Promise<any[]>}
   */
  async #make(server, calls) {
    let obstacle;
    try {
      obstacle = await this.obstacle(server, calls[0].keys[0]);
    } catch (error) {
      obstacle = this.failed('reading without Redis', error);
    }
    if (obstacle) return calls.map(() => [obstacle]);
    const replies = await this.#sendAll(server, calls);
    // Failures come last, so that a master that answers does not hide one that is away.
    replies.forEach((reply, at) => {
      if (!(reply instanceof Error)) this.answered((calls[at].name === 'mlc_near_peek' ? reply[2] : reply)[0]);
    });
    return replies.map((reply, at) => (reply instanceof Error ? this.#failedCall(calls[at], reply) : reply));
  }

  /** Returns the reply to each call, or its error. @param {Server} server @param {Call[]} calls */
  #sendAll(server, calls) {
    if (calls.length > 1 && calls.some(({ name }) => name === 'mlc_peek')) {
      this.#pipeline ??= new (require('./pipeline').Pipeline)(this.redis);
    }
    const looks = this.#pipeline?.looksFor(server, calls);
    // The drivers send these without waiting for each other, and follow a cluster's redirections.
    return Promise.all(calls.map(async (call) => {
      try {
        const reply = looks?.has(call) ? (await looks.get(call))?.get(call) : null;
        return reply ?? await this.redis.fcall(call.name, call.keys, ...call.args);
      } catch (error) {
        return error instanceof Error ? error : new Error(String(error));
      }
    }));
  }

  /** @param {Call} call @param {Error} error */
  #failedCall({ name }, error) {
    if (error.message.startsWith('MLCARG') && name !== 'mlc_fill') {
      this.#awayUntil = 0;
      return new RangeError(error.message);
    }
    const onlyNear = name === 'mlc_near_peek' && isReply(error);
    return [this.failed(onlyNear ? 'the near cache is off' : 'reading without Redis', error)];
  }

  /**
   * Why Redis must be left alone now, if it must. May throw the errors of Redis.
   * @param {Server} server @param {string} key
   */
  async obstacle(server, key) {
    if (!server.namespace) {
      this.answered('unarmed');
      return 'unarmed';
    }
    const now = performance.now();
    if (this.#awayUntil) {
      if (now < this.#awayUntil) return 'unreachable';
      this.#awayUntil = now + this.settings.retryAfter; // one call tries
    }
    let { obstacle } = this.#claim;
    if (now >= this.#claim.until || this.#claim.claim !== server.claim) {
      obstacle = await this.#checkClaim(server, key);
      const until = obstacle === 'unarmed' ? 0 : now + CLAIM_TRUST;
      this.#claim = { until, claim: server.claim, obstacle };
    }
    if (obstacle) this.answered(obstacle);
    return obstacle;
  }

  /** @param {string} word */
  answered(word) {
    this.#awayUntil = 0;
    if (word === 'unarmed' || word === 'foreign') this.#notServing(word);
    else if (!this.redis.isCluster) this.#troubleSince = 0; // There, another master may be unarmed.
  }

  /** @param {string} what @param {unknown} error */
  failed(what, error) {
    this.#awayUntil = isReply(error) ? 0 : performance.now() + this.settings.retryAfter;
    this.monitor.warn(what, error);
    if (messageOf(error).startsWith('READONLY')) this.#notServing('unarmed');
    if (isReply(error)) return 'refused';
    this.#noteTrouble(); // The drivers keep a connection that has gone silent.
    return 'unreachable';
  }

  /**
   * A copy of a database has its original's namespace, but not its claim.
   * @param {Server} server @param {string} key
   */
  async #checkClaim({ namespace, cluster, claim }, key) {
    if (!cluster) {
      const [holder, system] = await this.redis.send(['hmget', `mlc:state:${namespace}`, 'holder', 'sysid']);
      if (holder) return holder.startsWith(claim) ? '' : 'foreign';
      if (!system) return 'unarmed';
      // Redis was flushed while the relay was arming it, so only the library has the claim.
    }
    try {
      const holds = await this.redis.sendToMaster(['fcall', 'mlc_holds', 0, namespace, claim], key);
      return ['foreign', 'unarmed', ''][Number(holds) + 1];
    } catch (error) {
      // The driver mends its map of the slots only for commands that it routes itself.
      await this.redis.fcall('mlc_peek', [key], namespace);
      if (isReply(error)) throw error;
      return 'unreachable';
    }
  }

  /** @param {string} word */
  #notServing(word) {
    // A restore changes the namespace, and a failover the claim.
    if (performance.now() >= this.#nextLookup) this.server = null;
    if (this.#noteTrouble() < WARN_AFTER) return;
    this.monitor.warn(
      word === 'unarmed' ? 'Redis is not armed for this database' : 'Redis is used by another database',
      'reads go to PostgreSQL; see SELECT * FROM mlcache.health()');
  }

  /** Returns for how long Redis has not served. */
  #noteTrouble() {
    const [now, { isCluster }] = [performance.now(), this.redis];
    if (!this.#troubleSince || (isCluster && now > this.#troubleAt + WARN_AFTER)) {
      this.#troubleSince = now;
    }
    this.#troubleAt = now;
    // The address may lead to a new master by now, while open connections stay on the old one.
    if (now >= Math.max(this.#troubleSince + RECONNECT_AFTER, this.#nextReconnect) && !isCluster) {
      this.#nextReconnect = now + WARN_AFTER;
      this.reconnect();
    }
    return now - this.#troubleSince;
  }
}

exports.Gateway = Gateway;
