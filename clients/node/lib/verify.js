'use strict';
// Compares a hit with what its function gives now.
const { isDeepStrictEqual } = require('node:util');

/** @import { Gateway, Server } from './gateway' */
/** @import { Serializer } from './index' */
/** @import { Settings } from './options' */
/** @import { Sessions } from './sessions' */

const CAUGHT_UP = 'SELECT mlcache.wait_applied(mlcache.fill_version(), $1) AS ok WHERE NOT pg_catalog.pg_is_in_recovery()';
const DIFFERS = 'Its hit differs from what it gives now, although nothing that it has read has changed.'
  + ' It depends on something that its vary lacks, such as a tenant or the clock, or reads where that is not recorded.';

/** Compares the value as it would come back. @template T @param {T} hit @param {T} value @param {Serializer<T>} serializer */
function isSame(hit, value, serializer) {
  try {
    const text = serializer.stringify(value);
    return isDeepStrictEqual(hit, serializer.parse(text)) || serializer.stringify(hit) === text;
  } catch {
    return false; // Unlike that of the hit, it cannot be stored.
  }
}

/** Waits until Redis has all commits that a run may have seen. False if that is not known. @param {Sessions} sessions @param {Settings} settings */
async function catchUp(sessions, { timeout }) {
  let hasCaughtUp = false;
  await sessions.withSpare((session) => session?.turn(sessions, async () => {
    hasCaughtUp = (await session.wire.query(CAUGHT_UP, [`${timeout} ms`])).rows[0]?.ok;
  })).catch((error) => sessions.monitor.warn('a hit could not be verified', error));
  return hasCaughtUp;
}

/**
 * Does the entry in this reply outlast all commits that a run may have seen? False if that is not known.
 * @param {Gateway} gateway @param {Sessions} sessions @param {Server} server @param {string} key @param {any[]} reply
 */
async function isStillGood(gateway, sessions, server, key, reply) {
  const isStillThere = async () => {
    const now = await gateway.fcall(server, 'mlc_peek', [key], server.namespace);
    return [0, 1, 2, 3].every((at) => now[at] === reply[at]);
  };
  return await isStillThere() && await catchUp(sessions, gateway.settings) && isStillThere();
}

module.exports = { DIFFERS, isSame, isStillGood };
