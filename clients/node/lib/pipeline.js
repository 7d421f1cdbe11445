'use strict';
// Reads of several keys in one round trip to each master.
//
// Calls of mlc_peek are answered without Lua where that is possible: MGET reads the entries and
// their guards, between two calls of mlc_look (src/redis/lua/hit.lua). Only mlc_peek notes a
// key that may have been evicted, so it is asked the next time for what MGET has missed.

/** @import { Server } from './gateway' */
/** @import { Redis } from './redis' */
/** @typedef {{name: string, keys: string[], args: (string | number)[]}} Call */

const KEYS_IN_AN_MGET = 500;
const MISSES_KEPT = 10000;
const LOOK_AGAIN_AFTER = 60000; // ms, where the ACLs or the library lack mlc_look
const ENTRY = /^([0-9a-f]{24})\|([0-9a-f]{24})\|\|(G[0-9a-f]*|)\|\|\|(?:@([^|]+))?\|$/;

/** The name of the key's guard, or null for a key that mlc_peek would refuse. @param {string} key */
function guardOf(key) {
  if (key === '' || key.startsWith('mlc:')) return null;
  if (!key.includes('}')) return `mlc:{${key}}`;
  const tagged = /^[^{]*\{[^}]+\}/.exec(key)?.[0];
  return !tagged || key.startsWith('state:') || (key[0] === '{' && tagged === key) ? null : `mlc:${key}`;
}

/**
 * What mlc_peek would answer, or null where it must be asked.
 * @param {string | null} value @param {string | null} guard
 * @param {string} applied @param {string} namespace
 */
function peekReply(value, guard, applied, namespace) {
  if (value === null || guard === null) return ['miss'];
  const entry = ENTRY.exec(guard);
  if (!entry || (entry[4] ?? namespace) !== namespace) return null;
  return ['hit', value, entry[1], entry[2], applied, entry[3]];
}

class Pipeline {
  #nextLook = 0;
  /** @type {Set<string>} */
  #missed = new Set();

  /** @param {Redis} redis */
  constructor(redis) {
    this.redis = redis;
  }

  /** Begins the looks, and returns them by call. @param {Server} server @param {Call[]} calls */
  looksFor(server, calls) {
    /** @type {Map<string, Call[]>} */
    const peeks = new Map();
    const mayLook = this.redis.keepsOrder && performance.now() >= this.#nextLook;
    for (const call of mayLook ? calls : []) {
      const { name, keys: [key], args } = call;
      if (name === 'mlc_peek' && args[0] === server.namespace && args[1] === 1 && guardOf(key)
        && !this.#missed.delete(key)) {
        const master = this.redis.masterName(key);
        if (!peeks.get(master)?.push(call)) peeks.set(master, [call]);
      }
    }
    if (this.#missed.size > MISSES_KEPT) this.#missed.clear();
    /** @type {Map<Call, Promise<Map<Call, unknown>>>} */
    const looks = new Map();
    for (const own of peeks.values()) {
      const look = own.length > 1 && this.#look(server, own);
      if (look) for (const call of own) looks.set(call, look);
    }
    return looks;
  }

  /** The replies that a look can give to peeks at one master. @param {Server} server @param {Call[]} calls */
  async #look({ namespace, cluster }, calls) {
    const [size, chunks, replies] = [cluster ? 1 : KEYS_IN_AN_MGET, /** @type {Call[][]} */ ([]), new Map()];
    for (let start = 0; start < calls.length; start += size) chunks.push(calls.slice(start, start + size));
    const look = ['fcall', 'mlc_look', '0', namespace];
    const mgets = chunks.map((chunk) =>
      ['mget', ...chunk.flatMap(({ keys: [key] }) => [key, String(guardOf(key))])]);
    const answers = await this.redis.pipeline(calls[0].keys[0], [look, ...mgets, look]).catch((error) => {
      // The driver mends its map of the slots only for commands that it routes itself.
      if (cluster) return [[]];
      throw error;
    });
    if (answers[0] instanceof Error) {
      this.#nextLook = performance.now() + LOOK_AGAIN_AFTER;
      return replies;
    }
    const [epoch, applied, ...prefixes] = answers[0];
    if (!epoch || answers.at(-1)[0] !== epoch) return replies;
    chunks.forEach((chunk, number) => {
      const values = answers[number + 1];
      for (const [at, call] of values instanceof Error ? [] : chunk.entries()) {
        if (!prefixes.some((/** @type {string} */ prefix) => call.keys[0].startsWith(prefix))) {
          replies.set(call, peekReply(values[2 * at], values[2 * at + 1], applied, namespace));
          if (replies.get(call)?.[0] === 'miss' && !values[2 * at + 1]?.includes('||A|')) this.#missed.add(call.keys[0]);
        }
      }
    });
    return replies;
  }
}

exports.Pipeline = Pipeline;
