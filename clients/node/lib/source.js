'use strict';
// The code of a memoized function, which is part of its keys.
const { readFileSync } = require('node:fs');
const { digest } = require('./load');

/** @type {Map<string, string>} */
const digests = new Map();

/** Where `entry` was called. @param {Function} entry @returns {{file: string, place: string}} */
function callerOf(entry) {
  const { prepareStackTrace, stackTraceLimit } = Error;
  /** @type {any} */
  const holder = {};
  Object.assign(Error, { stackTraceLimit: 1, prepareStackTrace: (/** @type {any[]} */ ...args) => args[1] });
  try {
    Error.captureStackTrace(holder, entry);
    const [site] = holder.stack;
    return { file: String(site?.getFileName?.()), place: String(site?.getPosition?.()) };
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}

/** Covers the constants and helpers beside a function. Empty for code that has no file. @param {string} file */
function fileDigest(file) {
  try {
    if (!digests.has(file)) digests.set(file, digest(readFileSync(file.startsWith('file:') ? new URL(file) : file)));
  } catch {
    digests.set(file, '');
  }
  return digests.get(file);
}

module.exports = { callerOf, fileDigest };
