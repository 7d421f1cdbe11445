'use strict';
// A site on node-postgres, which has one tenant for each request.
const { AsyncLocalStorage, AsyncResource } = require('node:async_hooks');
const { drizzle } = require('drizzle-orm/node-postgres');
const { Redis } = require('ioredis');
const knex = require('knex');
const { Cache } = require('mlcache');
const pg = require('pg');
const { SETTINGS, hasScope, isLazy, nameOf } = require('./plan');

const PATIENCE = 1000 * process.env.MLC_PATIENCE;
const tenants = new AsyncLocalStorage();

class Repository {
  table = 'invoice';
  #on;

  constructor(on) {
    this.#on = on;
  }

  query(text) {
    return this.#on.query(text);
  }
}

/** By the choice `handle`: what makes the handle of a pool or client, and what queries through that. */
const HANDLES = {
  itself: [(on) => on, (on, text) => on.query(text)],
  object: [(on) => ({ layers: [{ on }] }), ({ layers }, text) => layers[0].on.query(text)],
  closure: [(on) => ({ query: (text) => on.query(text) }), (on, text) => on.query(text)],
  getter: [(on) => ({ get on() { return on; } }), ({ on }, text) => on.query(text)],
  private: [(on) => new Repository(on), (on, text) => on.query(text)],
  proxy: [(on) => new Proxy({}, { get: (_, name) => (name === 'on' ? on : undefined) }), ({ on }, text) => on.query(text)],
  knex: [(pool) => knex({ client: 'pg', connectionPool: pool }), (on, text) => on.raw(text)],
  drizzle: [(on) => drizzle({ client: on }), (on, text) => on.execute(text)],
};

class Site {
  runs = 0;

  constructor(choice, enabled) {
    const choose = (client) => client.query(this.choiceOf(tenants.getStore()));
    class Pool extends pg.Pool {
      connect(callback) {
        const lent = super.connect().then(async (client) => {
          if (choice.moment === 'checkout') await choose(client);
          return client;
        });
        return callback ? void lent.then((client) => callback(null, client, client.release), callback) : lent;
      }
    }
    class Client extends pg.Client {
      constructor(options) {
        const chosen = `-c${SETTINGS[choice.by]}=${valueOf(choice, tenants.getStore())}`;
        super({ ...options, options: choice.moment === 'connect' ? chosen : undefined });
      }
    }
    this.choice = choice;
    this.redis = new Redis(process.env.MLC_REDIS_SOCKET);
    this.raw = new Pool({
      Client,
      user: 'site',
      max: 20,
      maxUses: choice.connections === 'plain' ? 1 : Infinity,
      host: choice.connections === 'pgbouncer' ? process.env.MLC_POOLER : process.env.PGHOST,
    });
    this.cache = new Cache(this.redis, this.raw, { enabled, release: nameOf(choice), steady: true, timeout: PATIENCE, lease: PATIENCE });
    this.pool = this.cache.pool();
    [this.wrap, this.through] = HANDLES[choice.handle];
    this.db = this.wrap(this.pool);
    this.query = async (on) => (await this.through(on, `SELECT payer FROM by_${choice.by}`)).rows[0].payer;
    this.functions = [[], () => tenants.getStore()].map((vary) => this.cache.memoize((on) => {
      this.runs += 1;
      return this.query(on);
    }, { name: 'payer', vary, key: () => 0, scope: hasScope(choice) ? () => ({ 'app.tenant': tenants.getStore() }) : undefined }));
  }

  choiceOf(tenant) {
    return `SELECT set_config('${SETTINGS[this.choice.by]}', '${valueOf(this.choice, tenant)}', ${this.choice.moment === 'transaction'})`;
  }

  /** Gives the work a handle of a connection, which it holds meanwhile. */
  async holding(work) {
    const { handle, moment, taker } = this.choice;
    if (handle === 'knex') {
      if (taker === 'caller') return this.db.transaction((tx) => work(tx).then((value) => tx.rollback(value)).catch(tx.rollback)).catch(answersOf);
      const tx = await this.db.transaction();
      return work(tx).finally(() => tx.rollback());
    }
    const client = await (taker === 'caller' ? this.pool.connect() : Promise.resolve().then(() => this.pool.connect()));
    try {
      if (moment === 'transaction') await client.query('BEGIN');
      return await work(this.wrap(client));
    } finally {
      if (!isLazy(this.choice)) await client.query(moment === 'transaction' ? 'ROLLBACK' : this.choiceOf('public'));
      client.release();
    }
  }

  serve(request, meanwhile = () => {}) {
    const { tenant, cached, varies, holds, writes, job } = request;
    const work = async (on) => {
      if (holds && !isLazy(this.choice)) await this.through(on, this.choiceOf(tenant));
      if (writes) await this.through(on, `UPDATE by_${this.choice.by} SET payer = payer || ' has written'`);
      const answers = job ? await this.serve(job) : [];
      answers.push(await (cached === 'query' ? this.query : this.functions[Number(varies)])(on));
      await meanwhile();
      return answers;
    };
    // Like a request of a server, it begins in a turn of its own.
    return tenants.run(tenant, () => Promise.resolve().then(() => (holds ? this.holding(work) : work(this.db))));
  }

  /**
   * A warm site first fills the cache through the pool. Unless requests come one after the other,
   * its second call keeps a connection while they are served.
   */
  async start(serveAll) {
    const { caller, start } = this.choice;
    const first = { tenant: 'north', cached: 'function', varies: false, holds: true };
    if (start === 'warm') await this.serve({ ...first, tenant: 'public', holds: false });
    if (start === 'warm' && caller !== 'sequence') return this.serve(first, caller === 'inherited' ? serveAll : AsyncResource.bind(serveAll));
    if (start === 'warm') await this.serve(first);
    return serveAll();
  }

  /** May a transaction have been idle for a second: that of the start, or of a request that has run since `began`? */
  mayHaveIdled(began) {
    const { caller, moment, start } = this.choice;
    return moment === 'transaction' && ((start === 'warm' && caller !== 'sequence') || performance.now() - began >= 1000);
  }

  async close() {
    await this.cache.close();
    await Promise.all([this.raw.end(), this.redis.quit()]);
  }
}

const valueOf = ({ by }, tenant) => (by === 'role' && tenant === 'public' ? 'none' : tenant);

/** A transaction of Knex that is rolled back rejects with what it was given. */
function answersOf(reason) {
  if (!Array.isArray(reason)) throw reason;
  return reason;
}

module.exports = { Site };
