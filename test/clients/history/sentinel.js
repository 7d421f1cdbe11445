'use strict';
// A driver's client for the sentinel of sentinel.py.

async function connect(kind, port) {
  const sentinels = [{ host: '127.0.0.1', port: Number(port) }];
  if (kind === 'ioredis') return new (require('ioredis').Redis)({ name: 'main', sentinels });
  const patient = { socket: { connectTimeout: 180_000 } };
  return require('redis').createSentinel({
    name: 'main', sentinelRootNodes: sentinels, nodeClientOptions: patient, sentinelClientOptions: patient,
  }).on('error', () => {}).connect();
}

module.exports = { connect };
