'use strict';
// Copies of strong keys, kept under a hold.
//
// A hold is PostgreSQL's promise that, until a certain time, no strong commit of a key that
// this process has read goes through before the process has dropped its copy and said so.
// Grants and invalidations come numbered on one channel. If a number is missing, the link
// fails or the time runs out, the hold is over for good, and a new one begins empty.
//
// Each hit looks at the time itself, since a blocked event loop runs no timer. Node has no
// fast clock that counts suspend and cannot be set, so a hold must be good by two clocks: the
// steady one, which stands still in suspend, and the wall clock, which does not.
const { randomUUID } = require('node:crypto');
const { hostname } = require('node:os');
const { performance } = require('node:perf_hooks');
const { setTimeout: sleep } = require('node:timers/promises');
const { evict } = require('./lines');
const { messageOf } = require('./redis');

/** @import { Redis } from './redis' */
/** @typedef {{value: string | null, version: string, expires: number}} Held */

const FIRST_GRANT = 5000; // ms after which a channel that has brought no grant is given up

/** What is kept under one name in the directory. */
class Hold {
  id = randomUUID();
  until = 0;
  wallUntil = 0;
  /** Of the last grant. */
  length = 0;
  /** The number of the last message. */
  heard = 0;
  over = false;
  /** @type {Map<string, Held>} */
  copies = new Map();
  /** @type {Map<string, object>} */
  tickets = new Map();
  wake = () => {};

  /** @param {string} namespace @param {number} size */
  constructor(namespace, size) {
    this.namespace = namespace;
    this.size = size;
  }

  /** @param {number} now */
  lasts(now) {
    return now < this.until && Date.now() < this.wallUntil;
  }

  /** @param {string} key */
  hit(key) {
    const copy = this.copies.get(key);
    if (copy === undefined) return undefined;
    const now = performance.now();
    return now < copy.expires && this.lasts(now) ? copy : undefined;
  }

  /**
   * Is taken before Redis is asked, since an invalidation may overtake the answer.
   * @param {string} key
   */
  ticket(key) {
    const ticket = this.tickets.get(key) ?? {};
    this.tickets.set(key, ticket);
    return ticket;
  }

  /** @param {string} key @param {object} ticket @param {Held | null} copy */
  redeem(key, ticket, copy) {
    if (this.tickets.get(key) !== ticket) return;
    this.tickets.delete(key);
    if (!copy || this.over) return;
    this.copies.set(key, copy);
    evict(this.copies, this.size);
  }

  drop(keys = [...this.copies.keys(), ...this.tickets.keys()]) {
    for (const key of keys) {
      this.copies.delete(key);
      this.tickets.delete(key);
    }
  }

  end() {
    this.over = true;
    this.drop();
    this.wake();
  }

  /** Acts on a message. Tells whether it is to be acknowledged. @param {string} message */
  hear(message) {
    const [, number, word, rest] = /^(\d+) (\w+) ?(.*)$/s.exec(message) ?? [];
    if (Number(number) !== ++this.heard || (this.until && !this.lasts(performance.now()))) {
      this.end();
    } else if (word === 'hold') {
      const [asked, wallAsked, length] = rest.split(/[_ ]/).map(Number);
      if (!this.length) this.wake(); // The pause until the next question may be too long.
      this.length = length;
      this.until = Math.max(this.until, asked + length);
      this.wallUntil = wallAsked + this.until - asked;
    } else if (word === 'drop' || word === 'all') {
      this.drop(word === 'drop' ? rest.split('\n') : undefined);
      return true;
    } else {
      this.end();
    }
    return false;
  }

  /** Waits for so long, or until the hold ends. @param {number} ms @returns {Promise<void>} */
  pause(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, this.over ? 0 : Math.max(ms, 0));
      this.wake = () => resolve(clearTimeout(timer));
    });
  }
}

/** Keeps one hold after the other for this process. */
class Holder {
  hold = new Hold('', 0);
  #namespace = '';
  #closed = false;
  #complaint = '';
  /** @type {Promise<void> | undefined} */
  #running;

  /** @param {Redis} redis @param {import('./options').Settings} settings */
  constructor(redis, settings) {
    this.redis = redis;
    this.settings = settings;
  }

  /** @param {string} namespace */
  keepRunning(namespace) {
    this.#namespace = namespace;
    this.#running ??= this.#run();
  }

  async close() {
    this.#closed = true;
    this.hold.end();
    await this.#running;
  }

  async #run() {
    while (!this.#closed) {
      const hold = this.hold = new Hold(this.#namespace, this.settings.nearSize);
      try {
        await this.redis.withLink(async (link) => {
          link.onEnd(() => hold.end());
          await link.subscribe(`mlc:near:${hold.id}`, this.#listener(hold));
          await this.#keep(hold);
        });
      } catch (error) {
        this.#complain(messageOf(error));
      }
      hold.end();
      // This spares the writers their wait. If it fails, the hold runs out by itself.
      await this.#call('mlc_near_leave', hold).catch(() => {});
      if (!hold.until && !this.#closed) await sleep(250);
    }
  }

  /** Messages that arrive together get one acknowledgement. @param {Hold} hold */
  #listener(hold) {
    let owed = false;
    const acknowledge = async () => {
      owed = false;
      try {
        if (!hold.over && Number(await this.#call('mlc_near_ack', hold, hold.heard))) return;
      } catch (error) {
        this.#complain(messageOf(error));
      }
      hold.end();
    };
    return (/** @type {string} */ message) => {
      if (!hold.hear(message) || owed) return;
      owed = true;
      queueMicrotask(acknowledge);
    };
  }

  /** Asks for grants until the hold is over. @param {Hold} hold */
  async #keep(hold) {
    const name = `${hostname().slice(0, 50)}:${process.pid}`;
    const giveUp = performance.now() + FIRST_GRANT;
    let answer = [];
    while (!hold.over && performance.now() < (hold.until || giveUp)) {
      const asked = Math.floor(performance.now());
      answer = await this.#call('mlc_near_ask', hold, hold.heard, `${asked}_${Date.now()}`, name);
      if (answer[0] !== 'asked' && answer[0] !== 'wait') break;
      await hold.pause(asked + (hold.length / 3 || 100) - performance.now());
    }
    if (hold.until) this.#complaint = '';
    else if (answer.length > 1) this.#complain(answer[1]);
  }

  /** @param {string} name @param {Hold} hold @param {(string | number)[]} args */
  #call(name, hold, ...args) {
    return this.redis.fcall(name, [], hold.namespace, hold.id, ...args);
  }

  /** @param {string} why */
  #complain(why) {
    if (why === this.#complaint || this.#closed) return;
    this.#complaint = why;
    this.settings.onWarning(`the near cache cannot hold strong keys: ${why}`);
  }
}

exports.Hold = Hold;
exports.Holder = Holder;
