'use strict';
// Follows mlcache's events, and has a cache invalidate the tag NAME for each event of the key
// "tag:NAME". It needs mlcache's client. See docs/tags.md.
//
// The worker stores a position only when all work for the events up to it is done. So it may be
// killed at any moment, and it handles no errors: it ends, and its next start does the work again.
const { setTimeout: sleep } = require('node:timers/promises');

/** @import { Cache, CacheEvent } from 'mlcache' */
/**
 * @typedef {object} Options
 * @property {Cache} cache Gives the events.
 * @property {any} redis A client of ioredis or node-redis for the Redis database that has the stream.
 * @property {(tags: string[]) => unknown} invalidate Removes the entries of some tags, or throws.
 * @property {() => unknown} clear Removes all entries, or throws.
 * @property {string} [prefix] What the rules' templates have before the tag, by default "tag:".
 * @property {number[]} [delays] The milliseconds after which each invalidation is repeated.
 * @property {(message: string) => void} [log]
 */
/** @typedef {{readAt: number, tags: string[], position: string}} Page */

const STREAM = 'mlc:events';
const NO_STREAM = '0-0';
const PAGE_EVENTS = 100;
const TICK_MS = 10;
const GATHER_MS = 200; // A clear waits this long for the other events of its purge.
const REPORT_EVERY_MS = 1000;
const ALIVE_SECONDS = 30;

/** A position is two numbers with a dash between them. @param {string} position @param {string} other */
const isAfter = (position, other) => position.localeCompare(other, 'en', { numeric: true }) > 0;

/**
 * Does the event remove a range of keys in which some may begin with the prefix?
 * @param {CacheEvent} event @param {string} prefix
 */
function purgesTags({ op, template, pattern }, prefix) {
  const [literalStart] = (template ?? pattern ?? '').split(/[{*?[\\]/);
  return ['truncate', 'invalidate_pattern'].includes(op) && prefix.startsWith(literalStart.slice(0, prefix.length));
}

class TagWorker {
  /** The events that have been read, and wait for the next turn. @type {CacheEvent[]} */
  #inbox = [];
  /** The pages that wait for each delay, of which the first is 0. @type {{delay: number, pages: Page[]}[]} */
  #queues;
  /** For each of these times, the cache needs a clear that begins no earlier. @type {number[]} */
  #clearsOwed = [];
  #readTo = NO_STREAM;
  #clearedTo = NO_STREAM; // the stream's end before the last clear
  #endAtReport = NO_STREAM; // The worker is alive again once it has read this far.
  /** The last page whose invalidations were all repeated. @type {string | null} */
  #finishedTo = null;
  #nextReport = 0;
  #isRunning = true;

  /** @param {string} name @param {Options} options */
  constructor(name, { cache, redis, invalidate, clear, prefix = 'tag:', delays = [100, 2000], log = console.log }) {
    if (!delays.every((delay) => Number.isFinite(delay) && delay >= 0)) {
      throw new RangeError('Give the delays in milliseconds, as in [100, 2000].');
    }
    this.name = name;
    this.cache = cache;
    this.redis = redis;
    this.invalidate = invalidate;
    this.clear = clear;
    this.prefix = prefix;
    this.log = log;
    this.#queues = [0, ...delays].sort((a, b) => a - b).map((delay) => ({ delay, pages: [] }));
  }

  async run() {
    const stored = await this.#call('GET', `mlc:worker:${this.name}:position`);
    this.#readTo = stored ?? await this.cache.position();
    if (stored === null) {
      this.#noteGap('The worker has no stored position.');
      this.#enqueue([]);
    }
    const events = this.cache.events(this.#readTo);
    // Redis may return with older data, in which the stream is whole but removed entries are back.
    const noteReconnection = () => this.#noteGap('The connection to Redis was lost.');
    this.redis.on('reconnecting', noteReconnection);
    try {
      await Promise.all([this.#read(events), this.#work()]);
    } finally {
      this.#isRunning = false;
      this.redis.off('reconnecting', noteReconnection);
      await events.return();
    }
  }

  /** @param {AsyncIterable<CacheEvent>} events */
  async #read(events) {
    for await (const event of events) {
      this.#inbox.push(event);
      while (this.#inbox.length >= PAGE_EVENTS && this.#isRunning) await sleep(TICK_MS);
    }
    this.#isRunning = false;
  }

  async #work() {
    while (this.#isRunning) {
      this.#takePage();
      await this.#invalidateIfDue();
      await this.#clearIfDue();
      await this.#report();
      if (this.#inbox.length === 0) await sleep(TICK_MS);
    }
  }

  #takePage() {
    if (this.#inbox.length === 0) return;
    const tags = [];
    for (const event of this.#inbox.splice(0)) {
      if (event.op === 'gap') {
        this.#noteGap('Events may be missing.');
      } else if (event.key?.startsWith(this.prefix)) {
        tags.push(event.key.slice(this.prefix.length));
      } else if (purgesTags(event, this.prefix) && isAfter(event.position, this.#clearedTo)) {
        // mlcache repeats a purge for slow readers, and that comes as another event.
        this.#clearsOwed.push(performance.now());
      }
      this.#readTo = event.position;
    }
    this.#enqueue(tags);
  }

  /** A clear stands in for the missing events, and a second one for their repeats. @param {string} reason */
  #noteGap(reason) {
    this.log(reason);
    this.#clearsOwed.push(performance.now(), performance.now() + Math.max(...this.#queues.map(({ delay }) => delay)));
    this.#endAtReport = NO_STREAM; // A new stream may never reach the old one's end.
  }

  /** @param {string[]} tags Those of the events up to readTo. */
  #enqueue(tags) {
    this.#queues[0].pages.push({ readAt: performance.now(), tags, position: this.#readTo });
  }

  async #invalidateIfDue() {
    const now = performance.now();
    const tags = new Set();
    for (const [step, { delay, pages }] of this.#queues.entries()) {
      while (pages.length > 0 && pages[0].readAt + delay <= now) {
        const page = /** @type {Page} */ (pages.shift());
        for (const tag of page.tags) tags.add(tag);
        if (step + 1 < this.#queues.length) this.#queues[step + 1].pages.push(page);
        else this.#finishedTo = page.position;
      }
    }
    if (tags.size > 0) await this.invalidate([...tags]);
  }

  async #clearIfDue() {
    const now = performance.now();
    if (!this.#clearsOwed.some((time) => time + GATHER_MS <= now)) return;
    this.#clearedTo = await this.#findEnd();
    await this.clear();
    this.log('The cache was cleared.');
    this.#clearsOwed = this.#clearsOwed.filter((time) => time > now);
  }

  /** Stores the position, and tells monitors that the worker keeps up with the stream. */
  async #report() {
    if (performance.now() < this.#nextReport || this.#clearsOwed.length > 0) return;
    this.#nextReport = performance.now() + REPORT_EVERY_MS;
    if (this.#finishedTo !== null) await this.#call('SET', `mlc:worker:${this.name}:position`, this.#finishedTo);
    if (isAfter(this.#endAtReport, this.#readTo)) return;
    if (this.#endAtReport !== NO_STREAM) {
      await this.#call('SET', `mlc:worker:${this.name}:alive`, this.#readTo, 'EX', String(ALIVE_SECONDS));
    }
    this.#endAtReport = await this.#findEnd();
  }

  /** @returns {Promise<string>} */
  async #findEnd() {
    const [last] = await this.#call('XREVRANGE', STREAM, '+', '-', 'COUNT', '1');
    return last?.[0] ?? NO_STREAM;
  }

  /** @param {string[]} command */
  #call(...command) {
    return this.redis.call ? this.redis.call(...command) : this.redis.sendCommand(command);
  }
}

/**
 * Runs until the cache is closed, and rejects at the first error.
 * @param {string} name Tells this cache's worker from those of other caches.
 * @param {Options} options
 */
async function followTags(name, options) {
  await new TagWorker(name, options).run();
}

module.exports = { followTags };
