'use strict';
// Compares a hit with what its function gives now.
const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { outside } = require('./context');
const { Mismatch } = require('./monitor');

/** @import { Gateway, Server } from './gateway' */
/** @import { Serializer } from './index' */
/** @import { Settings } from './options' */
/** @import { Load } from './load' */
/** @import { Job, Recorder } from './recorder' */
/** @import { Sessions } from './sessions' */

const CAUGHT_UP = 'SELECT mlcache.wait_applied(mlcache.fill_version(), $1) AS ok WHERE NOT pg_catalog.pg_is_in_recovery()';
const BLIND_WAIT = 1000; // ms that commits get to reach Redis, at most, where no connection can wait for them
const DIFFERS = 'Its hit differs from what it gives now, although nothing that it has read has changed.'
  + ' It depends on something that tenant, user and vary do not give, is wrongly shared, or reads where that is not recorded.';

/** Compares the value as it would come back. @template T @param {T} hit @param {T} value @param {Serializer<T>} serializer */
function isSame(hit, value, serializer) {
  try {
    const text = serializer.stringify(value);
    return isDeepStrictEqual(hit, serializer.parse(text)) || serializer.stringify(hit) === text;
  } catch {
    return false; // Unlike that of the hit, it cannot be stored.
  }
}

/**
 * Waits until Redis has all commits that a run may have seen. False if that is not known.
 * @param {Sessions} sessions @param {Settings} settings @param {Load} load @param {boolean} hasFailed
 */
async function catchUp(sessions, { timeout }, { counted }, hasFailed) {
  // The error may have aborted the transaction of the only connection.
  if (hasFailed && !sessions.mayHaveSpare(counted)) return sleep(Math.min(timeout, BLIND_WAIT), true);
  let hasCaughtUp = false;
  await sessions.withSpare(counted, (session) => session?.turn(sessions, async () => {
    hasCaughtUp = (await session.wire.query(CAUGHT_UP, [`${timeout} ms`])).rows[0]?.ok;
  })).catch((error) => sessions.monitor.warn('a hit could not be verified', error));
  return hasCaughtUp;
}

/**
 * Does the entry in this reply outlast all commits that a run may have seen? False if that is not known.
 * @param {Gateway} gateway @param {Sessions} sessions @param {Server} server @param {Load} load @param {any[]} reply
 * @param {boolean} hasFailed Whether the run has thrown.
 */
async function isStillGood(gateway, sessions, server, load, reply, hasFailed) {
  const isStillThere = async () => {
    const now = await gateway.fcall(server, 'mlc_peek', [load.key], server.namespace);
    return [0, 1, 2, 3].every((at) => now[at] === reply[at]);
  };
  return await isStillThere() && await catchUp(sessions, gateway.settings, load, hasFailed) && isStillThere();
}

/**
 * Runs a function although it has a hit, and reports if that differs while its entry is still good.
 * @template T @param {Recorder} recorder @param {Gateway} gateway @param {Load} load @param {Job<T>} job
 * @param {{server: Server, reply: any[], value: T, remove: () => unknown}} hit
 */
async function verify(recorder, gateway, load, job, { server, reply, value, remove }) {
  load.applied = reply[4];
  const running = job.produce(load);
  const [result] = await Promise.allSettled([running]);
  const cause = result.status === 'rejected' ? result.reason : undefined;
  if (cause instanceof Mismatch) throw cause; // An inner function has been reported.
  if (result.status === 'fulfilled' && isSame(value, result.value, job.serializer)) {
    recorder.pass(load.label, 'verified');
  } else if (await outside(() => isStillGood(gateway, recorder.sessions, server, load, reply, result.status === 'rejected'))) {
    await remove();
    recorder.pass(load.label, 'differs', DIFFERS);
    if (recorder.settings.verify === 'raise') throw new Mismatch(`${load.label}: ${DIFFERS}`, { cause });
    recorder.settings.onWarning(`${load.label}: ${DIFFERS}`);
  } else {
    recorder.pass(load.label, 'too_old');
  }
  return running;
}

module.exports = { verify };
