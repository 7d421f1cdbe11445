'use strict';
// Infers the keys of functions that have no vary.
//
// Only such programs load this folder, and only it patches Node. It learns no new pattern: where
// it loses sight of a call, nothing is shared.
const { advise } = require('../advice');
const { messageOf } = require('../redis');
const { Ambient } = require('./ambient');
const { identify, inspect } = require('./closures');
const { watchPromises } = require('./promises');

/** @import { Varied } from '../memoize' */

const UNTOLD = 'a memoized function has no vary, so what it depends on is guessed. Give the cache the option vary:'
  + ' a function that returns the tenant and whatever else counts, or [] if nothing does; see docs/memoize.md';

/**
 * Returns what stands in for the vary of one function. It gives a reason if a call has no key.
 * @param {boolean} hasScope A scope stands for all stores. @returns {() => Varied | string}
 */
function guesser(hasScope) {
  advise(UNTOLD);
  const ambient = hasScope ? null : new Ambient();
  return () => {
    try {
      const stores = ambient?.look();
      return {
        spelled: stores?.spelled ?? [],
        items: [],
        own: [],
        around(load, run) {
          stores?.watch(load);
          return watchPromises(load, run);
        },
      };
    } catch (error) {
      return `It reads the store of an AsyncLocalStorage and has no scope: ${messageOf(error)}.`;
    }
  };
}

module.exports = { guesser, identify, inspect };
