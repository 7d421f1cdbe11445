'use strict';
// What a cache tells about itself: counts of reads, the hook for metrics, and warnings.
const { spoil } = require('./context');
const { messageOf } = require('./redis');

const WARNING_PAUSE = 60000; // ms between two warnings of one kind

class Mismatch extends Error {
  name = 'Mismatch';
}

class Monitor {
  /** @type {Record<string, number>} */
  #outcomes = {};
  /** @type {Map<string, number>} */
  #nextWarning = new Map();

  /** @param {import('./options').Settings} settings */
  constructor(settings) {
    this.settings = settings;
  }

  /** Counts the read of a key, which no recording sees. @param {string} key @param {string} outcome */
  count(key, outcome) {
    spoil('It reads a key with get() or getOrLoad().');
    this.tally(key, outcome);
  }

  /** @param {string} key @param {string} outcome */
  tally(key, outcome) {
    this.#outcomes[outcome] = (this.#outcomes[outcome] ?? 0) + 1;
    if (!this.settings.onRead) return;
    try {
      const result = this.settings.onRead(key, outcome);
      if (result instanceof Promise) result.catch(this.#hookFailed);
    } catch (error) {
      this.#hookFailed(error);
    }
  }

  /** @returns {import('./index').Stats} */
  stats() {
    const reasons = { ...this.#outcomes };
    const hits = (reasons.near ?? 0) + (reasons.redis ?? 0) + (reasons.stale ?? 0);
    return { hits, misses: Object.values(reasons).reduce((a, b) => a + b, 0) - hits, reasons };
  }

  /** @param {string} what @param {unknown} why @param {number} pause Until it is said again, in ms. */
  warn(what, why, pause = WARNING_PAUSE) {
    if (performance.now() < (this.#nextWarning.get(what) ?? 0)) return;
    this.#nextWarning.set(what, performance.now() + pause);
    this.settings.onWarning(`${what}: ${messageOf(why)}`);
  }

  #hookFailed = (/** @type {unknown} */ error) => this.warn('onRead has failed', error);
}

exports.Mismatch = Mismatch;
exports.Monitor = Monitor;
