'use strict';
// What a function encloses or is bound to.
const { runInThisContext } = require('node:vm');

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

module.exports = { inspect };
