'use strict';
// Copies of recorded values in the process, kept true by mlc_since at a snapshot's first hit.
const { Lines } = require('./lines');
const { isReply } = require('./redis');
const { currentSpan } = require('./requests');

/** @import { Gateway, Server } from './gateway' */
/** A value is kept as text, so that callers cannot change each other's. @typedef {{text: string, expires: number}} Kept */
/** @typedef {import('./lines').Line<Kept>} Line */

const LINE_BYTES = 300; // beside the text

class Copies {
  #cursor = '';
  #pausedUntil = 0;
  /** @type {Lines<Kept>} */
  #lines;
  #gateway;

  /** @param {Gateway} gateway */
  constructor(gateway) {
    this.#gateway = gateway;
    this.#lines = new Lines(gateway.settings.nearSize, gateway.settings.nearMemory);
  }

  /**
   * A copy that may be served, or a ticket for one. Null if there must be neither.
   * @param {Server} server @param {string} key @param {string | null} floor
   */
  async line(server, key, floor) {
    const [span, now] = [currentSpan(), performance.now()];
    if (!span?.isSnapshot || server.cluster || floor === null || now < this.#pausedUntil || this.#gateway.isAway) return null;
    const ticket = this.#lines.line(key);
    if (this.#cursor && !ticket.copy) return ticket;
    // Reads that come together share one look.
    const asked = span.looks.get(this) ?? this.#look(server);
    span.looks.set(this, asked);
    const look = await asked;
    // After a look that is too old, the read goes to Redis, which ends it.
    return look && now < look.until && look.applied >= floor ? this.#lines.line(key) : null;
  }

  /** @param {string} key @param {Line | null} ticket @param {Kept} kept */
  keep(key, ticket, { text, expires }) {
    const life = Math.min(expires - Date.now(), this.#gateway.settings.nearTtl);
    if (ticket) this.#lines.keep(key, ticket, { text, expires }, life, [], LINE_BYTES + 2 * text.length);
  }

  /** @param {Server} server */
  async #look({ namespace, claim }) {
    const [asked, { redis, monitor, settings }] = [performance.now(), this.#gateway];
    try {
      const [word, cursor, applied, left, keys] = await redis.fcall('mlc_since', [], namespace, claim, this.#cursor);
      if (word === 'unarmed') return null;
      this.#lines.drop(word === 'some' ? keys.split(' ') : undefined);
      this.#cursor = cursor;
      return { until: asked + Math.min(Number(left), settings.nearSilence), applied };
    } catch (error) {
      if (isReply(error)) {
        this.#pausedUntil = asked + settings.retryAfter;
        monitor.warn('each hit asks Redis', error);
      } else {
        this.#gateway.failed('reading without Redis', error);
      }
      return null;
    }
  }
}

module.exports = { Copies };
