'use strict';
// Infers the keys of functions that have no vary, as releases 1.2 and 1.3 did.
//
// Only such programs load this folder, and only it patches Node. It learns no new pattern: where
// it loses sight of a call, nothing is shared.
const { Ambient } = require('./ambient');
const { identify, inspect } = require('./closures');
const { watchPromises } = require('./promises');

const UNTOLD = 'a memoized function has no vary, so what it depends on is guessed. Give the cache the option vary:'
  + ' a function that returns the tenant and whatever else counts, or [] if nothing does; see docs/memoize.md';

module.exports = { Ambient, UNTOLD, identify, inspect, watchPromises };
