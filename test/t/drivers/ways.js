// ways.js URL: sessions of node-postgres for test/t/lib/MlcWays.pm.
// Each line of the input is [verb, session, text], and is answered by [value, hit].
'use strict';

const { createInterface } = require('node:readline');
const { Redis } = require('ioredis');
const { DatabaseError, Pool } = require('pg');
const { Cache } = require('../../../clients/node');

const redis = new Redis(process.argv[2].replace('unix://', ''));
/** @type {Map<string, any>} by user */
const caches = new Map();
/** @type {Map<number, any>} */
const sessions = new Map();

/** @param {string} user */
async function open(user) {
  if (!caches.has(user)) {
    const pool = new Pool({ user, maxUses: 1 });
    caches.set(user, new Cache(redis, pool, { timeout: 60_000, lease: 60_000, retryAfter: 0 }));
  }
  const cache = caches.get(user);
  return { cache, client: await cache.pool().connect() };
}

/** @param {[string, number, string]} request */
async function answer([verb, session, text]) {
  if (verb === 'open') sessions.set(session, await open(text));
  const { cache, client } = sessions.get(session);
  const { hits } = cache.stats();
  if (verb === 'close') client.release(true);
  if (verb === 'run') await client.query({ text, cache: false });
  if (verb !== 'ask') return ['', false];
  const { rows } = await client.query(`SELECT ${text} AS t FROM public.one`);
  return [rows[0].t ?? '', cache.stats().hits > hits];
}

/** @param {unknown} error */
function failed(error) {
  if (!(error instanceof DatabaseError)) throw error;
  return ['ERROR', false];
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await answer(JSON.parse(line)).catch(failed)));
  }
  process.exit();
}

main();
