'use strict';
// Names a call by what the programmer has told besides its arguments: its tenant, user and vary.
const { isOfDriver } = require('./pool');
const { messageOf } = require('./redis');
const values = require('./values');

/** @import { MemoizeOptions } from './index' */
/** @import { Load } from './load' */
/** @import { Settings } from './options' */
/** @typedef {(...args: any[]) => unknown} Asker */
/**
 * @typedef {object} Told
 * @property {string[][]} spelled Its part of the key.
 * @property {unknown[]} sources The pools and clients that vary has given.
 */

const THE_SAME = 'Give both the same shared, and the same functions without parameters as vary and scope.';

/** Its length would not show optional parameters. @param {Asker} asker */
const takesNothing = (asker) => asker.length === 0 && /^[^(]*\(\s*\)/.test(String(asker));

/** @param {unknown} vary */
const functionOf = (vary) => (typeof vary === 'function' ? /** @type {Asker} */ (vary) : null);

/** What one function asks at each call. */
class Askers {
  /** @param {Settings} settings @param {MemoizeOptions<any[], any>} options */
  constructor(settings, { vary, shared }) {
    this.tenant = settings.tenant;
    this.user = shared ? null : settings.user;
    this.ofCache = functionOf(settings.vary);
    this.vary = functionOf(vary);
  }

  /** The functions whose answers its keys hold. */
  get all() {
    return [this.tenant, this.user, this.ofCache, this.vary];
  }

  /** Returns a reason if the call has no key. @param {unknown[]} args @returns {Told | string} */
  ask(args) {
    const { tenant, user, ofCache, vary } = this;
    /** @type {unknown[]} */
    const sources = [];
    const spellItems = (/** @type {unknown} */ given) => (Array.isArray(given) ? given : [given]).map((item) => {
      if (!isOfDriver(item)) return values.stringify(item);
      sources.push(item);
      return 'a connection';
    });
    let option = 'tenant';
    try {
      const spelled = [tenant ? [values.stringify(tenant() ?? null)] : []];
      option = 'user';
      spelled.push(user ? [values.stringify(user() ?? null)] : []);
      option = 'vary';
      spelled.push(ofCache ? spellItems(ofCache()) : [], vary ? spellItems(vary(...args)) : []);
      return { spelled, sources };
    } catch (error) {
      return `Its ${option} has failed: ${messageOf(error)}. It must return a plain value, such as an id or null.`;
    }
  }

  /**
   * Keeps the load around a call out of the cache, unless its key asks all that this one does.
   * Equal answers would not do, since they may differ for the next caller.
   * @param {Load} outer @param {string} label @param {Asker | null} scope
   */
  note(outer, label, scope) {
    for (const [name, asker] of Object.entries({ user: this.user, vary: this.vary, scope })) {
      const isAsked = !asker || (outer.keyedBy.includes(asker) && (name === 'user' || takesNothing(asker)));
      if (!isAsked) outer.refuse(`It calls ${label}, whose ${name} is not in its own key. ${THE_SAME}`);
    }
  }
}

exports.Askers = Askers;
