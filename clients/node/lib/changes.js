'use strict';
// Notices that a function changes an HTTP response behind its arguments, which a hit would not do.
const { spell } = require('./nested');
const { walk } = require('./values');

/** Node's own, which Express and Koa use, or Fastify's reply. @param {any} value */
const isResponse = (value) => Object(value) === value && 'statusCode' in value && typeof value.getHeaders === 'function';

/** The locals of Express may hold anything, so they count by identity. @param {any} response @returns {unknown[]} */
const stateOf = (response) => [
  spell(() => [response.statusCode, response.headersSent ?? response.sent, { ...response.getHeaders() }]),
  ...Object.entries(response.locals ?? {}).flat()];

/** @param {unknown[]} old @param {unknown[]} now */
const differs = (old, now) => old.length !== now.length || old.some((item, at) => !Object.is(item, now[at]));

/** Returns what tells whether one of them has changed since now. @param {unknown[]} args */
function watchResponses(args) {
  /** @type {Map<unknown, unknown[]>} */
  const before = new Map();
  walk(args, (value) => {
    if (isResponse(value)) before.set(value, stateOf(value));
    return !before.has(value);
  });
  return () => [...before].some(([response, state]) => differs(state, stateOf(response)));
}

module.exports = { watchResponses };
