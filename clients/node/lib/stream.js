'use strict';
// The commands that read the stream mlc:events, for the near cache and for events().
const { isReply, messageOf } = require('./redis');

/** @import { Redis } from './redis' */
/**
 * @typedef {object} Extent What XINFO STREAM says.
 * @property {string} lastId The last that was given, even if its entry is gone.
 * @property {number} added How many entries were ever added.
 * @property {number} gone How many of those were trimmed or deleted.
 * @property {string} firstId Of the oldest entry, if there is one.
 * @property {string} deletedId The highest that was deleted by its id.
 */

const STREAM = 'mlc:events';
const FIRST_PAGE = 10; // entries, while their size is not known
const PAGE_BYTES = 1_000_000; // Redis evicts keys for a large reply
const BEGINNING = '0-0';

/** @param {any[]} pairs */
function fields(pairs) {
  /** @type {Record<string, any>} */
  const result = {};
  for (let i = 0; i < pairs.length; i += 2) result[pairs[i]] = pairs[i + 1];
  return result;
}

/** @param {[string, string[]]} entry */
const sizeOf = ([, pairs]) => pairs.reduce((sum, text) => sum + text.length, 0);

/** How many entries a page may have if they are like the widest of these. @param {[string, string[]][]} entries */
const countThatFits = (entries) => Math.ceil(PAGE_BYTES / Math.max(1, ...entries.map(sizeOf)));

/**
 * Lowers the count of a long page if Redis knows of wide entries after lastId.
 * @param {Pick<Redis, 'send'>} redis @param {string} namespace @param {string} lastId @param {number} count
 */
async function limitPage(redis, namespace, lastId, count) {
  if (count <= FIRST_PAGE) return count;
  // Events can be read without the library, or the privilege to call it. 0 means any number.
  const fitting = await redis.send(['fcall', 'mlc_state', 0, namespace || '-', lastId], STREAM).then(
    (state) => Number(state[5]), (error) => (isReply(error) ? 0 : Promise.reject(error)));
  return fitting ? Math.min(count, Math.max(FIRST_PAGE, fitting)) : count;
}

/**
 * The entries after lastId, each an id and a list of pairs. Waits so many ms for the first.
 * @param {Pick<Redis, 'send'>} redis @param {string} lastId @returns {Promise<[string, string[]][]>}
 */
async function readPage(redis, lastId, wait = 0, count = FIRST_PAGE) {
  const block = wait ? ['BLOCK', wait] : [];
  const reply = await redis.send(['xread', 'COUNT', count, ...block, 'STREAMS', STREAM, lastId], STREAM);
  return reply ? reply.flat(reply[0] === STREAM ? 0 : 1)[1] : []; // RESP3 or RESP2
}

/** @param {Pick<Redis, 'send'>} redis @returns {Promise<Extent>} */
async function readExtent(redis) {
  try {
    const stream = fields(await redis.send(['xinfo', 'STREAM', STREAM], STREAM));
    const added = Number(stream['entries-added']);
    return {
      lastId: stream['last-generated-id'], added, gone: added - stream.length,
      firstId: stream['recorded-first-entry-id'], deletedId: stream['max-deleted-entry-id'],
    };
  } catch (error) {
    if (!messageOf(error).includes('no such key')) throw error;
    return { lastId: BEGINNING, added: 0, gone: 0, firstId: BEGINNING, deletedId: BEGINNING };
  }
}

module.exports = { BEGINNING, FIRST_PAGE, STREAM, countThatFits, fields, limitPage, readExtent, readPage, sizeOf };
