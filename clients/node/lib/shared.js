'use strict';
// The application's client of Redis, and the links that stand in for its connections.
//
// A load balancer may forget an idle connection, and the drivers keep one that has gone silent.
// It is not ours to close, so commands go over a link to the same master until it answers again.
// A connection that is reset is opened again by the driver, and the command is sent once more.
const { setTimeout: sleep } = require('node:timers/promises');
const { IDLE_AFTER, PROBE, Redis, Silence, isDriverTimeout, isReply, messageOf } = require('./redis');

class SharedRedis extends Redis {
  /** By the name of their master. @type {Map<string, Redis>} */
  #links = new Map();
  /** @type {Map<string, Promise<void>>} */
  #openings = new Map();
  #testedAt = -Infinity;
  #driver = new Redis(this.client, this.timeout);

  /** @param {(string | number)[]} command @param {string} [key] */
  send(command, key) {
    if (key === undefined && this.isCluster) return this.#driver.send(command); // to any node
    return this.#repeatAfterReset(key ?? '', (redis) => redis.send(command, key));
  }

  /** @param {string} key @param {string[][]} commands */
  pipeline(key, commands) {
    return this.#repeatAfterReset(key, (redis) => redis.pipeline(key, commands));
  }

  /** @param {(string | number)[]} command @param {string} key */
  sendToMaster(command, key) {
    return this.#repeatAfterReset(key, (redis) => redis.sendToMaster(command, key));
  }

  /**
   * For the calls of locks. They cannot do without Redis, and one that has met silence may yet
   * arrive after its repetition. So a connection that has been idle is tested first.
   * @param {(string | number)[]} command @param {string} key @param {number} timeout
   * @param {boolean} once Whether it must not be repeated even after a reset.
   */
  async sendTested(command, key, timeout, once) {
    if (performance.now() >= this.#testedAt + IDLE_AFTER) {
      // The command meets an error that lasts.
      await this.sendToMaster(PROBE, key).catch(() => Promise.all(
        [this.#openings.get(this.masterName(key)), this.#probeIdleClients()]));
    }
    // Redis grants a lock in any database, so a wrong guess would give it a second holder.
    const send = (/** @type {Redis} */ { client, isGuess }) => (
      new Redis(isGuess ? this.client : client, timeout).send(command, key));
    try {
      return await (once ? this.#attempt(key, send) : this.#repeatAfterReset(key, send));
    } finally {
      this.#testedAt = performance.now();
    }
  }

  /**
   * Has later commands to the key's master use a new link. If that cannot be opened or ends,
   * they use the application's connection again.
   */
  reconnect(key = '') {
    const name = this.masterName(key);
    if (!this.#openings.has(name)) {
      this.#openings.set(name, this.#replaceLink(key, name).catch(() => {}).finally(() => this.#openings.delete(name)));
    }
    return this.#openings.get(name);
  }

  /** Closes what reconnect() has opened. */
  async close() {
    await Promise.all(this.#openings.values());
    await Promise.all([...this.#links.values()].map((link) => link.retire()));
  }

  /** A pool of node-redis gets no link, but it does not lend a connection that owes an answer. */
  #probeIdleClients() {
    return Promise.allSettled(Array.from({ length: this.client.idleClients ?? 0 }, () => this.#driver.send(PROBE)));
  }

  /** @param {string} key @param {string} name */
  async #replaceLink(key, name) {
    const link = (await this.openLink(await this.master(key))).unref();
    const old = this.#links.get(name);
    link.onEnd(() => { if (this.#links.get(name) === link) this.#links.delete(name); });
    this.#links.set(name, link);
    await old?.retire();
  }

  /**
   * A master that Sentinel has deposed goes on granting locks. node-redis leaves it, and so must
   * the link. A link of ioredis asks the sentinels itself.
   * @param {string} key
   */
  #currentLink(key) {
    const link = this.#links.get(this.masterName(key));
    if (!link || !('getSentinelNode' in this.client)) return link;
    const [master, { host, port }] = [this.client.getMasterNode(), link.client.options.socket];
    if (master && master.host === host && master.port === port) return link;
    link.retire();
    return undefined;
  }

  /** @template T @param {string} key @param {(redis: Redis) => Promise<T>} work */
  async #repeatAfterReset(key, work) {
    try {
      return await this.#attempt(key, work);
    } catch (error) {
      if (isReply(error) || error instanceof Silence) throw error;
      return this.#attempt(key, work);
    }
  }

  /** @template T @param {string} key @param {(redis: Redis) => Promise<T>} work @returns {Promise<T>} */
  async #attempt(key, work) {
    const link = this.#links.size > 0 ? this.#currentLink(key) : undefined;
    try {
      return await work(link ?? this.#driver);
    } catch (error) {
      if (error instanceof Silence) this.#avoid(key, link);
      // The driver follows a redirection, and learns from it.
      if (link && /^(MOVED|ASK) /.test(messageOf(error))) return work(this.#driver);
      throw error;
    }
  }

  /** @param {string} key @param {Redis | undefined} silent A link, or else the application's connection. */
  #avoid(key, silent) {
    const name = this.masterName(key);
    if (this.#links.get(name) !== silent || this.#openings.has(name)) return; // It is being avoided.
    this.reconnect(key);
    if (!silent) this.#returnToDriver(key, name);
  }

  /**
   * Only the driver follows a failover, so the link goes as soon as the application's connection
   * has ended, or answers promptly. One that answers late may be busy with the application's
   * blocking commands, and would hold up the next read.
   * @param {string} key @param {string} name
   */
  async #returnToDriver(key, name) {
    const silent = await this.#driver.connectionTo(key).catch(() => null);
    let isSlow;
    do {
      isSlow = await this.#isSlow(key, silent).catch(isDriverTimeout);
      await this.#openings.get(name);
    } while (isSlow && this.#links.has(name));
    await this.#links.get(name)?.retire();
  }

  /** Does the driver still have that connection, and answer late? @param {string} key @param {unknown} silent */
  async #isSlow(key, silent) {
    const asked = performance.now();
    await this.#driver.awaitAnswer(key);
    if (performance.now() < asked + this.timeout / 4) return false;
    if (await this.#driver.connectionTo(key) !== silent) return false;
    // The next probe must not slip in between two blocking commands.
    await sleep(this.timeout / 2, undefined, { ref: false });
    return true;
  }
}

exports.SharedRedis = SharedRedis;
