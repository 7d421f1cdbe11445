'use strict';
// Cache.events(): the stream mlc:events as an iterator that says where events may be missing.
//
// Each page is read from the last known entry on, that one included. Redis trims the oldest
// entries and a failover loses the newest, so nothing is missing for as long as that entry is there.
const { setTimeout: sleep } = require('node:timers/promises');
const { isReply, messageOf } = require('./redis');
const { BEGINNING, STREAM, fields, readExtent, readPage } = require('./stream');

/** @import { CacheEvent } from './index' */
/** @import { Gateway } from './gateway' */
/** @import { Redis } from './redis' */

const MAX_PART = 2n ** 64n - 1n; // of an id
const PAUSE = 100; // ms after a failure
const NEEDS_STREAM = "events() needs a server with the option stream: ALTER SERVER ... OPTIONS (ADD stream '100000')";

/** @param {string} position @returns {CacheEvent} */
const gapAt = (position) => (
  { op: 'gap', position, key: null, version: null, payload: null, rule: null, tag: null, pattern: null });

/** @param {[string, string[]]} entry @returns {CacheEvent} */
function eventOf([position, pairs]) {
  const { op, key = null, version = null, payload = null, rule, tag = null, pattern = null } = fields(pairs);
  if (pattern === '*') return gapAt(position); // This is how the relay announces a gap.
  return { op, position, key, version, payload, rule: rule ? Number(rule) : null, tag, pattern };
}

/** @param {unknown} position */
function checked(position) {
  if (typeof position !== 'string') throw new TypeError(`after must be the position of an event, not ${typeof position}`);
  const parts = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(position)?.slice(1).map((part) => BigInt(part ?? 0));
  if (!parts || parts.some((part) => part > MAX_PART)) {
    throw new RangeError(`after must be the position of an event, not '${position}'`);
  }
  return parts.join('-');
}

/** @param {string} position */
function idBefore(position) {
  const [time, sequence] = position.split('-').map(BigInt);
  return sequence ? `${time}-${sequence - 1n}` : `${time - 1n}-${MAX_PART}`;
}

/** @param {unknown} error */
const isDenied = (error) => messageOf(error).startsWith('NOPERM');

class Follower {
  /** @type {string | null} */
  #lastId;
  #trimmed = 0; // entries that were gone when lastId became BEGINNING
  #namespace = ''; // empty if PostgreSQL did not answer
  #hasFailed = false;
  #isAtEnd = false;
  /** For waiting, which would block the application's connection. @type {Redis | null} */
  #link = null;

  /** @param {Gateway} gateway @param {string | null} after */
  constructor(gateway, after) {
    if (gateway.redis.client === null) throw new TypeError('events() needs a cache with a Redis');
    this.gateway = gateway;
    this.redis = gateway.redis;
    this.#lastId = after === null ? null : checked(after);
  }

  /** @param {() => boolean} isClosed */
  async* events(isClosed) {
    const server = await this.#lookUp();
    if (server && !server.stream) throw new Error(NEEDS_STREAM);
    this.#namespace = server?.namespace ?? '';
    try {
      while (!isClosed()) {
        const events = await this.#step();
        for (const event of events) {
          if (isClosed()) return;
          yield event;
        }
        if (events.at(-1)?.op === 'gap' && !isClosed()) await this.#warnIfOff();
      }
    } finally {
      await this.#hangUp();
    }
  }

  /** The stream can be read while PostgreSQL is away, so that is no error. */
  #lookUp() {
    return this.gateway.lookUp().catch(() => null);
  }

  /** The last entry of a stream that is off is a gap. */
  async #warnIfOff() {
    const server = await this.#lookUp();
    if (server && !server.stream) this.gateway.monitor.warn('the stream was turned off', NEEDS_STREAM);
  }

  async #step() {
    try {
      return await (this.#lastId === null ? this.#skipToEnd(this.#hasFailed) : this.#read(this.#lastId));
    } catch (error) {
      if (isDenied(error)) throw error;
      this.#hasFailed = true;
      this.gateway.monitor.warn('events() waits for Redis', error);
      await sleep(PAUSE);
      return [];
    }
  }

  /** @param {boolean} isGap */
  async #skipToEnd(isGap) {
    const { lastId, added, trimmed } = await readExtent(this.redis);
    [this.#lastId, this.#trimmed] = [added > trimmed ? lastId : BEGINNING, trimmed];
    return isGap ? [gapAt(this.#lastId)] : [];
  }

  /** @param {string} lastId */
  async #read(lastId) {
    if (this.#isAtEnd && !await this.#wait(lastId)) await this.#checkMaster();
    const entries = await readPage(this.redis, lastId === BEGINNING ? lastId : idBefore(lastId));
    const isWhole = lastId === BEGINNING
      ? (await readExtent(this.redis)).trimmed === this.#trimmed : entries[0]?.[0] === lastId;
    if (entries[0]?.[0] === lastId) entries.shift();
    this.#isAtEnd = entries.length < 2;
    if (entries.length === 0) return isWhole ? [] : this.#skipToEnd(true);
    this.#lastId = entries[entries.length - 1][0];
    return [...(isWhole ? [] : [gapAt(lastId)]), ...entries.map(eventOf)];
  }

  /**
   * Returns whether an entry has come. The link follows no redirection and no failover, so
   * its errors only replace it. The read that comes next meets those that last.
   * @param {string} lastId
   */
  async #wait(lastId) {
    try {
      this.#link ??= await this.redis.openLink(await this.redis.master(STREAM));
      return (await readPage(this.#link, lastId, Math.ceil(Math.min(this.redis.timeout, 1000) / 4), 1)).length > 0;
    } catch {
      await this.#hangUp();
      await sleep(PAUSE);
      return false;
    }
  }

  /** A master that was replaced may go on answering. The gateway then connects anew. */
  async #checkMaster() {
    if (!this.#namespace || this.redis.isCluster) return;
    for (const redis of [this.redis, this.#link]) {
      const isArmed = await redis?.fcall('mlc_state', [], this.#namespace).then(
        (state) => Number(state[4]) === 1, (error) => isDenied(error) || !isReply(error));
      if (redis === this.redis) this.gateway.answered(isArmed ? 'armed' : 'unarmed');
      else if (!isArmed) await this.#hangUp();
    }
  }

  async #hangUp() {
    const link = this.#link;
    this.#link = null;
    await link?.retire();
  }
}

module.exports = { Follower };
