'use strict';
// Changes for write-back: how they are spelled, and how they are sent to Redis at most once.
//
// After a reconnect, ioredis and node-redis' Sentinel client repeat the commands that got no
// answer, which would double a sum. So changes go over connections that never reconnect.
const { IDLE_AFTER, PROBE, isReply, messageOf } = require('./redis');

/** @import { Redis } from './redis' */
/** @typedef {{server: import('./gateway').Server, link: Redis | null}} Way */

/**
 * Unlike JSON.stringify(), this takes a bigint, and turns nothing into null.
 * @param {unknown} value @returns {string}
 */
function json(value) {
  if (typeof value === 'bigint' || typeof value === 'boolean' || value === null) return `${value}`;
  if (typeof value === 'string' || Number.isFinite(value)) return JSON.stringify(value);
  if (value instanceof Date) return json(value.toISOString());
  if (Array.isArray(value) || value instanceof Set) return `[${[...value].map(json)}]`;
  if (!isRecord(value)) throw new TypeError(`cannot merge ${String(value)}`);
  return `{${Object.entries(value).map((pair) => pair.map(json).join(':'))}}`;
}

/** @param {unknown} value @returns {value is object} */
const isRecord = (value) => Object.prototype.toString.call(value) === '[object Object]';

/**
 * Columns and operands in turn, as PostgreSQL's operator ->> would take them out of the JSON.
 * @param {unknown} changes @returns {string[]}
 */
function wordsOf(changes) {
  const words = isRecord(changes) ? Object.entries(changes).flat().map(json) : [];
  if (words.length === 0) {
    throw new TypeError('changes must map one column or more to their operands');
  }
  return words.map((word) => (word[0] === '"' ? JSON.parse(word) : word));
}

// Through Redis, a time without a zone is UTC. So the session's zone is set aside for the call.
const MERGE_IN_UTC = `(SELECT set_config('TimeZone', zone, true) FROM (
  SELECT zone, mlcache.merge($1, $2::jsonb) FROM (
    SELECT zone, set_config('TimeZone', 'UTC', true) FROM current_setting('TimeZone') zone OFFSET 0
  ) utc OFFSET 0) merged)`;

/**
 * The SQL expression that merges a key and a JSON document which has these words.
 * @param {string[]} words
 */
const sqlOf = (words) => (
  words.some((word) => /\d[-:/]\d/.test(word)) ? MERGE_IN_UTC : 'mlcache.merge($1, $2::jsonb)');

class Merger {
  /** By the driver's client of each master. @type {Map<unknown, Promise<Redis>>} */
  #links = new Map();
  /** When each link last took a change. @type {WeakMap<Redis, number>} */
  #usedAt = new WeakMap();
  /** The searches for a link that are under way. @type {Map<string, Promise<Way>>} */
  #searches = new Map();

  /** @param {Redis} redis */
  constructor(redis) {
    this.redis = redis;
  }

  /**
   * Calls that overlap share one search, so they go on in the order in which they came.
   * @param {string} key @param {() => Promise<Way>} search
   */
  async inOrder(key, search) {
    const name = this.redis.isCluster ? key : '';
    const way = this.#searches.get(name) ?? search();
    this.#searches.set(name, way);
    try {
      return await way;
    } finally {
      if (this.#searches.get(name) === way) this.#searches.delete(name);
    }
  }

  /**
   * Returns Redis' answer, or why that was lost. If it throws, Redis has not taken the change.
   * @param {Redis} link @param {string} key @param {string} namespace @param {string[]} words
   */
  async send(link, key, namespace, words) {
    try {
      return { reply: await link.fcall('mlc_merge', [key], namespace, ...words) };
    } catch (cause) {
      const message = messageOf(cause);
      if (!isReply(cause) || message.startsWith('READONLY')) link.retire();
      if (isReply(cause)) throw cause;
      return { cause };
    } finally {
      this.#usedAt.set(link, performance.now());
    }
  }

  async close() {
    await Promise.allSettled([...this.#links.values()].map(async (link) => (await link).retire()));
  }

  /** A load balancer may have forgotten an idle link, so that must answer first. @param {string} key */
  async liveLink(key) {
    const master = await this.redis.master(key);
    const link = await this.#link(master);
    const isIdle = performance.now() >= (this.#usedAt.get(link) ?? Infinity) + IDLE_AFTER;
    if (!isIdle || await link.send(PROBE).then(() => true, isReply)) return link;
    link.retire();
    return this.#link(master);
  }

  /** @param {unknown} master */
  #link(master) {
    const known = this.#links.get(master);
    if (known) return known;
    const opening = this.redis.openLink(master);
    const forget = () => this.#links.get(master) === opening && this.#links.delete(master);
    this.#links.set(master, opening);
    opening.then((link) => link.unref().onEnd(forget), forget);
    return opening;
  }
}

exports.Merger = Merger;
exports.json = json;
exports.sqlOf = sqlOf;
exports.wordsOf = wordsOf;
