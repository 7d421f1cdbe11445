'use strict';
// One consumer of failover.py: follower.js ioredis|node-redis SENTINEL-PORT.
// It prints a line for each event.
const { Pool } = require('pg');
const { Cache } = require('../../../clients/node');
const { connect } = require('./sentinel');

const [kind, port] = process.argv.slice(2);
console.log = console.error; // node-redis prints failed connections

async function follow() {
  const cache = new Cache(await connect(kind, port), new Pool());
  for await (const event of cache.events('0')) process.stdout.write(`${event.key ?? event.op}\n`);
}

follow();
