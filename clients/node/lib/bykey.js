'use strict';
// Reads keys through the extension, on a connection that the caller has borrowed.
const { select } = require('./postgres');

/** @import { Database } from './index' */

// The SQLSTATEs with which types and domains refuse a value.
const BAD_VALUE = new Set(['22001', '22003', '22007', '22008', '22009', '22015', '22P02', '23514']);
// The classes of SQLSTATEs that are no fault of a key: connection, transaction, resources, a
// standby that lags, and cancelling.
const NOT_OF_A_KEY = /^(08|25|40|53|55|57|58)/;
const MGET = `(SELECT array_agg(value ORDER BY place)
FROM mlcache.mget($1::text[], min_version => $2) WITH ORDINALITY AS found (key, value, place))`;
// Under a lock, a free key that the relay is too late for is an error rather than NULL.
const LOCKED = "(SELECT $2::text FROM set_config('mlcache_client.locked', 'on', true))";
/** @typedef {{minVersion?: string | null, isLocked?: boolean}} Bound */
/** @param {string} query @param {Bound} bound */
const under = (query, { isLocked }) => (isLocked ? query.replace('$2', () => LOCKED) : query);

/** @param {Database} connection @param {string} key */
const isStrong = (connection, key) => select(connection, 'mlcache.is_strong($1)', key);

/**
 * An error of the rule's loader has a context. Only bytea refuses a value with 22023.
 * @param {any} error
 */
const isBadValue = ({ code, where, file }) =>
  !where && (BAD_VALUE.has(code) || (code === '22023' && file === 'encode.c'));

/** @param {any} error */
const isOfAKey = ({ severity, code }) => Boolean(severity) && !NOT_OF_A_KEY.test(code);

/**
 * Returns the expression's value, or a harmless error, which leaves the transaction as it was.
 * @param {any} connection @param {(error: unknown) => boolean} isHarmless
 * @param {string} expression @param {unknown[]} params
 */
async function attempt(connection, isHarmless, expression, ...params) {
  const guarded = connection.getTransactionStatus?.() === 'T';
  let result;
  if (guarded) await connection.query('SAVEPOINT mlcache');
  try {
    result = await select(connection, expression, ...params);
  } catch (error) {
    if (!isHarmless(error)) throw error;
    result = error;
    // The second fails if the error has aborted a transaction that the driver did not tell of.
    await connection.query(guarded ? 'ROLLBACK TO mlcache' : 'SELECT').catch(() => { throw error; });
  }
  if (guarded) await connection.query('RELEASE mlcache');
  return result;
}

/**
 * Calls mlcache.get(). A key with a value that its column cannot hold has no row.
 * @param {Database} connection @param {string} key @param {Bound} bound
 * @returns {Promise<string | null>}
 */
async function get(connection, key, bound) {
  const value = await attempt(connection, isBadValue, under('mlcache.get($1, min_version => $2)', bound),
    key, bound.minVersion);
  return typeof value === 'string' ? value : null;
}

/**
 * Returns for each key what get() would, or its error. Finds a bad key by halving.
 * @param {Database} connection @param {string[]} keys @param {Bound} bound
 * @returns {Promise<(string | null | Error)[]>}
 */
async function getMany(connection, keys, bound) {
  const values = await attempt(connection, isOfAKey, under(MGET, bound), keys, bound.minVersion);
  if (Array.isArray(values)) return values;
  if (keys.length === 1) return [isBadValue(values) ? null : values];
  const half = keys.length >> 1;
  return [...await getMany(connection, keys.slice(0, half), bound),
    ...await getMany(connection, keys.slice(half), bound)];
}

module.exports = { get, getMany, isStrong };
