// On a logical subscriber, turns a position in the publisher's WAL into a version.
'use strict';

const { select } = require('./postgres');

const KEPT = 1000;
// mget() waits for the subscription, or raises SQLSTATE 55000.
const TRANSLATE = `(SELECT mlcache.fill_version()
FROM (SELECT count(*) FROM mlcache.mget('{}', min_version => $1)) arrived)`;

class Positions {
  /** @type {Map<string, string>} */
  #known = new Map();
  #database;

  /** @param {Parameters<typeof select>[0]} database */
  constructor(database) {
    this.#database = database;
  }

  /**
   * The same options, with a version of the subscriber in place of the position.
   * @template {import('./index').ReadOptions} T @param {T} options @returns {Promise<T>}
   */
  async translate(options) {
    const position = String(options.minVersion);
    let minVersion = this.#known.get(position);
    if (minVersion === undefined) {
      minVersion = String(await select(this.#database, TRANSLATE, position));
      if (this.#known.size >= KEPT) this.#known.clear();
      this.#known.set(position, minVersion);
    }
    return { ...options, minVersion };
  }
}

exports.Positions = Positions;
