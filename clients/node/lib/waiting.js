'use strict';
// Leases, and one caller's wait for the load of another.

const { randomUUID } = require('node:crypto');
const { clearInterval, setInterval } = require('node:timers');
const { DEFAULTS } = require('./options');

const GIVEN_BACK = 1; // ms that are left of a lease that is given back
const RENEW_EVERY = 1000; // ms

/** May a load still fill when a lease of this length is overdue? @param {number} lease */
const isLasting = (lease) => lease === DEFAULTS.lease;

/** @param {number} lease */
const newToken = (lease) => randomUUID() + (isLasting(lease) ? '-live-lasting' : '');

/** A lasting lease is followed by one that can be renewed to twice its length. @param {number} lease */
const usualPatience = (lease) => lease * (isLasting(lease) ? 3 : 1);

/**
 * Renews a lease that has joined an overdue load, or whose readers get a stale value.
 * The returned function stops that.
 * @param {import('./gateway').Gateway} gateway @param {import('./gateway').Server} server
 * @param {string} key @param {string} token @param {string[]} reply
 * @param {(() => Promise<boolean>) | null} [servesStale]
 */
function keepAlive(gateway, server, key, token, reply, servesStale) {
  if (!reply.includes('joined') && !servesStale) return null;
  const timer = setInterval(async () => {
    try {
      const word = await servesStale?.() ? 'extend' : 'renew';
      const [answer] = await gateway.fcall(server, 'mlc_get', [key], token, gateway.settings.lease, server.namespace, word);
      if (answer === 'refused') clearInterval(timer);
    } catch (error) {
      gateway.monitor.warn('a lease was not renewed', error);
    }
  }, RENEW_EVERY).unref();
  return () => clearInterval(timer);
}

class Waiting {
  pause = 0;
  #left = Infinity;
  #isSecondLoad = false;

  /** @param {number} patience */
  constructor(patience) {
    this.giveUp = performance.now() + patience;
  }

  /** Takes the ms of the answer 'busy', and sets the next pause. @param {number} left */
  goesOn(left) {
    if (Number(left) > this.#left) { // The load has stored nothing, and another has begun.
      if (this.#isSecondLoad) return false;
      this.#isSecondLoad = true;
    }
    if (left > GIVEN_BACK) this.#left = left;
    this.pause = Math.min(this.pause * 2 || 1, 50);
    return performance.now() < this.giveUp;
  }
}

module.exports = { GIVEN_BACK, Waiting, isLasting, keepAlive, newToken, usualPatience };
