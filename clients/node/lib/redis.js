'use strict';
// One way to talk to ioredis and node-redis. Both hold commands back for as long as Redis is
// away, so every command gets a deadline here.

/** A reply of RESP2 or RESP3 as arrays, strings and numbers. @param {any} reply @returns {any} */
function plain(reply) {
  if (reply === null || typeof reply !== 'object') return reply;
  if (Array.isArray(reply)) return reply.map(plain);
  if (Buffer.isBuffer(reply)) return reply.toString();
  return plain((reply instanceof Map ? [...reply] : Object.entries(reply)).flat());
}

/** @param {unknown} error */
const messageOf = (error) => (error instanceof Error && error.message) || String(error);

class Redis {
  #peeksReadOnly = false; // ACLs may allow only one of FCALL and FCALL_RO.

  /** @param {any} client @param {number} timeout */
  constructor(client, timeout) {
    if (typeof client?.sendCommand !== 'function') {
      throw new TypeError('redis must be a client of ioredis or node-redis');
    }
    if (client.options?.keyPrefix) {
      throw new TypeError('a client with a keyPrefix would read keys that nobody invalidates');
    }
    this.client = client;
    this.timeout = timeout;
    this.isIoredis = typeof client.call === 'function';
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
      const timer = setTimeout(
        () => reject(new Error(`Redis did not answer within ${this.timeout} ms`)), this.timeout);
      answer.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }

  /**
   * Lends a connection of its own to work that blocks it.
   * @param {(link: Redis) => Promise<void>} work
   */
  async withLink(work) {
    if (!this.client.duplicate) throw new TypeError('this kind of client cannot be duplicated');
    const client = this.isIoredis
      ? this.client.duplicate({ lazyConnect: true, retryStrategy: null })
      : this.client.duplicate({
        socket: { ...this.client.options?.socket, reconnectStrategy: false },
      });
    client.on('error', () => {}); // The command under way fails with it.
    try {
      await this.#inTime(client.connect());
      await work(new Redis(client, this.timeout));
    } finally {
      if (this.isIoredis || client.isOpen) await (client.destroy ?? client.disconnect).call(client);
    }
  }
}

module.exports = { Redis, messageOf };
