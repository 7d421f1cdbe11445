'use strict';
// Leases, and one caller's wait for the loads of others.

const { randomUUID } = require('node:crypto');
const { DEFAULTS } = require('./options');

const GIVEN_BACK = 1; // ms that are left of a lease that is given back
const MAX_LEASES = 2; // to wait for, or the callers of a loader that throws would take turns

/** May a load still fill when a lease of this length is overdue? @param {number} lease */
const isLasting = (lease) => lease === DEFAULTS.lease;

/** @param {number} lease */
const newToken = (lease) => randomUUID() + (isLasting(lease) ? '-lasting' : '');

/** A lasting lease is followed by one of twice its length. @param {number} lease */
const usualPatience = (lease) => lease * (isLasting(lease) ? 3 : 1);

/** For how long the key has been loading, from what is left of the lease. @param {number} lease @param {number} left */
const loadAge = (lease, left) => (left > lease && isLasting(lease) ? Infinity : lease - left);

class Waiting {
  pause = 0;
  #leases = 0;
  #left = 0;

  /** @param {number} patience */
  constructor(patience) {
    this.giveUp = performance.now() + patience;
  }

  /** Takes the ms that are left of the present lease, and sets the next pause. @param {number} left */
  goesOn(left) {
    if (left > Math.max(this.#left, GIVEN_BACK)) this.#leases += 1;
    this.#left = left;
    this.pause = Math.min(this.pause * 2 || 1, 50);
    return this.#leases <= MAX_LEASES && performance.now() < this.giveUp;
  }
}

module.exports = { GIVEN_BACK, Waiting, isLasting, loadAge, newToken, usualPatience };
