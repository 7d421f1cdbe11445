'use strict';
// Values under recordings in Redis: the hit, the lease, the fill, and why there was none.
// Memoized functions and cached statements both go through read().
const { setImmediate: nextTurn, setTimeout: sleep } = require('node:timers/promises');
const { Claims } = require('./claims');
const { openLoads, outside } = require('./context');
const { Copies } = require('./copies');
const { Load, digest } = require('./load');
const { evict } = require('./lines');
const { messageOf } = require('./redis');
const { lookAgain } = require('./requests');
const { Sessions } = require('./sessions');
const { GIVEN_BACK, Waiting, isLasting, keepAlive, newToken, usualPatience } = require('./waiting');

/** @import { Kept } from './copies' */
/** @import { Gateway, Server } from './gateway' */
/** @import { Request } from './load' */
/** @import { Serializer } from './index' */
/**
 * @template T
 * @typedef {object} Job
 * @property {(load: Load | null) => Promise<T>} produce Gets no load if nothing is to be cached.
 * @property {Serializer<T>} serializer
 * @property {boolean} standby Whether it reads from one, and so cannot fill.
 * @property {boolean} [storesAtOnce] Whether a key is stored before it has repeated.
 * @property {() => boolean} mayWait Whether it may wait for the load of another caller.
 * @property {() => Promise<boolean>} [confirm] Has the last word on a hit.
 */

const MAX_LABELS = 1000;
const MAX_REASONS = 20; // of one label
const MAX_LENGTH = 16e6; // A longer value would hold up the connection that all reads share.
const MAX_REFUSALS = 5000;
const REFUSAL_TIME = 60; // times retryAfter
const MAX_SEEN = 50000;
/** Outcomes, by the reply that came with a value. @type {Record<string, string>} */
const HITS = { near: 'near', hit: 'redis', busy: 'stale' };
const DEFAULT_LIFE = 3600 * 1000; // ms
const EPOCH_TTL = 24 * 3600 * 1000; // ms

/** @param {import('./options').Settings} settings */
const isDrawn = ({ verify }) => verify === 'raise' || (Number(verify) > 0 && Math.random() < Number(verify));

/** The relay removes this key when rights or definitions change, which ends all previous values. @param {Server} server */
const epochKey = ({ namespace }) => `#r:${namespace}:${'0'.repeat(32)}`;

/** Redis keeps no removed copy of a recorded value, so the client stores one. @param {Load} load @param {string} epoch */
const previousKey = ({ key }, epoch) => `${key}:${epoch}:previous`;

/** The digest shows an entry that is damaged or was made for another key. @param {Load} load @param {string} text */
function seal({ key, expires }, text) {
  const body = `${expires}\n${text}`;
  return `${digest(key + body)} ${body}`;
}

/**
 * Returns null for a payload that seal() did not make, or whose value cannot be read.
 * @template T @param {Load} load @param {unknown} payload @param {Serializer<T>} serializer
 */
function unseal({ key }, payload, serializer) {
  const [, check, body, expires, text] = /^(\w+) ((\w+)\n(.*))$/s.exec(String(payload)) ?? [];
  return check === digest(key + body) ? entryOf({ text, expires: Number(expires) }, serializer) : null;
}

/** @template T @param {Kept} kept @param {Serializer<T>} serializer */
function entryOf({ text, expires }, serializer) {
  try {
    return { value: serializer.parse(text), text, expires };
  } catch {
    return null;
  }
}

class Recorder {
  /** For each label, how often each reason kept a value out. @type {Map<string, Map<string, number>>} */
  #reasons = new Map();
  /** The sources whose last load was refused for good. @type {Map<string, {until: number, reason: string}>} */
  #refusals = new Map();
  /** The keys of the statements that this process has run. @type {Map<string, null>} */
  #seen = new Map();
  claims = new Claims();
  #copies;
  #gateway;

  /** @param {Gateway} gateway */
  constructor(gateway) {
    this.#gateway = gateway;
    this.#copies = new Copies(gateway);
    this.sessions = new Sessions(gateway);
    this.monitor = gateway.monitor;
    this.settings = gateway.settings;
  }

  uncached() {
    return Object.fromEntries([...this.#reasons].map(([label, counts]) => [label, Object.fromEntries(counts)]));
  }

  /** Counts a call whose value was not cached. @param {string} label @param {string} outcome */
  pass(label, outcome, reason = '') {
    this.monitor.tally(label, outcome);
    if (!reason) return;
    const counts = this.#reasons.get(label) ?? new Map();
    if (counts.size < MAX_REASONS || counts.has(reason)) counts.set(reason, (counts.get(reason) ?? 0) + 1);
    evict(this.#reasons.set(label, counts), MAX_LABELS);
  }

  /** Why a load of this source would be in vain, or empty. @param {string} source */
  refusalOf(source) {
    const refusal = this.#refusals.get(source);
    return refusal && performance.now() < refusal.until ? refusal.reason : '';
  }

  /** @template T @param {Server} server @param {Request} request @param {Job<T>} job @returns {Promise<T>} */
  async read(server, request, job) {
    const [load, token, outer] = [new Load(this, server, request), newToken(this.settings.lease), openLoads()];
    const mayFill = !job.standby && (job.storesAtOnce || this.#hasRepeated(load));
    const mayWait = () => !outer.some(({ key }) => key === load.key) && job.mayWait();
    const isDoubted = request.kind === 'function' && isDrawn(this.settings);
    const { reply, entry } = await outside(() => this.#find(server, load, mayFill ? token : '', { ...job, mayWait }, isDoubted));
    const verifies = isDoubted && reply[0] === 'hit';
    // Read before the load, so that a change of rights during it ends its copy.
    const epoch = load.stale && reply[0] === 'lease'
      ? await this.#command(['set', epochKey(server), token, 'nx', 'get', 'px', EPOCH_TTL]) ?? token : '';
    // Replies of Redis come in bunches. Prisma and DataLoader send what is asked for in one turn
    // as one statement, which would be recorded for the first caller only.
    if (request.kind === 'function' && (!entry || verifies || outer.length > 0)) await nextTurn();
    load.expires = entry?.expires ?? Date.now() + (load.ttl ?? DEFAULT_LIFE);
    for (const each of outer) each.include(load);
    if (entry && verifies) {
      const hit = { server, reply, value: entry.value, remove: () => this.#command(['unlink', load.key]) };
      return require('./verify').verify(this, this.#gateway, load, job, hit);
    }
    if (entry) {
      for (const each of outer) {
        if (reply[0] !== 'busy') each.used.add(load.key);
        else each.skip('It got the previous value of a function that it calls.');
      }
      this.monitor.tally(load.label, HITS[reply[0]]);
      return entry.value;
    }
    if (reply[0] !== 'lease') {
      const unleased = job.standby ? 'standby' : 'not_stored';
      this.pass(load.label, reply[0] === 'miss' ? unleased : reply[0]);
      return job.produce(null);
    }
    load.applied = reply[1];
    const stopRenewing = outside(() => keepAlive(this.#gateway, server, load.key, token, reply, this.#servesStale(server, load)));
    try {
      const value = await job.produce(load);
      await outside(() => this.#fill(server, load, token, epoch, () => job.serializer.stringify(value)));
      return value;
    } catch (error) {
      load.skip('It has thrown an error.');
      throw error;
    } finally {
      stopRenewing?.();
      const { source, reason, isHopeless } = load;
      if (isHopeless) evict(this.#refusals.set(source, { until: performance.now() + REFUSAL_TIME * this.settings.retryAfter, reason }), MAX_REFUSALS);
      // Otherwise each of the loads to come would give it out for another while.
      if (reason && load.stale) await this.#command(['unlink', previousKey(load, epoch)]);
      if (reason) await outside(() => this.#gateway.giveBack(server, load.key, token));
      else this.#refusals.delete(source);
      const unfilled = isHopeless ? 'uncacheable' : 'not_stored';
      this.pass(load.label, reason ? unfilled : 'miss', reason);
    }
  }

  /** Most statements that run once never run again, and storing one costs more than running it. @param {Load} load */
  #hasRepeated({ key }) {
    if (this.#seen.has(key)) return true;
    evict(this.#seen.set(key, null), MAX_SEEN);
    return false;
  }

  /**
   * Looks in this process, and then in Redis.
   * @template T @param {Server} server @param {Load} load @param {string} token @param {Job<T>} job @param {boolean} skipsCopies
   */
  async #find(server, load, token, job, skipsCopies) {
    load.ticket = skipsCopies ? null : await this.#copies.line(server, load.key, this.sessions.floor);
    const entry = load.ticket?.copy && entryOf(load.ticket.copy, job.serializer);
    if (entry) return await job.confirm?.() === false ? { reply: ['too_old'] } : { reply: ['near'], entry };
    const found = await this.#ask(server, load, token, job);
    if (found.entry && found.reply[0] === 'hit') this.#copies.keep(load.key, load.ticket, found.entry);
    lookAgain();
    return found;
  }

  /**
   * Asks for the value or, with a token, a lease, and again for a while if somebody else is loading.
   * @template T @param {Server} server @param {Load} load @param {string} token @param {Job<T>} job
   */
  async #ask(server, load, token, { serializer, mayWait, confirm }) {
    const [{ lease, patience }, { floor }] = [this.settings, this.sessions];
    const waiting = new Waiting(patience ?? usualPatience(lease));
    let hasRemoved = false;
    for (;;) {
      const reply = await (token ? this.#gateway.fcall(server, 'mlc_get', [load.key], token, lease, server.namespace)
        : this.#gateway.fcall(server, 'mlc_peek', [load.key], server.namespace));
      if (reply[0] === 'hit' && (floor === null || reply[4] < floor || await confirm?.() === false)) return { reply: ['too_old'] };
      if (reply[0] === 'hit' || reply[0] === 'absent') {
        const entry = unseal(load, reply[1], serializer);
        if (entry) return { reply, entry };
        this.monitor.warn('an entry could not be read', `it is loaded again for ${load.label}`);
        if (hasRemoved) return { reply: ['refused'] };
        await this.#command(['unlink', load.key]);
        hasRemoved = true;
        continue;
      }
      if (reply[0] !== 'busy') return { reply };
      const age = lease - reply[1]; // of the load, up to one lease
      if (load.stale && age <= load.stale) {
        const entry = unseal(load, await this.#previous(server, load), serializer);
        if (entry) return { reply, entry };
      }
      if (!waiting.goesOn(reply[1])) return { reply };
      if (reply[1] > GIVEN_BACK && (this.refusalOf(load.source) || !mayWait())) return { reply };
      await sleep(waiting.pause);
    }
  }

  /** @param {Server} server @param {Load} load */
  async #previous(server, load) {
    const epoch = (await this.#command(['mget', epochKey(server)]))?.[0];
    return epoch && (await this.#command(['mget', previousKey(load, epoch)]))?.[0];
  }

  /**
   * Where stale outlasts the lease, returns what tells whether other callers get the previous value.
   * The load may hang, so its last lease ends within the usual patience.
   * @param {Server} server @param {Load} load
   */
  #servesStale(server, load) {
    const { lease } = this.settings;
    if (!load.stale || load.stale <= lease || !isLasting(lease)) return null;
    const end = performance.now() + Math.min(load.stale, usualPatience(lease) - lease);
    return async () => performance.now() < end && Boolean(await this.#previous(server, load));
  }

  /** Returns undefined if it fails. @param {[string, string, ...(string | number)[]]} command */
  #command(command) {
    return outside(() => this.#gateway.redis.send(command, command[1]).catch((error) => {
      this.#gateway.failed('reading without Redis', error);
    }));
  }

  /**
   * Caches the value, or gives the load a reason.
   * @param {Server} server @param {Load} load @param {string} token @param {string} epoch @param {() => string} stringify
   */
  async #fill(server, load, token, epoch, stringify) {
    if (load.reason) return;
    let text, payload;
    try {
      if (!load.hi && load.used.size === 0) throw new Error('it has read no table on the wrapped pool, so nothing would remove it');
      text = stringify();
      if (typeof text !== 'string') throw new TypeError('the serializer must return a string');
      if (text.length > MAX_LENGTH) throw new RangeError(`its text has more than ${MAX_LENGTH} characters`);
      payload = seal(load, text);
    } catch (error) {
      load.refuse(`Its value cannot be stored: ${messageOf(error)}.`);
      return this.monitor.warn(`${load.label} is not cached`, load.reason);
    }
    if (load.used.size > 0) {
      await this.sessions.withSpare(load.counted, (session) => session?.turn(this.sessions,
        () => session.record([load], (marked) => session.wire.query(marked('SELECT')))))
        .catch((error) => load.skip(`The hits that it used could not be registered: ${messageOf(error)}.`));
      if (load.used.size > 0) load.skip('PostgreSQL has not registered the hits that it used.');
    }
    const life = load.expires - Date.now();
    if (life < 1) load.refuse('It took longer than its ttl.');
    if (load.reason) return;
    const reply = await this.#gateway.fcall(server, 'mlc_fill', [load.key], token, payload,
      life, load.applied, load.hi, 0, server.namespace);
    if (reply !== 'ok') return load.skip('Redis did not take it: what it read has changed, or it took longer than the option lease.');
    this.#copies.keep(load.key, load.ticket, { text, expires: load.expires });
    if (load.stale) await this.#command(['set', previousKey(load, epoch), payload, 'px', life + load.stale]);
  }
}

exports.Recorder = Recorder;
