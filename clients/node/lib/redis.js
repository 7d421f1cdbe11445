'use strict';
// One way to talk to ioredis and node-redis. Both hold commands back for as long as Redis is
// away, so every command gets a deadline here.
const { slot } = require('./keys');

/** A reply of RESP2 or RESP3 as arrays, strings and numbers. @param {any} reply @returns {any} */
function plain(reply) {
  if (reply === null || typeof reply !== 'object') return reply;
  if (Array.isArray(reply)) return reply.map(plain);
  if (Buffer.isBuffer(reply)) return reply.toString();
  return plain((reply instanceof Map ? [...reply] : Object.entries(reply)).flat());
}

/** @param {unknown} error */
const messageOf = (error) => (error instanceof Error && error.message) || String(error);

/** Redis' own errors begin with a code. @param {unknown} error */
const isReply = (error) => /^[A-Z]{3,} /.test(messageOf(error));

/** Has ioredis' option commandTimeout ended the wait? @param {unknown} error */
const isDriverTimeout = (error) => messageOf(error) === 'Command timed out';

/** After so many ms without an answer, a connection may be dead. */
const IDLE_AFTER = 100;

/** A command that ACLs let every reader send, unlike PING. */
const PROBE = ['time'];

/**
 * The database that a client of ioredis has selected. While it reconnects, prevCondition has
 * the one that it will select again.
 * @param {any} client @returns {number}
 */
const databaseOf = (client) => (client.prevCondition ?? client.condition)?.select ?? client.options.db;

/** Redis has not answered in time. */
class Silence extends Error {}

class Redis {
  #onEnd = () => {};
  #peeksReadOnly = false; // ACLs may allow only one of FCALL and FCALL_RO.
  /** Those of mlcache's servers, once PostgreSQL has been asked. @type {string[] | undefined} */
  databaseNumbers;
  /** Is this a link that may be in another database than the application's connection? */
  isGuess = false;

  /** @param {any} client null if there is none @param {number} timeout */
  constructor(client, timeout) {
    if (client !== null && typeof client?.sendCommand !== 'function') {
      throw new TypeError('redis must be a client of ioredis or node-redis, or null');
    }
    if (client?.options?.keyPrefix) {
      throw new TypeError('a client with a keyPrefix would read keys that nobody invalidates');
    }
    this.client = client;
    this.timeout = timeout;
    this.isIoredis = typeof client?.call === 'function';
    this.isCluster = client !== null && (Boolean(client.isCluster) || 'getSlotMaster' in client);
    this.keepsOrder = client !== null && !('totalClients' in client); // A pool of node-redis does not.
    // node-redis does not tell which database select() has chosen.
    this.hidesDatabase = !this.isIoredis && !this.isCluster;
  }

  /** @param {string} name @param {string[]} keys @param {(string | number)[]} args */
  async fcall(name, keys, ...args) {
    const call = [name, keys.length, ...keys, ...args];
    const readOnly = name === 'mlc_peek' && this.#peeksReadOnly;
    try {
      return await this.send([readOnly ? 'fcall_ro' : 'fcall', ...call], keys[0]);
    } catch (error) {
      if (name !== 'mlc_peek' || !messageOf(error).startsWith('NOPERM')) throw error;
    }
    const reply = await this.send([readOnly ? 'fcall' : 'fcall_ro', ...call], keys[0]);
    this.#peeksReadOnly = !readOnly;
    return reply;
  }

  /**
   * @param {(string | number)[]} command
   * @param {string} [key] by which a cluster's client finds the master
   */
  async send(command, key) {
    return plain(await this.#inTime(this.#dispatch(command.map(String), key)));
  }

  /**
   * Sends commands on one connection to the key's master. A reply may be an error of Redis.
   * @param {string} key @param {string[][]} commands @returns {Promise<any[]>}
   */
  async pipeline(key, commands) {
    const link = new Redis(await this.master(key), this.timeout);
    return this.#inTime(Promise.all(commands.map((command) => link.#dispatch(command).then(
      plain, (/** @type {unknown} */ error) => (isReply(error) ? error : Promise.reject(error))))));
  }

  /** Names the master that has the key, as far as the driver knows. @param {string} key */
  masterName(key) {
    const { client } = this;
    if (!this.isCluster) return '';
    return String(this.isIoredis ? client.slots[slot(key)]?.[0] : client.slots?.[slot(key)]?.master.address);
  }

  /** For a command without keys. @param {(string | number)[]} command @param {string} key */
  async sendToMaster(command, key) {
    return new Redis(await this.master(key), this.timeout).send(command);
  }

  /** What changes when the driver replaces its connection to the key's master. @param {string} key */
  async connectionTo(key) {
    const master = await this.master(key);
    return this.isIoredis ? master?.stream : master;
  }

  /** Waits for the key's master to answer, for as long as the driver does. @param {string} key */
  async awaitAnswer(key) {
    await new Redis(await this.master(key), this.timeout).#dispatch(PROBE);
  }

  /** @param {string[]} args @param {string} [key] */
  #dispatch(args, key) {
    const { client } = this;
    if (this.isIoredis) return client.call(...args);
    if ('getSlotMaster' in client) return client.sendCommand(key, false, args);
    if ('getSentinelNode' in client) return client.sendCommand(false, args);
    return client.sendCommand(args);
  }

  /** @param {Promise<unknown>} answer */
  #inTime(answer) {
    return new Promise((resolve, reject) => {
      // After a blocked event loop, timers run before an answer that has long been there is read.
      const timer = setTimeout(() => setImmediate(
        reject, new Silence(`Redis did not answer within ${this.timeout} ms`)), this.timeout);
      answer.then(resolve, (error) => reject(isDriverTimeout(error) ? new Silence(messageOf(error)) : error))
        .finally(() => clearTimeout(timer));
    });
  }

  /**
   * Lends a connection of its own to work that blocks it.
   * @param {(link: Redis) => Promise<void>} work
   */
  async withLink(work) {
    const link = await this.openLink(await this.master(''));
    try {
      await work(link);
    } finally {
      await link.disconnect();
    }
  }

  /** The driver's client for the one server that has the key. @param {string} key */
  async master(key) {
    const { client } = this;
    if ('getSlotMaster' in client) {
      return this.#inTime(Promise.resolve(client.nodeClient(client.getSlotMaster(slot(key)))));
    }
    if ('getSentinelNode' in client) {
      // No public call tells with which options a Sentinel client reaches its master.
      return this.#inTime(client._execute(false, (/** @type {unknown} */ master) => master));
    }
    if (!client.isCluster) return client;
    if (client.status !== 'ready') await this.send(['ping']);
    return client.nodes().find((/** @type {any} */ { options }) =>
      `${options.host}:${options.port}` === client.slots[slot(key)]?.[0]);
  }

  /** Asks some node of a cluster who has the key, since its last master may be silent. @param {string} key */
  findMaster(key) {
    const { client } = this;
    if (this.isIoredis) return this.#inTime(new Promise((resolve) => { client.refreshSlotsCache(resolve); }));
    // This name is in the key's slot, and the ACLs of every reader cover it.
    return this.send(['get', `mlc:state:{${key}}`]);
  }

  /**
   * Opens a link: another connection to a master, which never reconnects. The drivers' duplicate()
   * does not copy the database that select() has chosen.
   * @param {any} master
   */
  async openLink(master) {
    if (!master?.duplicate) throw new Error('the driver has no client for the master');
    const client = master.duplicate(this.isIoredis
      ? { lazyConnect: true, retryStrategy: null, db: databaseOf(master) }
      : { socket: { ...master.options?.socket, reconnectStrategy: false } });
    const link = new Redis(client, this.timeout);
    // The commands under way fail with the error.
    client.on('error', () => link.#onEnd()).on('end', () => link.#onEnd());
    try {
      await this.#inTime(client.connect());
      if (this.hidesDatabase) await link.#guessDatabase(this.databaseNumbers ?? []);
    } catch (error) {
      await link.disconnect();
      throw error;
    }
    return link;
  }

  // The methods below are for links.

  /** If no server uses the database in the options, the application must have selected another. @param {string[]} numbers */
  async #guessDatabase(numbers) {
    this.isGuess = numbers.length > 0 && !numbers.includes(String(this.client.options?.database ?? 0));
    if (this.isGuess && numbers.length === 1) await this.send(['select', numbers[0]]);
  }

  /** @param {() => void} listener */
  onEnd(listener) {
    this.#onEnd = listener;
  }

  /** @param {string} channel @param {(message: string) => void} listener */
  subscribe(channel, listener) {
    const { client } = this;
    if (!this.isIoredis) return this.#inTime(client.subscribe(channel, listener));
    client.on('message', (/** @type {string[]} */ ...args) => listener(args[1]));
    return this.#inTime(client.subscribe(channel));
  }

  /** Lets the process end while the link is idle. */
  unref() {
    (this.isIoredis ? this.client.stream : this.client).unref();
    return this;
  }

  /** Ends the link when the commands under way have had their answers, or their time. */
  async retire() {
    this.#onEnd();
    await Promise.allSettled([this.send(['ping'])]);
    await this.disconnect();
  }

  async disconnect() {
    const { client } = this;
    if (this.isIoredis || client.isOpen) await (client.destroy ?? client.disconnect).call(client);
  }
}

exports.IDLE_AFTER = IDLE_AFTER;
exports.PROBE = PROBE;
exports.Redis = Redis;
exports.Silence = Silence;
exports.isDriverTimeout = isDriverTimeout;
exports.isReply = isReply;
exports.messageOf = messageOf;
