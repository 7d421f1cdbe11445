'use strict';
// The interface is documented in index.d.ts.
const { Cache } = require('./cache');
const { key } = require('./keys');
const { Deadlock, LockError, LockLost, LockTimeout } = require('./lock');
const { MergeUnknown } = require('./merge');

module.exports = { Cache, Deadlock, LockError, LockLost, LockTimeout, MergeUnknown, key };
