'use strict';
// What some objects held at one moment, from which copies can be made later.
//
// It calls no getter, and never writes to the objects.
const { EventEmitter } = require('node:events');
const { isDate, isMap, isProxy, isSet } = require('node:util/types');

/** @typedef {{names: PropertyKey[], properties: PropertyDescriptor[], items: unknown[]}} State */

const MAX_OBJECTS = 32; // of one root, the nearest first
const MAX_ITEMS = 200; // of one object

/** The content of a Map, Set or Date. @param {any} object @returns {unknown[]} */
function itemsOf(object) {
  if (isMap(object)) return [...Map.prototype.entries.call(object)].flat();
  if (isSet(object)) return [...Set.prototype.values.call(object)];
  return isDate(object) ? [object.getTime()] : [];
}

/** Null for what has no content that we could copy, or too much. @param {any} value @returns {State | null} */
function stateOf(value) {
  if (typeof value !== 'object' || value === null || isProxy(value) || ArrayBuffer.isView(value)) return null;
  if (Array.isArray(value) && value.length > MAX_ITEMS) return null;
  if ((isMap(value) || isSet(value)) && value.size > MAX_ITEMS) return null;
  const names = Reflect.ownKeys(value);
  if (names.length > MAX_ITEMS) return null;
  return { names, properties: names.map((name) => Object.getOwnPropertyDescriptor(value, name) ?? {}), items: itemsOf(value) };
}

/** What an object holds. For a request or a connection, that leaves out its sockets and internals. @param {object} object @param {State} state */
function heldBy(object, { names, properties, items }) {
  const held = properties.map(({ value }) => value);
  if (!(object instanceof EventEmitter)) return [...held, ...items];
  return held.filter((value, at) => typeof names[at] === 'string' && !String(names[at]).startsWith('_') && !(value instanceof EventEmitter));
}

/** @param {State} state */
const contentOf = ({ names, properties, items }) => [...names, ...properties.map(({ value }) => value), ...items];

/** The methods of its class would throw on a copy. @param {object} object @returns {boolean} */
function hasPrivateFields(object) {
  const prototype = Object.getPrototypeOf(object);
  return prototype !== null && (/\.#\w|PrivateField|__privateGet/.test(String(prototype.constructor)) || hasPrivateFields(prototype));
}

/** @param {object} object @param {State} state */
function emptyCopy(object, { items }) {
  let copy = {};
  if (Array.isArray(object)) copy = [];
  else if (isMap(object)) copy = new Map();
  else if (isSet(object)) copy = new Set();
  else if (isDate(object)) copy = new Date(Number(items[0]));
  return Object.setPrototypeOf(copy, Object.getPrototypeOf(object));
}

class Snapshot {
  /** @type {Map<any, State>} */
  #states = new Map();

  /** @param {unknown[]} roots */
  constructor(roots) {
    for (const root of roots) {
      const limit = this.#states.size + MAX_OBJECTS;
      /** @type {any[]} */
      const queue = [root];
      for (const value of queue) {
        if (this.#states.size === limit) break;
        const state = this.#states.has(value) ? null : stateOf(value);
        if (!state) continue;
        this.#states.set(value, state);
        for (const held of heldBy(value, state)) if (typeof held === 'object') queue.push(held);
      }
    }
  }

  /** The objects that hold something else by now. @returns {object[]} */
  changed() {
    return [...this.#states].filter(([object, state]) => {
      const now = stateOf(object);
      const [before, after] = [contentOf(state), now && contentOf(now)];
      return before.length !== after?.length || before.some((each, at) => !Object.is(each, after[at]));
    }).map(([object]) => object);
  }

  /**
   * Copies these objects as they were, and those that hold them. Returns what gives the copy of a value, or else the value.
   * @param {object[]} objects @returns {(value: any) => any}
   */
  restore(objects) {
    const wanted = new Set(objects);
    const copies = new Map();
    for (const object of wanted) {
      if (hasPrivateFields(object)) continue;
      for (const [each, state] of this.#states) {
        if (each === object) copies.set(object, emptyCopy(object, state));
        else if (heldBy(each, state).includes(object)) wanted.add(each);
      }
    }
    const copyOf = (/** @type {unknown} */ value) => copies.get(value) ?? value;
    for (const [object, { names, properties, items }] of this.#states) {
      const copy = copies.get(object);
      if (!copy) continue;
      properties.forEach((property, at) => {
        Object.defineProperty(copy, names[at], 'value' in property ? { ...property, value: copyOf(property.value) } : property);
      });
      if (isSet(copy)) for (const item of items) Set.prototype.add.call(copy, item);
      if (isMap(copy)) for (let at = 0; at < items.length; at += 2) Map.prototype.set.call(copy, items[at], copyOf(items[at + 1]));
    }
    return copyOf;
  }
}

module.exports = { Snapshot };
