'use strict';
// Cache.events(): the stream mlc:events as an iterator that says where events may be missing.
//
// Each page is read from the last known entry on, that one included. Redis trims the oldest
// entries and a failover loses the newest, so nothing is missing for as long as that entry is there,
// unless a consumer has deleted a later one. XINFO STREAM names the highest such id.
// A stream without entries has the position '0-N', where N counts those that are gone.
const { clearTimeout, setTimeout } = require('node:timers');
const { setTimeout: sleep } = require('node:timers/promises');
const { NO_SERVER } = require('./postgres');
const { isReply, messageOf } = require('./redis');
const {
  BEGINNING, FIRST_PAGE, STREAM, countThatFits, fields, limitPage, readExtent, readPage, sizeOf,
} = require('./stream');
const { StreamLink } = require('./streamlink');

/** @import { CacheEvent } from './index' */
/** @import { Gateway } from './gateway' */

const MAX_PART = 2n ** 64n - 1n; // of an id
const MAX_PAGE = 250; // entries
const IDLE_BYTES = 10; // a ms, for reading the last entry again
const WARN_AFTER = 4; // checks in a row that find Redis unarmed
// All in ms.
const PAUSE = 100; // after a failure
const CHECK_EVERY = 1000;
const REST = 1000; // without a second call of next(), after which the iterator may have been dropped
const ARMING_WAIT = 5000;
const NEEDS_STREAM = "events() needs a server with the option stream: ALTER SERVER ... OPTIONS (ADD stream '100000')";

/** @param {string} position @param {string[]} pairs @returns {CacheEvent} */
function eventOf(position, pairs) {
  const {
    op, key = null, version = null, payload = null, rule, tag = null, pattern = null, deleted, template = null,
  } = fields(pairs);
  if (pattern === '*') return gapAt(position); // This is how the relay announces a gap.
  return {
    op, position, key, version, payload, rule: rule ? Number(rule) : null, tag, pattern,
    deleted: Boolean(deleted), template,
  };
}

/** @param {string} position */
function gapAt(position) {
  return eventOf(position, ['op', 'gap']);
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

/** A number that sorts as the id does. @param {string} position */
const rankOf = (position) => position.split('-').map(BigInt).reduce((time, sequence) => (time << 64n) + sequence);

/**
 * Is an older entry left, so that trimming has not come here, and no later one deleted?
 * @param {import('./stream').Extent} extent @param {string} position
 */
function hasAllAfter({ added, gone, firstId, deletedId }, position) {
  return added > gone && rankOf(firstId) <= rankOf(position) && rankOf(deletedId) <= rankOf(position);
}

/** @type {FinalizationRegistry<Follower>} */
const dropped = new FinalizationRegistry((follower) => follower.close());

class Follower {
  /** @type {string | null} */
  #lastId;
  /** Null while the caller waits for us. @type {number | null} */
  #calledAt = performance.now();
  #namespace = ''; // empty if PostgreSQL did not answer
  /** '0' gives the entries up to this id as they are. Null until it is known. @type {string | null} */
  #replayEnd;
  #count;
  #patience; // for a reply that has entries
  /** When a gap was found that is yet to be given. @type {number | null} */
  #gapSince = null;
  #nextCheck = 0;
  #nextRead = 0;
  #unarmedChecks = 0;
  #hasFailed = false;
  #hasReadLast = false; // The entry at lastId has been there.
  #isAtEnd = false;
  #isInLoop = false; // Then it keeps its connection, since Redis may take no new one.
  /** @type {CacheEvent[]} */
  #ready = [];
  #link;

  /**
   * @param {Gateway} gateway @param {string | null} after @param {() => boolean} isClosed
   * @param {Set<Follower>} running Those that the cache must close.
   */
  constructor(gateway, after, isClosed, running) {
    if (gateway.redis.client === null) throw new TypeError('events() needs a cache with a Redis');
    this.gateway = gateway;
    this.isClosed = isClosed;
    this.running = running;
    this.timeout = this.#patience = gateway.redis.timeout;
    this.#link = new StreamLink(gateway.redis);
    this.#lastId = after === null ? null : checked(after);
    this.#replayEnd = this.#lastId === BEGINNING ? null : BEGINNING;
    this.#count = this.#lastId === BEGINNING ? MAX_PAGE : FIRST_PAGE;
  }

  /** A generator's own return() and throw() would wait for the next event. */
  events() {
    const events = this.#generate();
    for (const name of /** @type {const} */ (['return', 'throw'])) {
      const end = events[name].bind(events);
      events[name] = async (/** @type {any} */ value) => {
        await this.close();
        return end(value);
      };
    }
    events[Symbol.asyncIterator] = () => {
      this.#isInLoop = true;
      return events;
    };
    dropped.register(events, this);
    return events;
  }

  /** Waits for the position of the stream's end. */
  async position() {
    this.#calledAt = null;
    try {
      await this.#begin();
      while (this.#lastId === null) {
        if (this.isClosed()) throw new Error('the cache is closed');
        await this.#step();
      }
      return this.#lastId;
    } finally {
      await this.close();
    }
  }

  async close() {
    this.isClosed = () => true;
    await this.#letGo();
  }

  /** Leaves nothing that would keep the follower or its connection. The next step connects again. */
  async #letGo() {
    this.running.delete(this);
    await this.#link.hangUp();
  }

  async* #generate() {
    try {
      await this.#begin();
      while (!this.isClosed()) {
        await this.#step();
        // A truncate at the end of a full page may belong to a gap on the next one.
        if (!this.#isAtEnd && this.#ready.at(-1)?.op === 'truncate') continue;
        const events = this.#ready.splice(0);
        for (const event of events) {
          if (this.isClosed()) return;
          const rest = this.#isInLoop ? undefined : setTimeout(() => this.#letGo(), REST).unref();
          yield event;
          clearTimeout(rest);
          this.#isInLoop = true;
          this.running.add(this);
        }
        if (events.at(-1)?.op === 'gap' && !this.isClosed()) await this.#warnIfOff();
      }
    } finally {
      await this.close();
    }
  }

  /** The stream can be read while PostgreSQL is away, so that is no error. */
  async #begin() {
    this.running.add(this);
    const server = await this.gateway.lookUp().catch(
      (error) => (messageOf(error).startsWith(NO_SERVER) ? Promise.reject(error) : null));
    if (server && !server.stream) throw new Error(NEEDS_STREAM);
    this.#namespace = server?.namespace ?? '';
  }

  /** The last entry of a stream that is off is a gap. */
  async #warnIfOff() {
    const server = await this.gateway.lookUp().catch(() => null);
    if (server && !server.stream) this.gateway.monitor.warn('the stream was turned off', NEEDS_STREAM);
  }

  async #step() {
    try {
      if (await this.#shouldRead()) await this.#readPatiently();
    } catch (error) {
      if (this.isClosed()) return;
      if (isDenied(error)) throw error;
      [this.#hasFailed, this.#isAtEnd] = [true, false];
      this.gateway.monitor.warn('events() waits for Redis', error);
      await this.#link.hangUp();
      await sleep(PAUSE);
      // The next step meets an error that lasts.
      if (this.gateway.redis.isCluster) await this.gateway.redis.findMaster(STREAM).catch(() => {});
    }
  }

  /** At the end of the stream it waits a moment for the next entry. */
  async #shouldRead() {
    if (this.#hasFailed) await this.#checkMaster(); // A silent Redis fails here, and gets no more patience.
    if (!this.#isAtEnd || this.#lastId === null) return true;
    const wait = Math.ceil(Math.min(this.timeout, 1000) / 4);
    if ((await readPage(this.#link, this.#lastId, wait, 1)).length > 0) return true;
    if (performance.now() >= this.#nextCheck) await this.#checkMaster();
    return performance.now() >= this.#nextRead;
  }

  /** False if it is unarmed. It may have been replaced then, so we connect anew. */
  async #checkMaster() {
    const mayBeArmed = await this.#link.send(['fcall', 'mlc_state', 0, this.#namespace || '-']).then(
      (state) => Number(state[4]) === 1, (error) => (isReply(error) ? isDenied(error) : Promise.reject(error)));
    this.#nextCheck = performance.now() + CHECK_EVERY;
    if (mayBeArmed || !this.#namespace) {
      this.#unarmedChecks = 0;
      return true;
    }
    if (++this.#unarmedChecks >= WARN_AFTER) {
      this.gateway.monitor.warn('Redis is not armed for this database', 'events() waits; see SELECT * FROM mlcache.health()');
    }
    await this.#link.hangUp();
    return false;
  }

  /** After a timeout it asks for one entry and doubles the time, so that any row gets by. */
  async #readPatiently() {
    const began = performance.now();
    this.#link.timeout = this.#patience;
    try {
      if (this.#gapSince !== null) await this.#giveGap(this.#gapSince);
      else if (this.#lastId === null) await this.#findStart();
      else if (this.#lastId.startsWith('0-')) await this.#readOldest(this.#lastId);
      else await this.#readAfter(this.#lastId);
    } catch (error) {
      this.#count = 1;
      if (performance.now() - began > this.#patience / 2) this.#patience *= 2;
      throw error;
    } finally {
      this.#link.timeout = this.timeout;
    }
    this.#hasFailed = false;
    this.#patience = Math.max(this.timeout, Math.min(this.#patience, Math.ceil(4 * (performance.now() - began))));
  }

  async #findEnd() {
    const { lastId, added, gone } = await readExtent(this.#link);
    return added > gone ? lastId : `0-${gone}`;
  }

  /** Goes on from the end, since the oldest entries would be trimmed during a reload. @param {number} since */
  async #giveGap(since) {
    const end = await this.#findEnd();
    const mayWait = performance.now() < since + Math.max(ARMING_WAIT, this.timeout);
    if (end === BEGINNING && mayWait && !await this.#checkMaster()) {
      await sleep(CHECK_EVERY / 2); // Its arming will announce another gap.
      return;
    }
    [this.#lastId, this.#gapSince, this.#replayEnd, this.#hasReadLast] = [end, null, BEGINNING, false];
    this.#ready.push(gapAt(end));
  }

  #noteGap() {
    while (this.#ready.at(-1)?.op === 'truncate') this.#ready.pop(); // The gap stands for these.
    [this.#gapSince, this.#isAtEnd] = [performance.now(), false];
  }

  /** Begins where the stream ended when events() was called, or else with a gap. */
  async #findStart() {
    const end = await this.#findEnd();
    const start = this.#calledAt === null ? end : await this.#idAt(this.#calledAt);
    if (this.#hasFailed || start === null) {
      this.#noteGap();
    } else if (start === end || (rankOf(end) < rankOf(start) && !end.startsWith('0-'))) {
      this.#lastId = end;
    } else {
      const entries = await this.#readPage(start);
      if (entries.length > 0 && hasAllAfter(await readExtent(this.#link), start)) this.#take(entries);
      else this.#noteGap();
    }
  }

  /** An id below all that Redis has given since then, or null if that is not known. @param {number} moment */
  async #idAt(moment) {
    const clock = await this.#link.send(['time']).catch((error) => (isReply(error) ? null : Promise.reject(error)));
    const elapsed = performance.now() - moment;
    // After a longer time, this may be another master with another clock.
    if (!clock || elapsed > this.timeout) return null;
    return idBefore(`${Math.floor(clock[0] * 1000 + clock[1] / 1000 - elapsed)}-0`);
  }

  /** @param {string} position */
  async #readOldest(position) {
    if (this.#count > FIRST_PAGE) { // A long page gets ahead of the trimming, but must fit.
      this.#count = Math.min(this.#count, countThatFits(await readPage(this.#link, BEGINNING)));
    }
    const entries = await this.#readPage(BEGINNING);
    const { lastId, gone } = await readExtent(this.#link);
    if (position !== `0-${gone}`) {
      if (this.#replayEnd || entries.length === 0) {
        this.#noteGap();
        return;
      }
      this.#ready.push(gapAt(position));
    }
    this.#replayEnd ??= lastId;
    this.#take(entries);
  }

  /** @param {string} position */
  async #readAfter(position) {
    const entries = await this.#readPage(idBefore(position));
    const extent = await readExtent(this.#link);
    // We may have begun at an end whose entry was deleted before.
    const mayBeAbsent = !this.#hasReadLast && [extent.lastId, extent.deletedId].includes(position);
    if (rankOf(extent.deletedId) > rankOf(position)) this.#noteGap();
    else if (entries[0]?.[0] === position) this.#take(entries.slice(1));
    else if (mayBeAbsent && hasAllAfter(extent, position)) this.#take(entries);
    else this.#noteGap();
  }

  /** Also sizes the next page by the widest entry of this one. @param {string} after */
  async #readPage(after) {
    this.#count = await limitPage(this.#link, this.#namespace, after, this.#count);
    const entries = await readPage(this.#link, after, 0, this.#count + 1);
    const last = entries.at(-1);
    this.#isAtEnd = entries.length <= this.#count;
    this.#count = Math.min(MAX_PAGE, 4 * this.#count, Math.max(FIRST_PAGE, 4 * entries.length), countThatFits(entries));
    this.#nextRead = performance.now() + Math.max(CHECK_EVERY, last ? sizeOf(last) / IDLE_BYTES : 0);
    return entries;
  }

  /** @param {[string, string[]][]} entries */
  #take(entries) {
    for (const [position, pairs] of entries) {
      const event = eventOf(position, pairs);
      if (event.op === 'gap' && rankOf(position) > rankOf(this.#replayEnd ?? BEGINNING)) {
        this.#noteGap();
        return;
      }
      this.#ready.push(event);
      [this.#lastId, this.#hasReadLast] = [position, true];
    }
  }
}

exports.Follower = Follower;
