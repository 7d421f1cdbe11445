'use strict';
// What the client asks of PostgreSQL, through a Pool or a Client of node-postgres.

/** @import { Database, Loader } from './index' */
/** @typedef {{namespace: string, cluster: boolean, stream: boolean}} Server */

const SERVER = `
SELECT coalesce(o ->> 'namespace', 'db' || d.oid) AS namespace,
       coalesce((o ->> 'cluster')::boolean, false) AS cluster,
       coalesce((o ->> 'stream')::int, 0) > 0 AS stream
FROM pg_foreign_server s JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, pg_database d,
     LATERAL (SELECT json_object_agg(option_name, option_value) AS o
              FROM pg_options_to_table(srvoptions)) options
WHERE fdwname = 'mlcache' AND datname = current_database()
  AND srvname = coalesce($1::name, srvname)
ORDER BY srvname LIMIT 1`;
const UNWRITTEN = 'pg_current_xact_id_if_assigned() IS NULL';
const SEES_THE_PRESENT = `${UNWRITTEN} AND current_setting('transaction_isolation') ~ '^read '`;

/** @param {Database} database @param {string} expression @param {unknown[]} params */
async function select(database, expression, ...params) {
  return (await database.query(`SELECT ${expression} AS value`, params)).rows[0].value;
}

/** @param {Database} database @returns {boolean} */
const isPool = (database) => 'idleCount' in database;

/** A Client of an older node-postgres does not tell. @param {any} database */
const mayBeInTransaction = (database) =>
  !isPool(database) && database.getTransactionStatus?.() !== 'I';

/** Has its transaction written, or does it keep a snapshot? @param {Database} database */
async function hasOwnView(database) {
  return mayBeInTransaction(database) && !(await select(database, SEES_THE_PRESENT));
}

/** @param {Database} database @param {string | null} name @returns {Promise<Server>} */
async function lookUpServer(database, name) {
  const { rows } = await database.query(SERVER, [name]);
  if (rows.length === 0) throw new Error(`this database has no mlcache server ${name ?? 'at all'}`);
  return rows[0];
}

/** @template T @param {any} database @param {(connection: Database) => Promise<T>} work */
async function withConnection(database, work) {
  if (!isPool(database)) return work(database);
  const connection = await database.connect();
  const ignore = () => {}; // A lost connection fails its queries, and must not end the process.
  let failed = true;
  connection.on('error', ignore);
  try {
    const result = await work(connection);
    failed = false;
    return result;
  } finally {
    connection.off('error', ignore);
    connection.release(failed);
  }
}

/**
 * Returns the value, and the version to fill it with if it is safe to cache. It is not if it
 * came from a standby, from a snapshot older than the lease, or from a transaction whose writes
 * may yet be rolled back.
 * @param {Database} database @param {Loader} loader
 * @param {unknown[] | undefined} params @param {boolean} toFill
 * @returns {Promise<{value: string | null, bound: string | null}>}
 */
async function load(database, loader, params, toFill) {
  const safe = mayBeInTransaction(database) ? SEES_THE_PRESENT : UNWRITTEN;
  const bound = toFill
    ? `CASE WHEN NOT pg_is_in_recovery() AND ${safe} THEN mlcache.fill_version() END` : 'NULL';
  if (typeof loader === 'string') {
    const query = loader.trimEnd().replace(/;$/, '');
    return (await database.query(`SELECT (${query}\n)::text AS value, ${bound} AS bound`, params))
      .rows[0];
  }
  return withConnection(database, async (connection) => {
    const value = await loader(connection);
    if (value !== null && typeof value !== 'string') {
      throw new TypeError(`a loader must return a string or null, not ${typeof value}`);
    }
    return { value, bound: toFill ? await select(connection, bound) : null };
  });
}

module.exports = { hasOwnView, isPool, load, lookUpServer, mayBeInTransaction, select };
