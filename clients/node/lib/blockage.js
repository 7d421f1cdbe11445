'use strict';
// Tells a waiter when the load that it waits for may be stuck behind a lock.
//
// The waiter then runs its own query, so that PostgreSQL applies its lock_timeout or sees a deadlock.
// To give up at lock_timeout without asking would send all readers of a slow key to the table.

const FIRST_LOOK = 200; // ms of waiting; each later look comes after twice the time
const HAS_TIMEOUT = "current_setting('lock_timeout') <> '0'";
// A refusal would abort the application's transaction.
const MAY_LOOK = `has_table_privilege('pg_locks', 'SELECT')
  AND has_function_privilege('pg_lock_status()', 'EXECUTE')
  AND has_function_privilege('pg_blocking_pids(int)', 'EXECUTE')`;
const READS_ARE_BLOCKED = `${HAS_TIMEOUT} AND mode = 'AccessShareLock'
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`;
const WAITS_FOR_US = 'pg_backend_pid() = ANY (pg_blocking_pids(pid))';

/** @typedef {{query: (text: string) => Promise<{rows: any[]}>}} Connection */
/** @typedef {'blocked' | 'free' | 'pointless'} Answer */
/** @typedef {(connection: Connection) => Promise<Answer>} Look */
/**
 * Runs the look on the waiter's connection, unless none is free.
 * @typedef {(look: Look) => Promise<Answer | undefined>} Lend
 */

/** The look that is under way, by pool. @type {WeakMap<object, Promise<Answer | undefined>>} */
const looks = new WeakMap();

/**
 * Waiters that came together also look together, and would open all connections of their pool.
 * @param {object} pool @param {() => Promise<Answer | undefined>} borrowAndLook
 */
function shareLook(pool, borrowAndLook) {
  if (!looks.has(pool)) looks.set(pool, borrowAndLook().finally(() => looks.delete(pool)));
  return looks.get(pool);
}

/** @param {Connection} connection @param {boolean} holdsLocks @returns {Promise<Answer>} */
async function ask(connection, holdsLocks) {
  const holds = async (/** @type {string} */ condition) => (await connection.query(`SELECT 1 WHERE ${condition}`)).rows.length > 0;
  if (!await holds(`(${holdsLocks} OR ${HAS_TIMEOUT}) AND ${MAY_LOOK}`)) return 'pointless';
  const isBlocked = await holds(`EXISTS (SELECT FROM pg_locks WHERE NOT granted AND (${READS_ARE_BLOCKED} OR ${holdsLocks} AND ${WAITS_FOR_US}))`);
  return isBlocked ? 'blocked' : 'free';
}

class Blockage {
  #began = performance.now();
  #due = FIRST_LOOK;

  /** @param {Lend} lend @param {boolean} holdsLocks Whether the waiter may be in a transaction. */
  async isFound(lend, holdsLocks) {
    const waited = performance.now() - this.#began;
    if (waited < this.#due) return false;
    this.#due = 2 * waited;
    try {
      const answer = await lend((connection) => ask(connection, holdsLocks));
      if (answer === 'pointless') this.#due = Infinity;
      return answer === 'blocked';
    } catch (error) {
      // The application must learn why its transaction has failed. Others may yet get a hit.
      if (holdsLocks) throw error;
      return false;
    }
  }
}

module.exports = { Blockage, shareLook };
