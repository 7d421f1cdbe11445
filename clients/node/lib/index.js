'use strict';
// The interface is documented in index.d.ts.
const { Cache, MergeUnknown } = require('./cache');
const { key } = require('./keys');
const { Deadlock, LockError, LockLost, LockTimeout } = require('./lock');
const { Mismatch } = require('./monitor');

module.exports = { Cache, Deadlock, LockError, LockLost, LockTimeout, MergeUnknown, Mismatch, key };
