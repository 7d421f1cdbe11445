'use strict';
// Runs the tests of this directory in one database.
require('./pool');
require('./sessions');
require('./driver');
require('./memoize');
require('./callers');
require('./vary');
require('./requests');
require('./libraries');
require('./subscriber');
require('./rig').main();
