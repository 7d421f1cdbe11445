'use strict';
// Notices data that a load gets through a promise of other work, as from a DataLoader of its
// request. No recording has seen how that data was read. The hooks are on only during loads.
const { promiseHooks } = require('node:v8');
const { context, outside } = require('../context');
const { walk } = require('../values');

/** @import { Load } from '../load' */

/** The promises of the client's own work. @type {WeakSet<object>} */
const ownPromises = new WeakSet();
/** The loads in whose context each promise was made. @type {WeakMap<object, Load[]>} */
const makers = new WeakMap();
/** For each open load, the promises that other work has made or settled. @type {Map<Load, Set<Promise<unknown>>>} */
const shared = new Map();
/** Is a promise's handler running? Sockets and timers settle a load's promises from any context. */
let isInHandler = false;
/** @type {Function} */
let stop;

outside.onResult = (result) => {
  if (result instanceof Promise) ownPromises.add(result);
};

/** @type {import('node:v8').HookCallbacks} */
const HOOKS = {
  init(promise, awaited) {
    const { loads } = context();
    if (!loads) return;
    makers.set(promise, loads);
    if (awaited && !ownPromises.has(awaited)) note(awaited, loads, makers.get(awaited));
  },
  settled(promise) {
    if (isInHandler) note(promise, makers.get(promise), context().loads);
  },
  before() { isInHandler = true; },
  after() { isInHandler = false; },
};

/** @param {Promise<unknown>} promise @param {Load[]} takers @param {Load[]} givers */
function note(promise, takers = [], givers = []) {
  if (takers === givers) return;
  for (const load of takers) if (!givers.includes(load)) shared.get(load)?.add(promise);
}

/** Libraries share promises of nothing, or of objects that hold functions, such as a connection. @param {unknown} value */
function isData(value) {
  let [hasContent, hasCode] = [false, false];
  walk([value], (each) => {
    hasCode ||= typeof each === 'function';
    const isObject = Object(each) === each;
    const isResult = isObject && Object.hasOwn(each, 'rowCount'); // The driver's holds its parsers.
    hasContent ||= isObject ? isResult || Symbol.iterator in each || each instanceof Date : each !== undefined;
    return !hasCode && !isResult;
  });
  return hasContent && !hasCode;
}

/** Runs a load, and keeps it from being cached if it takes such data. @template T @param {Load} load @param {() => Promise<T>} run */
async function watchPromises(load, run) {
  const promises = new Set();
  if (shared.size === 0) stop = promiseHooks.createHook(HOOKS);
  shared.set(load, promises);
  try {
    return await run();
  } finally {
    shared.delete(load);
    if (shared.size === 0) {
      stop();
      isInHandler = false;
    }
    const check = (/** @type {Promise<unknown>} */ promise) => Promise.race([promise, undefined]).then(isData).catch(() => true);
    const found = await outside(() => Promise.all([...promises].map(check)));
    if (found.includes(true)) load.refuse('It awaits data that was loaded outside it, as by a shared DataLoader.');
  }
}

module.exports = { watchPromises };
