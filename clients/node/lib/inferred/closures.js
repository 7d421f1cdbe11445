'use strict';
// What a function encloses or is bound to.
const { randomUUID } = require('node:crypto');
const { runInThisContext } = require('node:vm');
const { digest } = require('../load');

/** @import { Monitor } from '../monitor' */

/** For each cache, the first function of each id. @type {WeakMap<Monitor, Map<string, {work: Function, id: string, isAlone: boolean}>>} */
const firstsOf = new WeakMap();

/** The inspector evaluates in the main context, which under jest is not that of this file. */
const mainGlobal = runInThisContext('globalThis');

/** The names that a text reads, without those of counters and logs that it adds to. @param {string} source */
function namesIn(source) {
  const words = (/** @type {string} */ text) => text.match(/[\p{ID_Continue}$]+/gu) ?? [];
  const added = words((source.match(/\+\+[\w$.]+|(?<![\w$.])[\w$.]+\s*(?:\+[+=]|\.push\()/g) ?? []).join()).map(String);
  return [...new Set(words(source))].filter((name) => !added.includes(name));
}

/** Those of an object's named properties that are plain values. @param {unknown} holder @param {string[]} names @returns {unknown[]} */
function plainIn(holder, names, depth = 3) {
  return names.flatMap((name) => {
    const value = Object.getOwnPropertyDescriptor(Object(holder), name)?.value;
    if (value === undefined || typeof value === 'function') return [];
    if (Object(value) !== value) return [[name, typeof value, String(value)]];
    return depth > 1 ? plainIn(value, Array.isArray(value) ? Object.keys(value) : names, depth - 1).map((each) => [name, each]) : [];
  });
}

/**
 * A function's text, and the plain values that it names and encloses or is bound to. Null if they
 * are hidden. Only the inspector shows them. Within the process it answers at once, and opens no port.
 * @param {Function} work @returns {{source: string, enclosed: unknown[]} | null}
 */
function inspect(work) {
  /** @type {any} */
  let session;
  /** @param {string} method @param {object} params @returns {any} */
  const ask = (method, params) => {
    let answer;
    session.post(`Runtime.${method}`, params, (/** @type {unknown[]} */ ...args) => { answer = args[1]; });
    return answer;
  };
  /** Such as [[Scopes]], by name. @param {unknown} value */
  const internalsOf = (value) => {
    /** @type {Record<string, any>} */
    const found = { value };
    Reflect.set(mainGlobal, 'mlcacheInspected', found);
    const { objectId } = ask('evaluate', { expression: 'mlcacheInspected.value' }).result;
    for (const { name, value: remote } of ask('getProperties', { objectId, ownProperties: true }).internalProperties) {
      const functionDeclaration = `function () { mlcacheInspected.${name.slice(2, -2)} = this; }`;
      if (remote.objectId) ask('callFunctionOn', { objectId: remote.objectId, functionDeclaration });
    }
    return found;
  };
  try {
    session = new (require('node:inspector').Session)();
    session.connect();
    const bound = [];
    let found = internalsOf(work);
    for (; !found.Scopes; found = internalsOf(found.TargetFunction ?? found.Target)) {
      if (!found.TargetFunction && !found.Target) return null;
      bound.push(found.BoundThis, { args: found.BoundArgs });
    }
    const source = String(found.value);
    const scopes = Array.from(found.Scopes, (/** @type {any} */ { object }) => object).slice(0, -1); // The last is the global one.
    const names = [...namesIn(source), 'args'];
    return { source, enclosed: [...bound, ...scopes].flatMap((holder) => plainIn(holder, names)) };
  } catch {
    return null;
  } finally {
    Reflect.deleteProperty(mainGlobal, 'mlcacheInspected');
    session?.disconnect();
  }
}

/**
 * Closures from one place may differ in what cannot be seen, and other processes may make them in
 * another order. So where there are several, each gets entries of its own.
 * @param {Function} work @param {string} id Stands for its name, source and file.
 * @param {string} label @param {boolean} isHidden Whether it is bound or a proxy. @param {Monitor} monitor
 */
function identify(work, id, label, isHidden, monitor) {
  const seen = inspect(work);
  if (!seen && !isHidden) {
    monitor.warn(`${label} hides what it encloses`, 'its entries serve only this process; give it the options vary and name');
    return { id: randomUUID() };
  }
  const firsts = firstsOf.get(monitor) ?? new Map();
  const first = firsts.get(id) ?? { work, id: digest(JSON.stringify([id, seen?.enclosed ?? []])), isAlone: true };
  firstsOf.set(monitor, firsts.set(id, first));
  if (first.work === work) return first;
  if (first.isAlone) Object.assign(first, { id: randomUUID(), isAlone: false });
  monitor.warn(`${label} is memoized more than once`, 'its entries serve only this process; give each function the option name');
  return { id: randomUUID() };
}

module.exports = { identify, inspect };
