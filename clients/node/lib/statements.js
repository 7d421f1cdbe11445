'use strict';
// The statements of a wrapped pool: which are cached, which are recorded for a memoized
// function, and which only run. PostgreSQL decides what may be stored.
const { bind, openLoads } = require('./context');
const { digest } = require('./load');

/** @import { Choice } from './context' */
/** @import { Load } from './load' */
/** @import { Recorder } from './recorder' */
/** @import { Session } from './session' */

const MAX_LOADS = 64; // that PostgreSQL records for one statement
const LABEL_LENGTH = 500;
// This only spares other statements the round trip to Redis.
const MAY_READ = /^(?:select|with|table|values|\(|--|\/\*)/i;
// PostgreSQL does not see these words in a parameter, which may be an array or a range.
const CLOCK = /(?:^|[{[(,])["\s\d:]*(?:now|today|tomorrow|yesterday)\b/i;
const READS_CLOCK = 'It may read the clock through a parameter, and has no ttl.';

/** @param {any} query */
const namesClock = ({ values }) => values && values.some((/** @type {unknown} */ value) => typeof value === 'string' && CLOCK.test(value));

/** Is it one comment wherever it stands, and no hint for the planner? @param {string} part */
const isRemark = (part) => part.length >= 4 && part[2] !== '+' && !/\/\*|\*\/|--|[\n\r]/.test(part.slice(1, -1));

/** Leaves out the comments at either end, where tracers put the id of a request. @param {string} text */
function withoutRemarks(text) {
  text = text.trimStart();
  for (let end; text.startsWith('/*') && isRemark(text.slice(0, end = text.indexOf('*/') + 2));) text = text.slice(end).trimStart();
  text = text.trimEnd();
  if (text.endsWith(';')) text = text.slice(0, -1).trimEnd();
  for (let start; text.endsWith('*/') && isRemark(text.slice(start = text.lastIndexOf('/*')));) text = text.slice(0, start).trimEnd();
  return text;
}

/**
 * Is called when a query joins the driver's queue. Returns what to do at its turn.
 * @param {Recorder} recorder @param {Session} session @param {any} query @param {Choice} choice
 */
function acceptQuery(recorder, session, query, choice) {
  const [loads, { callback }] = [openLoads(), query];
  for (const load of loads) {
    if (load.recorder !== recorder) load.refuse('It uses another cache.');
    if (!load.ttl && namesClock(query)) load.refuse(READS_CLOCK);
    load.uses(session.lending);
    load.running.add(query);
  }
  query.callback = bind((error, result) => {
    for (const load of loads) {
      load.running.delete(query);
      if (error) load.skip('One of its statements has failed.');
    }
    callback.call(query, error, result);
  });
  return () => (loads.length > 0 ? record(session, loads) : read(recorder, session, query, choice));
}

/** Inside a memoized function, every statement goes to PostgreSQL. @param {Session} session @param {Load[]} loads */
async function record(session, loads) {
  for (const load of loads.slice(MAX_LOADS)) load.skip('It is nested too deeply.');
  const undecided = loads.filter((load) => load.isOpen && !load.reason);
  if (undecided.length === 0) return session.wire.pass();
  const { state } = session;
  const { tag } = await session.record(undecided, (marked) => session.wire.run(marked));
  // The role or path that one caller leaves on a connection would be in the key of the next.
  const hasMoved = ['role', 'search_path'].some((name) => session.state.get(name) !== state.get(name));
  for (const load of undecided.filter(({ scope, claims }) => !scope && !claims.join().includes('='))) {
    load.choosesTenant ||= hasMoved || (tag === 'SET' && !session.isInTransaction);
  }
}

/** @param {Recorder} recorder @param {Session} session @param {any} query @param {Choice} choice */
async function read(recorder, session, query, choice) {
  const [{ wire }, text] = [session, withoutRemarks(query.text)];
  if (!MAY_READ.test(text)) return wire.pass();
  const [{ server }, label] = [recorder.sessions, text.slice(0, LABEL_LENGTH)];
  const pass = (/** @type {string} */ outcome, reason = '') => {
    recorder.pass(label, outcome, reason);
    wire.pass();
  };
  if (!choice) return pass('off');
  if (!server || !session.flags) return pass('unavailable');
  if (session.hasOwnView) return pass('transaction');
  if (session.flags.includes('r')) return pass('standby'); // It caches results itself.
  if (query.binary) return pass('uncacheable', 'It asks for binary results.');
  if (!choice.ttl && namesClock(query)) return pass('uncacheable', READS_CLOCK);
  const source = digest(JSON.stringify([text, Boolean(choice.ttl)]));
  const [refusal, began] = [recorder.refusalOf(source), performance.now()];
  if (refusal) return pass('uncacheable', refusal);

  const name = JSON.stringify((query.values || []).map((/** @type {any} */ value) =>
    (Buffer.isBuffer(value) ? [value.toString('base64')] : value)));
  const claims = recorder.claims.of(source, session.state);
  const patience = Number(session.client.connectionParameters.statement_timeout) || Infinity;
  let isHit = true;
  const raw = await recorder.read(server, { kind: 'statement', source, name, label, claims, ttl: choice.ttl }, {
    serializer: JSON,
    standby: session.isOnStandby,
    // The caller who loads may be waiting for a lock of this transaction.
    mayWait: () => !session.isInTransaction && performance.now() < began + patience,
    confirm: () => session.confirm(),
    produce: async (load) => {
      isHit = false;
      return load ? session.record([load], (marked) => wire.run(marked)) : wire.pass();
    },
  });
  if (isHit) wire.replay(raw);
}

module.exports = { acceptQuery };
