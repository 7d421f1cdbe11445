'use strict';
// Tells a vary, key or scope that gives the time from one that its caller has changed.

const CLOCKS = ['Date', 'performance', 'Temporal'];

/** The clocks are watched only during this one call, and keep their values. @param {() => unknown} give */
function namesClock(give) {
  let isNamed = false;
  /** @type {PropertyDescriptorMap} */
  const originals = {};
  for (const name of CLOCKS) {
    const clock = Reflect.get(globalThis, name);
    const original = Object.getOwnPropertyDescriptor(globalThis, name);
    if (!original?.configurable) continue;
    originals[name] = original;
    Object.defineProperty(globalThis, name, {
      get() {
        isNamed = true;
        return clock;
      },
    });
  }
  try {
    give();
  } finally {
    Object.defineProperties(globalThis, originals);
  }
  return isNamed;
}

/**
 * May its value change while no other code runs? False if it fails.
 * @param {() => unknown} give @param {(value: unknown) => string} spell
 */
function changesByItself(give, spell) {
  try {
    if (namesClock(give)) return true;
    // It may have kept a reference to a clock, as `vary: Date.now` does.
    const before = spell(give());
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    return spell(give()) !== before;
  } catch {
    return false;
  }
}

module.exports = { changesByItself };
