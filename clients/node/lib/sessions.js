'use strict';
// The connections of one Pool: readies them for the cache, and knows how new a hit must be.
const { notePool } = require('./lendings');
const { observeDriverOf, others } = require('./others');
const { hasRoom, isPool, useAndRelease } = require('./pool');
const { Session, sessionOf } = require('./session');
const { allowInterval } = require('./values');
const { checkedOut } = require('./wire');

/** @import { Gateway, Server } from './gateway' */

const NONE_FREE = 'the pool has no free connection';
const NOT_CACHED = 'queries are not cached';
const LOOKUPS_APART = 10; // times retryAfter, while the extension is missing
const INTERVAL = 1186;
const PRESENT = 'SELECT mlcache.fill_version() AS version WHERE NOT pg_catalog.pg_is_in_recovery()';
// For a session without reports, whose commits get() must still see.
const WAIT = 'SET mlcache.synchronous_apply = on';

/** For each database, the version of the last commit that this process must see. @type {Map<unknown, string>} */
const floors = new Map();

class Sessions {
  /** The last one that was looked up, or null if the extension is missing. @type {Server | null} */
  server = null;
  /** The version of the last commit that gave up waiting for the cache. */
  lateCommit = '';
  /** How many notifications of other connections the floor covers. */
  #notifications = 0;
  #unfit = new WeakSet();
  #nextLookup = 0;
  #isWatching = false;
  #gateway;

  /** @param {Gateway} gateway */
  constructor(gateway) {
    /** @type {any} */
    this.pool = gateway.database;
    this.monitor = gateway.monitor;
    this.#gateway = gateway;
  }

  /** Follows the pool's connections from now on. */
  watch() {
    const { pool } = this;
    if (!isPool(pool)) throw new TypeError('pool() and memoize() need a cache that was made with a Pool');
    if (this.#isWatching || !this.monitor.settings.enabled) return;
    this.#isWatching = true;
    observeDriverOf(pool);
    notePool(pool);
    for (const client of checkedOut(pool)) this.of(client);
    // Before the application's listeners, which may begin a transaction.
    for (const event of ['connect', 'acquire']) pool.prependListener(event, (/** @type {any} */ client) => this.of(client));
  }

  /** Returns null for a client that cannot be followed. @param {any} client */
  of(client) {
    if (this.#unfit.has(client)) return null;
    try {
      return sessionOf(client) ?? new Session(this, client);
    } catch (error) {
      this.#unfit.add(client);
      this.monitor.warn(NOT_CACHED, error);
      if (this.monitor.settings.readYourWrites) client.query?.(WAIT, () => {});
      return null;
    }
  }

  /**
   * Takes a connection as the caller would, with the application's hooks, unless none is free within
   * the option timeout. The callers of a memoized function may hold them all.
   * @template T @param {Session[]} held Those that the caller may hold.
   * @param {(session: Session | null) => T | Promise<T>} work @returns {Promise<T>}
   */
  async withSpare(held, work) {
    if (!this.mayHaveSpare(held)) throw new Error(NONE_FREE);
    /** @type {Promise<any>} */
    const borrowed = this.pool.connect();
    const client = await new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        borrowed.then((late) => late.release(), () => {});
        reject(new Error(NONE_FREE));
      }, this.monitor.settings.timeout);
      borrowed.then(resolve, reject).finally(() => clearTimeout(timer));
    });
    return useAndRelease(client, async () => work(this.of(client)));
  }

  /** A caller that holds a connection of a full pool might wait for itself. @param {Session[]} held Those that it may hold. */
  mayHaveSpare(held) {
    return held.length === 0 || hasRoom(this.pool);
  }

  get #mustLookUp() {
    const { server } = this.#gateway;
    return server?.namespace ? server !== this.server : performance.now() >= this.#nextLookup;
  }

  /** Nothing of ours runs in a transaction, which an error would abort. @param {Session} session */
  mustPrepare(session) {
    if (session.isInTransaction || session.isMute) return false;
    return this.#mustLookUp || (this.server !== null && (!session.flags || this.#notifications < others.notifications));
  }

  /** Comes before a statement, on its connection, since the pool may have no other. @param {Session} session */
  async prepare(session) {
    const [{ wire, client }, { notifications }, { readYourWrites }] = [session, others, this.monitor.settings];
    try {
      if (this.#mustLookUp) await this.#lookUp(session);
      if (!this.server) return;
      if (!session.flags) await session.ask(readYourWrites);
      if (session.isMute) {
        if (readYourWrites) await wire.query(WAIT);
        throw new Error('the session is not reported: mlcache is not preloaded, or a pooler drops the reports');
      }
      if (this.#notifications < notifications) {
        for (const { version } of (await wire.query(PRESENT)).rows) this.raiseFloor(version, false);
        this.#notifications = Math.max(this.#notifications, notifications);
      }
      allowInterval(client.getTypeParser(INTERVAL, 'text')('1 day'));
    } catch (error) {
      this.monitor.warn(NOT_CACHED, error);
    }
  }

  /** @param {Session} session */
  async #lookUp({ wire }) {
    try {
      const server = await this.#gateway.lookUp(wire);
      if (!server.namespace) throw new Error('this database has no mlcache server');
      if (server.claim !== this.server?.claim) this.lateCommit = '';
      this.server = server;
      this.#nextLookup = 0;
    } catch (error) {
      if (!this.#nextLookup) this.monitor.warn(NOT_CACHED, error);
      this.#nextLookup = performance.now() + LOOKUPS_APART * this.monitor.settings.retryAfter;
      this.server = null;
    }
  }

  /** @param {string} version @param {boolean} isLate Whether its commit gave up waiting. */
  raiseFloor(version, isLate) {
    if (version > (floors.get(this.server?.claim) ?? '')) floors.set(this.server?.claim, version);
    if (!isLate || version <= this.lateCommit) return;
    this.lateCommit = version;
    this.monitor.warn('a commit gave up waiting for the cache', 'this process reads from PostgreSQL until it has caught up');
  }

  /** The version that Redis must have applied for a hit, or null if that is not known. */
  get floor() {
    return this.#notifications < others.notifications ? null : floors.get(this.server?.claim) ?? '';
  }
}

exports.Sessions = Sessions;
