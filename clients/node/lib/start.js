'use strict';
// Starts a memoized function, which happens later than its call because Redis is asked first.
//
// If the caller has gone on to another tenant by then, the function might read that tenant's rows.
// We can neither rule that out nor undo the change: vary tells tenants apart, but need not read the
// variables that the function reads. So such a call fails. To spare later calls, the function then
// starts at its call, as it would without a cache.
//
// A change that comes later or by itself, as of a flag or the time, only keeps the value from being stored.
const { AsyncResource } = require('node:async_hooks');
const values = require('./values');

/** @typedef {{give: () => unknown, spell: (value: unknown) => string, atCall: string}} KeyPart */

const CHANGED = 'Its vary, key or scope has changed between its call and its start.';

/** @param {KeyPart} part */
function isChanged({ give, spell, atCall }) {
  try {
    return spell(give()) !== atCall;
  } catch {
    return true; // It did not fail at the call.
  }
}

/** @param {KeyPart} part */
const isChangedByCode = (part) => isChanged(part) && !require('./clocked').changesByItself(part.give, part.spell);

class Starter {
  #work;
  #label;
  #monitor;
  #hasHastyCaller = false;
  /** Set until the caller of the last call has paused. @type {(() => void) | null} */
  #checkLastCall = null;

  /** @param {(...args: any[]) => any} work @param {string} label @param {import('./monitor').Monitor} monitor */
  constructor(work, label, monitor) {
    this.#work = work;
    this.#label = label;
    this.#monitor = monitor;
  }

  /** Has a caller ever changed a part of the key without waiting? A loop is noticed at its second tenant. */
  mustStartAtCall() {
    const check = this.#checkLastCall;
    this.#checkLastCall = null;
    check?.();
    return this.#hasHastyCaller;
  }

  /**
   * Returns what starts the function later.
   * @param {any[]} args @param {string | null} spelled The arguments at the call, if they are plain values.
   * @param {KeyPart[]} parts
   */
  defer(args, spelled, parts) {
    const restoreArguments = () => {
      if (spelled !== null && !values.isSpelled(args, spelled)) args.splice(0, args.length, ...values.parse(spelled));
    };
    /** @type {KeyPart[]} */
    let changedByCaller = [];
    const check = () => {
      if (!parts.some(isChanged)) return;
      restoreArguments();
      changedByCaller = parts.filter(isChangedByCode);
      this.#hasHastyCaller ||= changedByCaller.length > 0;
    };
    if (parts.length > 0) {
      const contextOfCall = new AsyncResource('mlcache');
      this.#checkLastCall = () => contextOfCall.runInAsyncScope(check);
      Promise.resolve().then(() => {
        this.#checkLastCall = null;
        check();
      });
    }

    /** @param {import('./load').Load} [load] */
    return (load) => {
      const [work, label] = [this.#work, this.#label];
      restoreArguments();
      if (changedByCaller.some(isChanged)) {
        throw new Error(`the vary, key or scope of ${label} has changed between the call and its start; give each call its own context and objects`);
      }
      if (parts.some(isChanged)) {
        load?.skip(CHANGED);
        this.#monitor.warn(`a call of ${label} is not cached`, CHANGED);
      }
      return work(...args);
    };
  }
}

module.exports = { Starter };
