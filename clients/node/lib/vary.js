'use strict';
// Names a call by what the programmer has told besides its arguments: its tenant, user and vary.
const { spell } = require('./nested');
const { isOfDriver } = require('./pool');
const { messageOf } = require('./redis');
const values = require('./values');

/** @import { MemoizeOptions } from './index' */
/** @import { Load } from './load' */
/** @import { Recorder } from './recorder' */
/**
 * @typedef {object} Told
 * @property {string[][]} spelled Its part of the key.
 * @property {string[]} own The part of the function's own vary.
 * @property {unknown[]} sources The pools and clients that vary has given.
 */

const NOT_SHARED = 'It is shared, but calls a function that is not. Give that one shared: true as well, if its result is the same for all users.';
const OTHER_VARY = 'It calls a function whose vary gives something that its own does not. Give both the same vary.';

/** @param {unknown} value */
const itemsOf = (value) => (Array.isArray(value) ? value : [value]);

/** The tenant and the user of one cache. */
class Callers {
  /** @param {Recorder} recorder */
  constructor({ settings: { tenant, user }, innerVaries }) {
    this.tenant = tenant && (() => tenant() ?? null);
    this.user = user && (() => user() ?? null);
    this.noteUser = this.user && innerVaries.add('the option user', this.user);
  }
}

/** What one function asks at each call. */
class Askers {
  #recorder;
  #callers;
  #vary;
  #noteVary;

  /**
   * @param {Recorder} recorder @param {Callers} callers @param {MemoizeOptions<any[], any>} options
   * @param {string} owner Names the function alike in each process.
   */
  constructor(recorder, callers, { vary, shared }, owner) {
    const { vary: ofCache } = recorder.settings;
    this.#recorder = recorder;
    this.#callers = callers;
    this.#vary = typeof vary === 'function' ? vary : null;
    this.#noteVary = this.#vary && recorder.innerVaries.add(`vary ${owner}`, this.#vary);
    this.tenant = callers.tenant;
    this.user = shared ? null : callers.user;
    this.ofCache = typeof ofCache === 'function' ? ofCache : null;
  }

  /** The functions whose answers its keys hold. */
  get all() {
    return [this.tenant, this.user, this.ofCache, this.#vary];
  }

  /** The first option that it asks, or empty. */
  get first() {
    return ['tenant', 'user', 'vary', 'vary'].find((_, at) => this.all[at]) ?? '';
  }

  /** Returns a reason if the call has no key. @param {unknown[]} args @returns {Told | string} */
  ask(args) {
    /** @type {unknown[]} */
    const sources = [];
    const spellItem = (/** @type {unknown} */ item) => {
      if (!isOfDriver(item)) return values.stringify(item);
      sources.push(item);
      return 'a connection';
    };
    let option = 'tenant';
    try {
      const tenant = this.tenant ? [values.stringify(this.tenant())] : [];
      option = 'user';
      const user = this.user ? [values.stringify(this.user())] : [];
      option = 'vary';
      const common = this.ofCache ? itemsOf(this.ofCache.call(undefined)).map(spellItem) : [];
      const own = this.#vary ? itemsOf(this.#vary.call(undefined, ...args)).map(spellItem) : [];
      return { spelled: [tenant, user, common, own], own, sources };
    } catch (error) {
      return `Its ${option} has failed: ${messageOf(error)}. It must return a plain value, such as an id or null.`;
    }
  }

  /**
   * Makes the loads around a call depend on what their keys lack, or keeps them out of the cache.
   * @param {Load[]} outers @param {unknown[]} args @param {Told | null} told
   */
  note(outers, args, told) {
    const { user } = this;
    for (const outer of outers) {
      if (outer.recorder !== this.#recorder) outer.refuse('It uses another cache.');
      if (this.#vary?.length === 0 && told?.own.some((item) => !outer.vary.includes(item))) outer.refuse(OTHER_VARY);
      if (user && !outer.keyedBy.includes(user) && spell(user) !== 'null') outer.refuse(NOT_SHARED);
    }
    // What a shared function stores for nobody must not serve a user later.
    if (user) this.#callers.noteUser?.(outers, []);
    this.#noteVary?.(outers, args);
  }
}

module.exports = { Askers, Callers };
