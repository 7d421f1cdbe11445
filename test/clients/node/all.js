'use strict';
// Runs the tests of this directory in one database.
require('./pool');
require('./driver');
require('./memoize');
require('./callers');
require('./vary');
require('./sharing');
require('./requests');
// After its notification on a foreign client, each new cache begins with a floor. So the tests
// that count outcomes come before it.
require('./sessions');
require('./libraries');
require('./subscriber');
require('./rig').main();
