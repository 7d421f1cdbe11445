'use strict';
// The near cache: copies inside the process, kept coherent by the stream mlc:events.
//
// Copies are served only while the stream is known to have been read to its end a moment ago,
// and they all go whenever an event may have been missed. Redis is told how far it has been read,
// since a lock that is taken in SQL waits for that.
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { ANY_TAG, Lines } = require('./lines');
const { messageOf } = require('./redis');
const { FIRST_PAGE, countThatFits, fields, limitPage, readExtent, readPage } = require('./stream');

/** @import { Redis } from './redis' */
/**
 * @typedef {object} Copy
 * @property {string | null} value
 * @property {string} version It is no older than this. Empty if it must not be kept.
 * @property {readonly string[]} [tags]
 * @property {string} outcome Of the read, for the counts.
 */
/** @typedef {import('./lines').Line<Copy>} Line */

const MAX_PAGE = 1000; // entries

/**
 * Does a page that reaches the end lack an event that the stream had just before? A consumer may delete events
 * anywhere. If none is missing, counting on from those that have been read leads to the event that was the last.
 * @param {[string, string[]][]} events @param {number} read @param {import('./stream').Extent} before
 */
function lacksEvents(events, read, before) {
  const due = before.added - read;
  return due > 0 && events[due - 1]?.[0] !== before.lastId;
}

class Near {
  /** Counts how often the stream was taken up. */
  generation = 0;
  #namespace = '';
  #name = randomUUID();
  #closed = false;
  #servesUntil = 0;
  /** @type {Lines<Copy>} */
  #lines;
  /** @type {Promise<void> | undefined} */
  #following;

  /** @param {Redis} redis @param {import('./options').Settings} settings */
  constructor(redis, settings) {
    this.redis = redis;
    this.settings = settings;
    this.#lines = new Lines(settings.nearSize);
  }

  /** @param {string} namespace */
  keepRunning(namespace) {
    this.#namespace = namespace;
    this.#following ??= this.#follow();
  }

  async close() {
    this.#closed = true;
    await this.#following;
  }

  /**
   * The key's copy or a ticket for one. Null while the cache must not be used.
   * @param {string} key @param {readonly string[]} tags @param {number} generation
   */
  line(key, tags, generation) {
    if (performance.now() < this.#servesUntil && generation === this.generation) return this.#lines.line(key, tags);
    this.#lines.drop([key]); // or it could be served after the newer value in Redis
    return null;
  }

  /** @param {string} key @param {Line} ticket @param {Copy} copy @param {number} ttl */
  keep(key, ticket, copy, ttl) {
    if (copy.version) this.#lines.keep(key, ticket, copy, ttl, copy.tags);
  }

  /** @param {Record<string, string>} event */
  #apply(event) {
    if ('tag' in event) this.#lines.dropTagged(event.tag, ANY_TAG);
    else this.#lines.drop('key' in event ? [event.key] : undefined);
  }

  async #follow() {
    let warnedIn = -1;
    while (!this.#closed) {
      try {
        await this.redis.withLink(async (link) => {
          // Ten tries, and then a new link: this one may lead to a master that was replaced.
          for (let tries = 0; tries < 10 && !this.#closed; tries++) {
            await this.#followUntilGap(link).finally(() => { this.#servesUntil = 0; });
            await this.#nonce(link, '');
            await sleep(100);
          }
        });
      } catch (error) {
        if (warnedIn !== this.generation) {
          this.settings.onWarning(`the near cache cannot read the events: ${messageOf(error)}`);
        }
        warnedIn = this.generation;
        await sleep(250);
      }
    }
  }

  /** @param {Redis} link */
  async #followUntilGap(link) {
    this.#apply({});
    let asked = performance.now();
    const start = await this.#position(link, '');
    if (!start.nonce || await this.#nonce(link, start.lastId) !== start.nonce) return;
    this.generation++;
    const { nearSilence, timeout } = this.settings;
    const wait = Math.ceil(Math.min(nearSilence, timeout, 1000) / 4);
    let { lastId, added: read } = start;
    this.#servesUntil = asked + nearSilence;
    let [count, atEnd, before] = [FIRST_PAGE, true, start];
    while (!this.#closed) {
      count = await limitPage(link, this.#namespace, lastId, count);
      const events = await readPage(link, lastId, atEnd ? wait : 0, count);
      for (const [id, event] of events) {
        this.#apply(fields(event));
        lastId = id;
      }
      const reported = performance.now();
      atEnd = events.length < count;
      // One more than fits, since only a page that is not full shows the end.
      count = Math.min(MAX_PAGE, Math.max(FIRST_PAGE, 4 * events.length), countThatFits(events) + 1);
      if (atEnd && lacksEvents(events, read, before)) return;
      const now = await this.#position(link, atEnd ? lastId : null);
      if (now.nonce !== start.nonce || now.gone > read || now.added < read + events.length) return;
      [read, before] = [read + events.length, now];
      // Counted from the report before this page: locks since then wait for this process.
      if (atEnd) [this.#servesUntil, asked] = [asked + nearSilence, reported];
    }
  }

  /**
   * The nonce of the relay's history, which is empty while unarmed. Also reports the last event
   * that was applied, or with '' that no copy is served.
   * @param {Redis} link @param {string | null} lastId @returns {Promise<string>}
   */
  async #nonce(link, lastId) {
    const report = lastId === null ? [] : [this.#name, lastId];
    const state = await link.fcall('mlc_state', [], this.#namespace, ...report);
    return Number(state[4]) === 1 ? state[3] : '';
  }

  /** @param {Redis} link @param {string | null} lastId */
  async #position(link, lastId) {
    return { nonce: await this.#nonce(link, lastId), ...await readExtent(link) };
  }
}

exports.Near = Near;
