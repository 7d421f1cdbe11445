'use strict';
// The interface is documented in index.d.ts.
const { Cache } = require('./cache');
const { key } = require('./keys');
const { Deadlock, LockError, LockLost, LockTimeout } = require('./lock');

module.exports = { Cache, Deadlock, LockError, LockLost, LockTimeout, key };
