'use strict';
// The bounded store of a near cache.
//
// The relay changes an entry in Redis first and tells of it afterwards. So a reader takes a
// ticket before it asks Redis, a removal voids the ticket, and only an answer whose ticket is
// still good is kept.

/**
 * A key's place. Until it has a copy, it is the ticket of the reads under way.
 * @template T
 * @typedef {{tags: readonly string[], expires: number, size: number, copy?: T}} Line
 */

const SHARE = 8; // One copy takes at most this part of the room.
const AFTER_EVICTION = 0.95;

/**
 * The oldest go in a batch, since finding a Map's first key steps over all deleted ones.
 * @param {Map<string, unknown>} map @param {number} size @param {(key: string) => void} drop
 */
function evict(map, size, drop = (key) => map.delete(key), used = () => map.size) {
  if (used() <= size) return;
  for (const key of map.keys()) {
    if (used() <= Math.ceil(size * AFTER_EVICTION)) break;
    drop(key);
  }
}

/** @template T */
class Lines {
  /** @type {Map<string, Line<T>>} */
  #lines = new Map();
  /** @type {Map<string, Set<string>>} */
  #tagged = new Map();
  #used = 0;

  /** @param {number} most */
  constructor(most, room = Infinity) {
    this.most = most;
    this.room = room;
  }

  /** The key's copy, or a ticket for one. @param {string} key @param {readonly string[]} tags */
  line(key, tags = []) {
    const line = this.#lines.get(key);
    return line && performance.now() < line.expires ? line : this.#put(key, { tags, expires: Infinity, size: 0 });
  }

  /** @param {string} key @param {Line<T>} ticket @param {T} copy @param {number} ttl @param {readonly string[]} tags */
  keep(key, ticket, copy, ttl, tags = [], size = 0) {
    if (this.#lines.get(key) === ticket && size * SHARE <= this.room) {
      this.#put(key, { tags, expires: performance.now() + ttl, size, copy });
    }
  }

  /** @param {Iterable<string>} keys */
  drop(keys = this.#lines.keys()) {
    for (const key of keys) this.#drop(key);
  }

  /** @param {string[]} tags */
  dropTagged(...tags) {
    for (const tag of tags) this.drop(this.#tagged.get(tag) ?? []);
  }

  /** @param {string} key @param {Line<T>} line */
  #put(key, line) {
    this.#drop(key);
    this.#lines.set(key, line);
    this.#used += line.size;
    for (const tag of line.tags) this.#tagged.set(tag, (this.#tagged.get(tag) ?? new Set()).add(key));
    evict(this.#lines, this.most, this.#drop);
    evict(this.#lines, this.room, this.#drop, () => this.#used);
    return line;
  }

  #drop = (/** @type {string} */ key) => {
    const line = this.#lines.get(key);
    for (const tag of line?.tags ?? []) {
      const keys = this.#tagged.get(tag);
      if (keys?.delete(key) && keys.size === 0) this.#tagged.delete(tag);
    }
    this.#used -= line?.size ?? 0;
    this.#lines.delete(key);
  };
}

const ANY_TAG = ''; // stands for tags whose names the reader does not know

exports.ANY_TAG = ANY_TAG;
exports.Lines = Lines;
exports.evict = evict;
