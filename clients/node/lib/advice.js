'use strict';
// Tells the programmer of an option that the program should set.

const told = new Set();

/** Says it once. It is no failure, so it does not go to onWarning. @param {string} message */
function advise(message) {
  if (!told.has(message)) process.emitWarning(message, 'MlcacheWarning');
  told.add(message);
}

module.exports = { advise };
