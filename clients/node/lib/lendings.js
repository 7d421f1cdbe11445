'use strict';
// Which connections the caller of a memoized function holds.
//
// connect() leaves a note in its caller's context. Other work that the same caller starts may
// see it too, so it can tell when to pass the cache by, but never whose entry to use.
// The note does not reach a caller that has awaited something before connect() was called for it,
// as with a helper, Prisma, or Knex without a callback. Then only its arguments can tell.
const { EventEmitter } = require('node:events');
const { isPromise, isProxy } = require('node:util/types');
const { OwnStorage } = require('./context');
const { isPool } = require('./pool');
const { sessionOf } = require('./session');
const { walk } = require('./values');

/** @import { Session } from './session' */
/** @import { Sessions } from './sessions' */
/**
 * One call of query() or connect() on a wrapped pool.
 * @typedef {object} Lending
 * @property {Sessions} sessions
 * @property {(session: Session, query: any) => () => unknown} accept Returns what to do at the query's turn.
 * @property {boolean} isHeld Whether it is a call of connect().
 * @property {Session} [session]
 * @property {boolean} [hasStreamed] Outside a transaction.
 * @property {boolean} [isOver]
 */

/** @type {OwnStorage<Lending[]>} */
const lendings = new OwnStorage();

const current = () => lendings.getStore()?.filter(({ isOver }) => !isOver) ?? [];

/** Must be called while the context is the caller's. @param {Lending} lending */
const noteLending = (lending) => lendings.enterWith([...current(), lending]);

/** One that is kept for LISTEN is inherited by all that the program starts afterwards. @param {Session} session */
const isAtWork = (session) => session.isInTransaction || !session.flags.includes('l');

/** Those of one pool, or of any. @param {Sessions} [sessions] */
const heldSessions = (sessions) => current()
  .flatMap(({ session }) => (session && (sessions?.lent.has(session) ?? true) ? session : [])).filter(isAtWork);

const PLAIN = [null, ...[Object, Array, Date, Map, Set].map(({ prototype }) => prototype)];
const PRIVATE = /\.#|_(?:class_?)?private_?(?:field|add)/i;

/** Compilers turn `#` into calls of helpers, and Object.create() inherits from any object. @param {any} prototype @returns {boolean} */
const mayHideState = (prototype) => !PLAIN.includes(prototype) && (mayHideState(Object.getPrototypeOf(prototype))
  || (Object.hasOwn(prototype, 'constructor') ? PRIVATE.test(String(prototype.constructor)) : Reflect.ownKeys(prototype).length > 0));

/** Does an object keep all its state in properties that walk() visits? @param {any} value */
const isInSight = (value) => typeof value === 'object' && !isProxy(value) && !isPromise(value)
  && !mayHideState(Object.getPrototypeOf(value))
  && Reflect.ownKeys(value).length === Object.keys(value).length + Number(Array.isArray(value))
  && Object.keys(value).every((name) => !Object.getOwnPropertyDescriptor(value, name)?.get);

/**
 * What a function may use without taking it from the pool. `given` are the sessions in its arguments,
 * `held` all that it may reach, and `foreign` says where the other pools and clients in its arguments lead.
 * Those in `hidden` may lie in `suspects`: the objects that cannot be seen into, and the classes of the rest.
 * @param {Sessions} sessions @param {unknown[]} args @param {boolean} mayReachAny
 * @param {WeakSet<object>} cleared @param {WeakMap<object, unknown[]>} lentAtFirst
 */
function reachable(sessions, args, mayReachAny, cleared, lentAtFirst) {
  const lent = [...sessions.lent].filter(isAtWork);
  const [given, foreign, suspects] = /** @type {[Session[], unknown[], object[]]} */ ([[], [], []]);
  walk(args, (value, isSearched) => {
    if (Object(value) !== value || ArrayBuffer.isView(value)) return false;
    const isOfDriver = value instanceof EventEmitter && ('connectionParameters' in value || isPool(/** @type {any} */ (value)));
    if (!isOfDriver) {
      const suspect = isSearched && isInSight(value) ? Object.getPrototypeOf(value) : value;
      if (suspect === value && !lentAtFirst.has(value)) lentAtFirst.set(value, lent.map(({ lending }) => lending));
      if (!PLAIN.includes(suspect)) suspects.push(suspect);
      return true;
    }
    const [session, { options, connectionParameters: to = options }] = [sessionOf(value), /** @type {any} */ (value)];
    if (session && sessions.lent.has(session)) given.push(session);
    else if (to !== sessions.pool.options) foreign.push([to?.host, to?.port, to?.database, to?.user, to?.options]);
    return false;
  });
  const held = [...new Set([...given, ...heldSessions(sessions), ...mayReachAny ? lent : []])];
  // A client at work in the arguments stands for hidden ones, but an idle one does not stand for a transaction.
  const others = lent.filter((other) => !held.includes(other) && !given.filter(isAtWork).some((own) => own.isInTransaction || !other.isInTransaction));
  const hidden = others.filter(({ lending }) => suspects.some((each) => !cleared.has(each) || lentAtFirst.get(each)?.includes(lending)));
  return { given, held, foreign, hidden, suspects };
}

module.exports = { heldSessions, noteLending, reachable };
