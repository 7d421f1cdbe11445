'use strict';
// Tells a program that was written for an earlier release what to add.

const told = new Set();

/** Says it once. It is no failure, so it does not go to onWarning. @param {string} message */
function advise(message) {
  if (!told.has(message)) process.emitWarning(message, 'MlcacheWarning');
  told.add(message);
}

module.exports = { advise };
