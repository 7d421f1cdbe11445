'use strict';
// One cache of history.py: reader.js ioredis|node-redis SENTINEL-PORT KEYS FLAW.
// It prints what reader.py prints.
const { setTimeout: sleep } = require('node:timers/promises');
const { Pool } = require('pg');
const { Cache } = require('../../../clients/node');
const { Hold } = require('../../../clients/node/lib/holder');
const { connect } = require('./sentinel');

const [kind, port, count, flaw] = process.argv.slice(2);
const keys = Array.from({ length: Number(count) }, (_, n) => `account:${n}`);
const BURST_NS = BigInt(process.env.MLC_BURST) * 1_000_000n;
const now = process.hrtime.bigint;
console.log = console.error; // node-redis prints failed connections, which are not for the record
let own = 0;
let blocked = 0;

const { hit } = Hold.prototype;
Hold.prototype.hit = function (key) {
  const copy = flaw === 'clock' ? this.copies.get(key) : hit.call(this, key);
  if (copy) own++;
  return copy;
};
if (flaw === 'drop') Hold.prototype.drop = () => {};
process.on('SIGUSR2', () => { blocked = 1500; }).on('SIGHUP', () => { blocked = 300; });

async function burst(cache) {
  const [runs, latest, stop] = [[], [], now() + BURST_NS];
  let reads = own = 0;
  try {
    while (now() < stop) {
      for (let n = 0; n < keys.length; n++, reads++) {
        const start = now();
        const value = await cache.get(keys[n]);
        const span = [start, now()];
        if (latest[n]?.value !== value) runs.push(latest[n] = { n, value, first: span });
        latest[n].last = span;
      }
    }
  } finally {
    const lines = runs.flatMap(({ n, value, first, last }) =>
      [first, last].map((span) => `r ${n} ${JSON.parse(value).n} ${span.join(' ')}\n`));
    process.stdout.write(`${lines.join('')}n ${reads} ${own}\n`);
  }
}

async function main() {
  const pool = new Pool({ max: 1 }).on('error', () => {});
  const cache = new Cache(await connect(kind, port), pool, { hold: true, timeout: 2000, retryAfter: 200 });
  for (;;) {
    if (blocked) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blocked);
    blocked = 0;
    await burst(cache).catch((error) => {
      // Only a crash of PostgreSQL may fail a read.
      if (!/^57P|^E[A-Z]+ |Connection terminated/.test(`${error.code} ${error.message}`)) throw error;
      return sleep(200);
    });
    await sleep(50);
  }
}

main();
