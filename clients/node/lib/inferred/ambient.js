'use strict';
// The stores of AsyncLocalStorage that a memoized function reads, as for the tenant of its request.
//
// A load that reads a storage which its key lacks is not stored, and later keys have that store.
// A storage is named by the place that has read it first, which other processes can find too.
const { AsyncLocalStorage } = require('node:async_hooks');
const { OwnStorage, context } = require('../context');
const { spell } = require('../nested');
const { callerOf } = require('../source');
const values = require('../values');

/** @import { Load } from '../load' */
/** @typedef {AsyncLocalStorage<unknown>} Storage */

// Their stores change no result.
const OBSERVERS = /[\\/]node_modules[\\/](?:@opentelemetry|@sentry|dd-trace|newrelic|elastic-apm-node|cls-rtracer|nestjs-pino)[\\/]/;

/** Empty for those of observers. @type {WeakMap<Storage, string>} */
const names = new WeakMap();
/** What each load does on a read. @type {WeakMap<Load, (storage: Storage) => void>} */
const listeners = new WeakMap();
let isHooked = false;

/** @param {Storage} storage @param {Function} hook */
function noteRead(storage, hook) {
  if (!names.has(storage)) {
    const { file, place } = callerOf(hook);
    if (file.startsWith('node:')) return; // as from run()
    names.set(storage, OBSERVERS.test(file) ? '' : `${file}:${place}`);
  }
  if (names.get(storage)) for (const load of context().loads ?? []) listeners.get(load)?.(storage);
}

function hookStorages() {
  const plain = AsyncLocalStorage.prototype.getStore;
  isHooked = true;
  AsyncLocalStorage.prototype.getStore = function getStore() {
    if (!(this instanceof OwnStorage) && context().loads) noteRead(this, getStore);
    return plain.call(this);
  };
}

/** The storages of one function. */
class Ambient {
  /** @type {Set<Storage>} */
  #read = new Set();

  constructor() {
    if (!isHooked) hookStorages();
  }

  /** Returns a call's part of its key, and what watches its load. Throws TypeError if a store has no text. */
  look() {
    const known = [...this.#read];
    const spellStores = () => known.map((storage) => values.stringify([names.get(storage), storage.getStore()])).sort();
    const spelled = spellStores();
    const watch = (/** @type {Load} */ load) => {
      if (spell(spellStores) !== values.stringify(spelled)) load.skip('The store of an AsyncLocalStorage has changed since its call.');
      listeners.set(load, (storage) => {
        if (known.includes(storage)) return;
        this.#read.add(storage);
        load.skip('It reads an AsyncLocalStorage, whose store its key has from now on.');
      });
    };
    if (new Set(known.map((storage) => names.get(storage))).size < known.length) throw new TypeError('two of them cannot be told apart');
    return { spelled, watch };
  }
}

module.exports = { Ambient };
