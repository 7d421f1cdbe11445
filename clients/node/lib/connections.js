'use strict';
// Which connections a call may use, and what PostgreSQL has reported of them.
//
// Any connection that the process has in use might be the caller's, and so might a fresh one. Only
// the programmer can narrow that: by an argument, by vary, or by the option transaction.
const { inspect, types } = require('node:util');
const { heldSessions, sessionsBeside, sessionsInUse } = require('./lendings');
const { addressOf, isOfDriver } = require('./pool');
const { messageOf } = require('./redis');
const { sessionOf } = require('./session');
const { walk } = require('./values');

/** @import { Lending } from './lendings' */
/** @import { Load } from './load' */
/** @import { Recorder } from './recorder' */
/** @import { Session } from './session' */
/**
 * The connections that count for one call.
 * @typedef {object} Reach
 * @property {Session[]} named Those that the programmer has given.
 * @property {Session[]} counted These, and the others of the cache's pool that might be the caller's.
 * @property {Session[]} beside Those of other caches, which have other roles and count only by their writes.
 * @property {Set<Lending | null>} excluded Those in use that it is not expected to read through.
 * @property {boolean} needsFresh Whether it may take one from the pool.
 * @property {boolean} trustsTransaction Whether the option transaction has narrowed them.
 * @property {unknown[]} addresses Where its other pools and clients lead.
 * @property {boolean} isPending Whether an argument has a promise, which may yet give a connection.
 */

const NAME_IT = 'Pass its connection as an argument, or set the option transaction. With key, return the connection from vary.';
const IN_DOUBT = `A connection that it might use has written or is busy. ${NAME_IT}`;
const NONE_FREE = `The pool has no connection to spare for reading its settings. ${NAME_IT}`;
const OTHER_SETTINGS = `The connections that it might use differ in a role or setting that its scope does not name. ${NAME_IT}`;
const PENDING = 'An argument holds a pending promise, which may give a connection. Await that before the call.';

/** Unlike then(), this does not hide a rejection that nobody handles. @param {unknown} value */
const isPendingPromise = (value) => types.isPromise(value)
  && /\{\s*<pending>/.test(inspect(value, { depth: 0, maxStringLength: 0, customInspect: false, colors: false }));

/** Looks behind the option key. What it finds can only take a hit away. @param {unknown[]} args */
function notice(args) {
  const found = { sources: /** @type {unknown[]} */ ([]), isPending: false };
  walk(args, (value) => {
    if (!isOfDriver(value)) {
      found.isPending ||= isPendingPromise(value);
      return typeof value === 'object'; // A transaction of Knex is a function, with a promise of its own end.
    }
    found.sources.push(value);
    return false;
  });
  return found;
}

/** A statement in flight may write, or be a cursor that waits for this call. @param {Session} session */
const mayHaveWritten = (session) => session.hasOwnView || !session.wire.isIdle;

class Connections {
  /** Null once it has proved false. */
  #transaction;
  #recorder;

  /** @param {Recorder} recorder */
  constructor(recorder) {
    this.#recorder = recorder;
    this.#transaction = recorder.settings.transaction;
  }

  /**
   * Must be called at the call, in its context.
   * @param {unknown[]} sources The pools and clients that its arguments and its vary give.
   * @param {unknown[] | null} hidden Its arguments, if it has the option key.
   * @returns {Reach}
   */
  reachOf(sources, hidden) {
    const { pool } = this.#recorder.sessions;
    const [inUse, noticed] = [sessionsInUse(pool), notice(hidden ?? [])];
    const lentOf = (/** @type {unknown[]} */ some) => inUse.filter((session) => some.some((each) => sessionOf(each) === session));
    const isOwnPool = (/** @type {any} */ source) => source.options === pool.options;
    const [given, answer] = [lentOf(sources), this.#askTransaction()];
    const named = [...given, ...lentOf([answer])];
    const isTold = answer === null || named.length > given.length;
    const trustsTransaction = isTold && (!hidden || given.length > 0);
    const isNarrowed = trustsTransaction || (given.length > 0 && !this.#transaction);
    const taken = trustsTransaction ? heldSessions() : [];
    const counted = isNarrowed ? lentOf([...named, ...taken].map(({ client }) => client).concat(noticed.sources)) : inUse;
    return {
      named,
      counted,
      beside: isNarrowed ? taken.filter((session) => !inUse.includes(session)) : sessionsBeside(pool),
      excluded: new Set(inUse.filter((session) => !counted.includes(session)).map(({ lending }) => lending)),
      needsFresh: !isNarrowed || named.length === 0 || sources.some(isOwnPool),
      trustsTransaction,
      addresses: [...sources, ...noticed.sources, ...[answer].filter(isOfDriver)].filter((each) => !isOwnPool(each) && lentOf([each]).length === 0).map(addressOf),
      isPending: noticed.isPending,
    };
  }

  /** Returns null if the caller has no transaction, and undefined if that is not known. */
  #askTransaction() {
    const ask = this.#transaction;
    try {
      return ask ? ask() ?? null : undefined;
    } catch (error) {
      this.#recorder.monitor.warn('the option transaction has failed, so every connection counts for that call', error, Infinity);
      return undefined;
    }
  }

  /**
   * Where to look and as whom, or null after counting why not.
   * @param {string} label @param {Reach} reach @param {(session: Session) => string[]} claimsOf
   */
  async reading(label, { named, counted, beside, needsFresh, isPending }, claimsOf) {
    const { sessions } = this.#recorder;
    const pass = (/** @type {string} */ outcome, reason = '') => {
      this.#recorder.pass(label, outcome, reason);
      return null;
    };
    const others = counted.filter((session) => !named.includes(session));
    if (named.some(mayHaveWritten)) return pass('transaction');
    if (isPending) return pass('transaction', PENDING);
    if ([...others, ...beside].some(mayHaveWritten) || others.some((session) => session.isOverdue)) return pass('transaction', IN_DOUBT);
    if (needsFresh && !sessions.mayHaveSpare(counted)) return pass('not_stored', NONE_FREE);

    /** A round trip on the connection of other work would hide that it is idle, so its last report must do. */
    const look = async (/** @type {Session | null} */ session, isOwn = true) => {
      if (!session) return { claims: [], isKnown: false, hasOwnView: false, standby: false };
      const mustAsk = isOwn ? !session.wire.isIdle || !session.isCurrent || sessions.mustPrepare(session) : !session.flags && sessions.mustPrepare(session);
      if (mustAsk) await session.turn(sessions, () => session.confirm());
      return { claims: claimsOf(session), isKnown: session.flags !== '', hasOwnView: session.hasOwnView, standby: session.isOnStandby };
    };
    let views;
    try {
      views = await Promise.all([
        ...named.map((session) => look(session)),
        ...needsFresh ? [sessions.withSpare(counted, look)] : [],
        ...others.map((session) => look(session, false))]);
    } catch (error) {
      return pass('not_stored', `The settings of a connection could not be read: ${messageOf(error)}.`);
    }
    if (!sessions.server || views.some((view) => !view.isKnown)) return pass('unavailable');
    if (views.some((view) => view.hasOwnView)) return pass('transaction');
    const [{ claims, standby }] = views;
    if (views.some((view) => String(view.claims) !== String(claims))) return pass('uncacheable', OTHER_SETTINGS);
    return { server: sessions.server, claims, standby };
  }

  /** Stops trusting the option transaction, if this load has shown it to be incomplete. @param {Load} load @param {Reach} reach */
  judge(load, reach) {
    if (!load.hasUsedExcluded || !reach.trustsTransaction || !this.#transaction) return;
    this.#transaction = null;
    this.#recorder.settings.onWarning(`${load.label} has read through a connection that the option transaction did not return.`
      + ' That option is ignored from now on. Have it return every connection that a function may get from its caller.');
  }
}

/** Only its statements can show the loads around a call that it keeps to their connections. @param {Reach} reach @param {Load[]} outers */
const mustRunFor = ({ counted }, outers) => outers.some(({ excluded }) => counted.some(({ lending }) => excluded.has(lending)));

module.exports = { Connections, mustRunFor };
