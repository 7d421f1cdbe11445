'use strict';
// Tells a vary, key or scope that gives the time from one that its caller has changed.

/** @type {[object, string[]][]} */
const CLOCKS = [[globalThis, ['Date', 'performance', 'Temporal']], [process, ['hrtime', 'uptime']]];

/**
 * The clocks are watched only during this one call, and keep their values.
 * @param {() => unknown} give @param {object} owner @param {string[]} names The properties of `owner` that are clocks.
 */
function namesClock(give, owner, names) {
  let isNamed = false;
  /** @type {PropertyDescriptorMap} */
  const originals = {};
  for (const name of names) {
    const clock = Reflect.get(owner, name);
    const original = Object.getOwnPropertyDescriptor(owner, name);
    if (!original?.configurable) continue;
    originals[name] = original;
    Object.defineProperty(owner, name, {
      get() {
        isNamed = true;
        return clock;
      },
    });
  }
  try {
    give();
  } finally {
    Object.defineProperties(owner, originals);
  }
  return isNamed;
}

/**
 * May its value change while no other code runs? False if it fails.
 * @param {() => unknown} give @param {(value: unknown) => string} spell
 */
function changesByItself(give, spell) {
  try {
    if (CLOCKS.some(([owner, names]) => namesClock(give, owner, names))) return true;
    // It may have kept a reference to a clock, as `vary: Date.now` does.
    const before = spell(give());
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    return spell(give()) !== before;
  } catch {
    return false;
  }
}

module.exports = { changesByItself };
