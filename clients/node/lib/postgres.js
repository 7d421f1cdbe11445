'use strict';
// What the client asks of PostgreSQL, through a Pool or a Client of node-postgres.
const { callLoader, currentLoan, isPool, mayBeInTransaction, withConnection } = require('./pool');

/** @import { Database, Loader } from './index' */
/**
 * buffers is true if Redis may take merged changes.
 * claim is how this database's name begins in Redis.
 * databaseNumbers are those of the databases of Redis that any server uses.
 * @typedef {{namespace: string, cluster: boolean, stream: boolean, buffers: boolean, claim: string,
 *   databaseNumbers: string[]}} Server
 */
/**
 * bound is the version to fill the value with, if it is safe to cache.
 * @typedef {{value: string | null, bound: string | null, standby: boolean}} Loaded
 */

const NO_SERVER = 'this database has no mlcache server';
const DATABASE_NUMBERS = `ARRAY(
SELECT DISTINCT coalesce(substring(option, '(?:^url=rediss?://[^/]*/|[?&]db=)([0-9]{1,9})')::int, 0)::text
FROM pg_foreign_server JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, unnest(srvoptions) option
WHERE fdwname = 'mlcache' AND option ~ '^url=(redis|unix)' ORDER BY 1)`;
const SERVER = `
SELECT coalesce(o ->> 'namespace', 'db' || d.oid) AS namespace,
       coalesce((o ->> 'cluster')::boolean, false) AS cluster,
       coalesce((o ->> 'stream')::int, 0) > 0 AS stream,
       coalesce(current_setting('mlcache.buffer_keys', true), '0') <> '0' AS buffers,
       ${DATABASE_NUMBERS} AS database_numbers
FROM pg_foreign_server s JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, pg_database d,
     LATERAL (SELECT json_object_agg(option_name, option_value) AS o
              FROM pg_options_to_table(srvoptions)) options
WHERE fdwname = 'mlcache' AND datname = current_database() AND o ->> 'kind' IS NULL
  AND srvname = coalesce($1::name, srvname)
ORDER BY srvname LIMIT 1`;
const UNWRITTEN = 'pg_current_xact_id_if_assigned() IS NULL';
const SEES_THE_PRESENT = `${UNWRITTEN} AND current_setting('transaction_isolation') ~ '^read '`;
// Raises the error of mlcache.get() on a standby that has not replayed the version.
const CHECK_REPLAYED = `CASE WHEN pg_is_in_recovery()
  THEN (SELECT count(*) FROM mlcache.mget('{}', min_version => $1)) END`;

/** @param {Database} database @param {string} expression @param {unknown[]} params */
const select = (database, expression, ...params) => withConnection(database,
  async (connection) => (await connection.query(`SELECT ${expression} AS value`, params)).rows[0].value);

/** Has its transaction written, or does it keep a snapshot? @param {Database} database */
async function hasOwnView(database) {
  return mayBeInTransaction(database) && !(await select(database, SEES_THE_PRESENT));
}

/** @param {Database} database @param {string | null} name @returns {Promise<Server>} */
const lookUpServer = (database, name) => withConnection(database, async (connection) => {
  const [row] = (await connection.query(SERVER, [name])).rows;
  if (!row && name) throw new Error(`${NO_SERVER} ${name}`);
  if (!row) return { namespace: '', cluster: false, stream: false, buffers: false, claim: '', databaseNumbers: [] };
  const { namespace, cluster, stream, buffers, database_numbers: databaseNumbers } = row;
  return { namespace, cluster, stream, buffers, databaseNumbers, claim: await select(connection, 'mlcache.claim_prefix()') };
});

/**
 * Runs the application's loader. Its value is not safe to cache if it came from a standby, from
 * a snapshot older than the lease, or from a transaction whose writes may yet be rolled back.
 * @param {Database} database @param {Loader} loader
 * @param {import('./index').LoadOptions} options @param {boolean} toFill
 * @returns {Promise<Loaded>}
 */
function load(database, loader, { params, minVersion }, toFill) {
  const isShared = !isPool(database) || currentLoan(database);
  return withConnection(database, async (connection) => {
    const safe = isShared && mayBeInTransaction(connection) ? SEES_THE_PRESENT : UNWRITTEN;
    const bound = toFill
      ? `CASE WHEN NOT pg_is_in_recovery() AND ${safe} THEN mlcache.fill_version() END` : 'NULL';
    const facts = `${bound} AS bound, pg_is_in_recovery() AS standby`;
    // In a statement of its own, so that the loader's snapshot is later.
    if (minVersion) await select(connection, CHECK_REPLAYED, minVersion);
    if (typeof loader === 'string') {
      const query = loader.trimEnd().replace(/;$/, '');
      return (await connection.query(`SELECT (${query}\n)::text AS value, ${facts}`, params)).rows[0];
    }
    const value = await callLoader(database, connection, loader);
    if (value !== null && typeof value !== 'string') {
      throw new TypeError(`a loader must return a string or null, not ${typeof value}`);
    }
    return { value, ...(await connection.query(`SELECT ${facts}`)).rows[0] };
  });
}

module.exports = { DATABASE_NUMBERS, NO_SERVER, hasOwnView, load, lookUpServer, select };
