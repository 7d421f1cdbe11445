'use strict';
// A consumer's own connection to the master that has the stream, so that neither its waits nor
// its wide rows hold up the application. It is opened when a command needs it.
const { setTimeout: sleep } = require('node:timers/promises');
const { Redis, messageOf } = require('./redis');
const { STREAM } = require('./stream');

const POLL = 100; // ms, in place of a wait in Redis

class StreamLink {
  /** @type {Redis | null} */
  #link = null;
  #shared;

  /** @param {Redis} shared The application's client. */
  constructor(shared) {
    this.#shared = shared;
    /** How many ms the next replies may take. */
    this.timeout = shared.timeout;
  }

  /** @param {(string | number)[]} command */
  async send(command) {
    if (!this.#link) {
      const master = await this.#shared.master(STREAM);
      if (master && !master.duplicate) return this.#sendShared(command); // a pool of node-redis
      // The timer of a command keeps the process alive.
      this.#link = (await this.#shared.openLink(master)).unref();
    }
    this.#link.timeout = this.timeout;
    try {
      return await this.#link.send(command);
    } catch (error) {
      if (!/^(MOVED|ASK) /.test(messageOf(error))) throw error;
      if (messageOf(error).startsWith('MOVED')) await this.hangUp();
      return this.#sendShared(command); // The driver follows the redirection, and learns from it.
    }
  }

  /** @param {(string | number)[]} command */
  async #sendShared(command) {
    const block = command.indexOf('BLOCK');
    if (block >= 0) await sleep(POLL);
    const atOnce = block < 0 ? command : [...command.slice(0, block), ...command.slice(block + 2)];
    return new Redis(this.#shared.client, this.timeout).send(atOnce, STREAM);
  }

  /** A command that is under way fails. */
  async hangUp() {
    const link = this.#link;
    this.#link = null;
    await link?.disconnect();
  }
}

module.exports = { StreamLink };
