'use strict';
// Decides when a memoized function starts.
//
// Asking Redis takes a while, in which the caller may go on to another tenant. So a function starts
// late only if its vary, scope and key read nothing but its arguments and the stores of
// AsyncLocalStorage. If those have changed by then, it gets copies from the time of its call.
// Any other function starts at its call, as it would without a cache.
const { AsyncLocalStorage, AsyncResource } = require('node:async_hooks');
const { namesOf } = require('./names');
const { Snapshot } = require('./snapshot');
const { callersOf } = require('./source');
const values = require('./values');

/** @import { Load } from './load' */
/** @import { Names } from './names' */
/** @typedef {(...args: any[]) => any} Work */
/** @typedef {[AsyncLocalStorage<unknown>, unknown][]} Stores */
/**
 * A vary, scope or key.
 * @typedef {object} Part
 * @property {'vary' | 'scope' | 'key'} option
 * @property {unknown} given What the program has passed for that option.
 * @property {boolean} takesArguments
 */
/** @typedef {{text: string | null, stores: Stores, places: Set<string>}} Seen */

const CHANGED = 'Its vary, key or scope has changed between its call and its start.';
const NOTHING = [undefined, null].map(values.stringify);
const MAX_FRAMES = 12; // between a part and getStore()

const outsideRequests = new AsyncResource('mlcache');

/** Null if it fails. @param {Part} part @param {any[]} args */
function spell({ given, takesArguments }, args) {
  try {
    return values.stringify(typeof given === 'function' ? given(...takesArguments ? args : []) : given);
  } catch {
    return null;
  }
}

const isDirect = (/** @type {string} */ call) => call.endsWith('.getStore()');

/** Might one of its calls read the context, and another a variable? @param {Names} names */
const mayMix = ({ calls }) => calls.some((call) => call !== calls[0]) && !calls.every(isDirect);

/**
 * Also tells which stores it reads, since Node has no way to list those of a context, and through which of its calls.
 * @param {Part & Names} part @param {any[]} args @returns {Seen}
 */
function spellWatching(part, args) {
  /** @type {Stores} */
  const stores = [];
  const places = new Set();
  const { prototype } = AsyncLocalStorage;
  const { getStore } = prototype;
  Reflect.set(prototype, 'getStore', /** @this {AsyncLocalStorage<unknown>} */ function watched() {
    const store = getStore.call(this);
    stores.push([this, store]);
    if (mayMix(part)) {
      const callers = callersOf(watched, MAX_FRAMES);
      places.add(callers[callers.findIndex(({ file }) => file === __filename) - 1]?.place);
    }
    return store;
  });
  const text = spell(part, args);
  Reflect.set(prototype, 'getStore', getStore);
  return { text, stores, places };
}

/**
 * Do the outer functions that a part calls get their values from the context?
 * @param {Part & Names} part @param {any[]} args @param {Seen} seen
 */
function callsReadContext(part, args, { text, stores, places }) {
  if (part.calls.length === 0) return part.lookups.length === 0;
  if (mayMix(part) && places.size < part.calls.length) return false;
  if (stores.length === 0) {
    // We do not see the calls of a getStore that was bound earlier.
    return outsideRequests.runInAsyncScope(spell, null, part, args) !== text && spell(part, args) === text;
  }
  if (part.calls.every(isDirect)) return true;
  // Where there is no store, a helper may fall back on a variable.
  return stores.some(([, store]) => store !== undefined) || NOTHING.includes(String(text));
}

/**
 * Calls `work` with copies in the place of the arguments and the stores.
 * @template T @param {(value: any) => any} copyOf @param {any[]} args @param {Stores} stores @param {(args: any[]) => T} work @returns {T}
 */
function withCopies(copyOf, args, [first, ...rest], work) {
  if (!first) return work(args.map(copyOf));
  return first[0].run(copyOf(first[1]), () => withCopies(copyOf, args, rest, work));
}

class Starter {
  #work;
  #parts;
  /** For a part that is no function, what it was at first. */
  #fixed;
  #isSteady;
  #warn;
  /** A part that has changed although no copy could undo that. @type {Part | undefined} */
  #unsteady;

  /** @param {Work} work @param {Part[]} parts @param {boolean} isSteady @param {(reason: string) => void} warn */
  constructor(work, parts, isSteady, warn) {
    this.#work = work;
    this.#parts = parts.map((part) => ({ ...part, ...namesOf(typeof part.given === 'function' ? part.given : String) }));
    this.#fixed = parts.map((part) => (typeof part.given === 'function' ? null : spell(part, [])));
    this.#isSteady = isSteady;
    this.#warn = warn;
  }

  /**
   * Returns what starts the function later, or the reason why it must start now.
   * @param {any[]} args @param {string | null} spelled The arguments, if they are plain values.
   * @returns {string | ((load?: Load) => unknown)}
   */
  defer(args, spelled) {
    /** @type {Seen[]} */
    const seen = this.#parts.map((part) => (this.#isSteady ? { text: spell(part, args), stores: [], places: new Set() } : spellWatching(part, args)));
    for (const [at, part] of this.#isSteady ? [] : this.#parts.entries()) {
      if (this.#fixed[at] && this.#fixed[at] !== seen[at].text) this.#unsteady = part;
      if (part === this.#unsteady) return `Its ${part.option} has changed in a way that no copy undoes.`;
      const shared = part.variables[0] ?? (callsReadContext(part, args, seen[at]) ? '' : [...part.calls, ...part.lookups].join(', '));
      if (shared) return `Its ${part.option} uses ${shared}, which may change while Redis is asked.`;
    }
    const stores = seen.flatMap((each) => each.stores);
    const snapshot = new Snapshot([...stores.map(([, store]) => store), ...spelled === null ? args : []]);
    const changedParts = (/** @type {any[]} */ given) => this.#parts.filter((part, at) => spell(part, given) !== seen[at].text);

    return async (load) => {
      const work = this.#work;
      const given = spelled === null || values.isSpelled(args, spelled) ? args : values.parse(spelled);
      if (given !== args) load?.skip(CHANGED); // The function may reach the originals in another way.
      if (changedParts(given).length > 0) {
        load?.skip(CHANGED);
        this.#warn(CHANGED);
        // A query builder starts only when it is awaited, which must happen in the context.
        return withCopies(this.#restore(snapshot, given, stores, changedParts), given, stores, async (copies) => await work(...copies));
      }
      const value = await work(...given);
      // A function may well change its own arguments, and so its key.
      if (load && changedParts(given).some(({ option }) => option !== 'key')) load.skip('Its vary or scope has changed meanwhile.');
      return value;
    };
  }

  /**
   * Copies as few objects as the parts need, so that a connection or the like stays itself.
   * @param {Snapshot} snapshot @param {any[]} args @param {Stores} stores @param {(args: any[]) => (Part & Names)[]} changedParts
   */
  #restore(snapshot, args, stores, changedParts) {
    /** @template T @param {object[]} objects @param {(args: any[]) => T} look */
    const restoring = (objects, look) => withCopies(snapshot.restore(objects), args, stores, look);
    const spellAll = (/** @type {any[]} */ given) => String(this.#parts.map((part) => spell(part, given)));
    let needed = snapshot.changed();
    const best = restoring(needed, spellAll);
    // Holders come last, since they are copied with what they hold.
    for (const object of [...needed].reverse()) {
      const fewer = needed.filter((each) => each !== object);
      if (restoring(fewer, spellAll) === best) needed = fewer;
    }
    this.#unsteady ??= restoring(needed, changedParts).find(({ hasClock }) => !hasClock);
    return snapshot.restore(needed);
  }
}

module.exports = { Starter };
