'use strict';
// The near cache: copies inside the process, kept coherent by the stream mlc:events.
//
// Copies are served only while the stream is known to have been read to its end a moment ago,
// and they all go whenever an event may have been missed.
const { setTimeout: sleep } = require('node:timers/promises');
const { ANY_TAG, Lines } = require('./lines');
const { messageOf } = require('./redis');

/** @import { Redis } from './redis' */
/**
 * @typedef {object} Copy
 * @property {string | null} value
 * @property {string} version It is no older than this. Empty if it must not be kept.
 * @property {readonly string[]} [tags]
 * @property {string} outcome Of the read, for the counts.
 */
/** @typedef {import('./lines').Line<Copy>} Line */

const STREAM = 'mlc:events';
const PAGE = 1000;

/** @param {any[]} pairs */
function fields(pairs) {
  /** @type {Record<string, any>} */
  const result = {};
  for (let i = 0; i < pairs.length; i += 2) result[pairs[i]] = pairs[i + 1];
  return result;
}

class Near {
  /** Counts how often the stream was taken up. */
  generation = 0;
  #namespace = '';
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
    const start = await this.#position(link);
    if (!start.nonce) return;
    this.generation++;
    const { nearSilence, timeout } = this.settings;
    const wait = Math.ceil(Math.min(nearSilence, timeout, 1000) / 4);
    let { lastId, added: read } = start;
    /** @type {[string, string[]][]} */
    let events = [];
    while (!this.#closed) {
      // Counted from the question, since the answer may have been long on its way.
      if (events.length < PAGE) this.#servesUntil = asked + nearSilence;
      asked = performance.now();
      const reply = await link.send(
        ['xread', 'COUNT', PAGE, 'BLOCK', wait, 'STREAMS', STREAM, lastId]);
      events = reply ? reply.flat(reply[0] === STREAM ? 0 : 1)[1] : []; // RESP3 or RESP2
      for (const [id, event] of events) {
        this.#apply(fields(event));
        lastId = id;
      }
      const now = await this.#position(link);
      if (now.nonce !== start.nonce || now.trimmed > read || now.added < read + events.length) return;
      read += events.length;
    }
  }

  /** The nonce is that of the relay's history, and empty while unarmed. @param {Redis} link */
  async #position(link) {
    const state = await link.fcall('mlc_state', [], this.#namespace);
    const nonce = Number(state[4]) === 1 ? state[3] : '';
    try {
      const stream = fields(await link.send(['xinfo', 'STREAM', STREAM]));
      const added = Number(stream['entries-added']);
      return { nonce, lastId: stream['last-generated-id'], added, trimmed: added - stream.length };
    } catch (error) {
      if (!messageOf(error).includes('no such key')) throw error;
      return { nonce, lastId: '0-0', added: 0, trimmed: 0 };
    }
  }
}

module.exports = { Near };
