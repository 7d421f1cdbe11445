'use strict';
// The part of a session's state that goes into a key. PostgreSQL stores nothing under a key that
// lacks a setting on which the value depends, and names that setting.
const { evict } = require('./lines');
const values = require('./values');

/** @typedef {{settings: Map<string, string>, own: string}} Declared */

const MAX_SOURCES = 10000;
const SETTINGS = /\.|^(?:role|search_path|session_authorization|timezone|datestyle|intervalstyle)$/i;

/** In a plain object, the names of settings are settings. All else is the application's own. @param {any} scope @returns {Declared} */
function declare(scope) {
  const settings = new Map();
  if (scope === undefined || scope === null) return { settings, own: '' };
  if (Object.getPrototypeOf(scope) !== Object.prototype) return { settings, own: values.stringify(scope) };
  const own = [];
  for (const [name, value] of Object.entries(scope)) {
    if (!SETTINGS.test(name)) {
      own.push([name, value]);
    } else if (/[=\0]/.test(name) || Object(value) === value || String(value).includes('\0')) {
      throw new TypeError(`the setting ${name} in scope must have a plain name, and text or a number as its value`);
    } else {
      settings.set(name.toLowerCase(), String(value ?? ''));
    }
  }
  if (!settings.get('role')) settings.delete('role');
  return { settings, own: own.length > 0 ? values.stringify(Object.fromEntries(own)) : '' };
}

class Claims {
  #always = new Set(['id', 'role', 'session_authorization', 'search_path', 'timezone']);
  /** The further names for each statement or function. @type {Map<string, Set<string>>} */
  #needed = new Map();

  /** @param {string} source @param {string} name One that begins with "+" concerns all sources. */
  learn(source, name) {
    if (name[0] === '+') this.#always.add(name.slice(1));
    else this.#needed.set(source, (this.#needed.get(source) ?? new Set()).add(name));
    evict(this.#needed, MAX_SOURCES);
  }

  /** @param {string} source @param {Map<string, string>} state @param {Map<string, string>} declared By a function's scope. */
  of(source, state, declared = new Map()) {
    const needed = this.#needed.get(source);
    const names = new Set([...this.#always, ...needed ?? [], ...needed?.has('*') ? state.keys() : [], ...declared.keys()]);
    return [...names].sort().map((name) => (declared.has(name) ? `${name}=${declared.get(name)}` : `${name}:${state.get(name) ?? ''}`));
  }
}

module.exports = { Claims, declare };
