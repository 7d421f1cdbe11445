'use strict';
// A memoized value goes only to callers who would compute the same.
const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { mkdtempSync, rmSync, writeFileSync } = require('node:fs');
const { execFileSync } = require('node:child_process');
const { tmpdir } = require('node:os');
const { afterTest, application, applied, database, entries, pg, redis, signal, sql, test, until } = require('./rig');

const USER = 'SELECT current_user FROM product';

test('another pool counts as an argument, and keeps the function that uses it uncached', async () => {
  const [app, other] = [application(), new pg.Pool({ database, max: 1 })];
  afterTest(() => other.end());
  const user = app.cache.memoize(async ({ store }) => await app.name(1) && app.one(USER, [], store.db), { key: () => 0 });
  await app.caches(() => user({ store: { db: app.pool } }), database);
  const check = (db) => app.refuses(async () => assert.equal(await user({ store: { db } }), process.env.PGUSER), /does not go through/);
  await check(other);
  const client = await other.connect();
  await check(client).finally(() => client.release());
});

test('a connection that a function reaches in a hidden way counts', async () => {
  const app = application();
  await app.name(1); // Node keeps contexts apart only after its first use of one.
  const client = await Promise.resolve().then(app.connect);
  const user = app.cache.memoize(() => app.one(USER, [], client));
  await app.caches(user, database);
  await client.query(`SET ROLE ${database}_b`);
  assert.equal(await user(), `${database}_b`);
});

/** Takes a connection so that no note of it reaches the caller, and begins a transaction. */
async function hiddenTransaction(app, begin = 'BEGIN') {
  await app.name(1); // Node keeps contexts apart only after its first use of one.
  const client = await Promise.resolve().then(app.connect);
  afterTest(() => client.query('ROLLBACK'));
  await client.query(begin);
  return client;
}

const hiddenWrite = (app) => hiddenTransaction(app, "BEGIN; UPDATE product SET name = 'boot' WHERE id = 1");

test('data keeps its hits beside a transaction of somebody else', async () => {
  class Model {
    isPrivate = false;
    constructor(fields) {
      Object.assign(this, fields);
    }
  }
  const app = application();
  const name = app.cache.memoize((product) => app.name(product.id), { key: ({ id }) => id });
  const fields = () => ({ id: 1, added: new Date(), tags: new Set(['new']), picture: Buffer.alloc(9), parts: [{}] });
  await app.caches(() => name(fields()), 'shoe');
  await hiddenWrite(app);
  const outcomeOf = async (product) => await name(product) && app.outcomes.at(-1);
  assert.equal(await outcomeOf(fields()), 'redis');
  // One run shows that the class hides no connection.
  assert.deepEqual([await outcomeOf(new Model(fields())), await outcomeOf(new Model(fields()))], ['transaction', 'redis']);
  assert.equal(await app.tripsOf(() => name(new Model(fields()))), 0);
  // Fastify's parsed queries inherit from one empty object.
  const empty = Object.create(null);
  const query = () => Object.assign(Object.create(empty), fields());
  assert.deepEqual([await outcomeOf(query()), await outcomeOf(query())], ['transaction', 'redis']);
});

test('an argument that cannot be seen into may be a transaction', async () => {
  const [hidden, kept] = [Symbol('connection'), new WeakMap()];
  const __classPrivateFieldGet = (object) => kept.get(object);
  class Base {
    #on;
    id = 1;
    constructor(on) { this.#on = on; }
    on() { return this.#on; }
  }
  class Compiled {
    constructor(on) { kept.set(this, on); }
    on() { return __classPrivateFieldGet(this); }
  }
  class Derived extends Base {}
  const ways = [
    [(on) => new Derived(on), (handle) => handle.on()],
    [(on) => ({ on: Promise.resolve(on) }), (handle) => handle.on],
    [(on) => new Compiled(on), (handle) => handle.on()],
    [(on) => ({ get on() { return on; } }), (handle) => handle.on],
    [(on) => ({ [hidden]: on }), (handle) => handle[hidden]],
    [(on) => Object.defineProperty({}, 'on', { value: on }), (handle) => handle.on],
    [(on) => [...Array.from({ length: 2000 }, () => ({})), { on }], (handle) => handle.at(-1).on],
  ];
  const app = application();
  const names = ways.map(([, unwrap], at) => app.cache.memoize(async (handle) => app.name(1, await unwrap(handle)), { key: () => 0, name: `way ${at}` }));
  const dbs = ways.map(([wrap]) => wrap(app.pool));
  for (const [at, name] of names.entries()) await app.caches(() => name(dbs[at]), 'shoe');
  const client = await hiddenWrite(app);
  for (const [at, name] of names.entries()) {
    await app.caches(() => name(dbs[at]), 'shoe');
    await app.refuses(async () => assert.equal(await name(ways[at][0](client)), 'boot'), new RegExp(`way ${at}":{"An argument may be a transaction`));
    assert.equal(await app.tripsOf(() => name(dbs[at])), 0);
  }
});

test('a value from a hidden connection goes to no call whose arguments hide nothing', async () => {
  class Model {
    constructor(id) { this.id = id; }
  }
  const app = application();
  const client = await hiddenTransaction(app);
  const wraps = [(id) => new Model(id), (id) => ({ id, close: () => {} })];
  const names = [...wraps, wraps[0]].map((_, at) => app.cache.memoize(({ id }) => id && app.name(id, client), { key: ({ id }) => id, name: `way ${at}` }));
  for (const [at, name] of names.entries()) await until(async () => await name(wraps[at % 2](1)) && app.outcomes.at(-1) === 'redis');
  await client.query("UPDATE product SET name = 'boot' WHERE id = 1");
  await names[2](new Model(0)); // This run uses no connection, so it clears the class.
  assert.deepEqual([await names[0]({ id: 1 }), await names[1]({ id: 1 }), await names[2](new Model(1))], ['boot', 'boot', 'boot']);
});

test('a function around one that uses a hidden connection learns of that connection', async () => {
  const app = application();
  const client = await hiddenTransaction(app);
  const outers = [];
  for (const [at, argument] of [{}, () => {}].entries()) {
    const inner = app.cache.memoize(() => app.name(1, client), { key: () => 0, name: `inner ${at}` });
    outers.push(app.cache.memoize(() => inner(argument), { name: `outer ${at}` }));
    await until(async () => await inner(argument) && app.outcomes.at(-1) === 'redis');
    await until(async () => await outers[at]() && app.outcomes.at(-1) === 'redis');
  }
  await client.query("UPDATE product SET name = 'boot' WHERE id = 1");
  assert.deepEqual([await outers[0](), await outers[1]()], ['boot', 'boot']);
});

test('a transaction that was cleared too early costs other arguments no hits', async () => {
  const app = application();
  let runs = 0;
  const name = app.cache.memoize((handle, id) => ++runs && id && app.name(id, handle()), { key: (_, id) => id });
  const db = () => app.pool;
  await app.caches(() => name(db, 1), 'shoe');
  const client = await hiddenWrite(app);
  const tx = () => client;
  await name(tx, 0);
  await client.query('ROLLBACK');
  await app.caches(() => name(tx, 2), 'hat');
  await client.query("BEGIN; UPDATE product SET name = 'boot' WHERE id = 1");
  await until(async () => {
    runs = 0;
    return await name(db, 1) === 'shoe' && runs === 0;
  });
});

test('an object is not cleared by a run before its transaction', async () => {
  const app = application();
  let on = app.pool;
  const work = () => on;
  const name = app.cache.memoize((handle) => app.name(1, handle()), { key: () => 0 });
  await app.caches(() => name(work), 'shoe');
  on = await hiddenWrite(app);
  assert.equal(await name(work), 'boot');
});

test('a transaction is not cleared by a run that reads past it', async () => {
  const app = application();
  const name = app.cache.memoize((handle, id) => app.name(id, id === 1 ? handle() : app.pool), { key: (_, id) => id });
  await app.caches(() => name(() => app.pool, 1), 'shoe');
  const client = await hiddenWrite(app);
  const tx = () => client;
  await application().cache.memoize(() => 0, { key: () => 0 })(tx); // Another cache sees it first.
  assert.deepEqual([await name(tx, 2), await name(tx, 1)], ['hat', 'boot']);
});

test('a transaction that an argument inherits counts after a run that has not used it', async () => {
  const app = application();
  const name = app.cache.memoize((handle, id) => (id === 1 ? app.name(1, handle.on) : 'hat'), { key: (_, id) => id });
  await app.caches(() => name({ on: app.pool }, 1), 'shoe');
  const child = Object.create({ on: await hiddenWrite(app) });
  assert.deepEqual([await name(child, 2), await name(child, 1)], ['hat', 'boot']);
});

test('an idle client in the arguments does not stand for a transaction beside it', async () => {
  const app = application();
  const name = app.cache.memoize(({ handle }) => app.name(1, handle()), { key: () => 0 });
  const idle = await app.connect();
  const other = await Promise.resolve().then(app.connect);
  await other.query('SET search_path = pg_catalog');
  await app.caches(() => name({ idle, handle: () => idle }), 'shoe');
  const client = await hiddenWrite(app);
  assert.equal(await name({ idle, handle: () => client }), 'boot');
});

test('a client that listens stands for no other connection in the arguments', async () => {
  const app = application();
  const user = app.cache.memoize(({ handle }) => app.one(USER, [], handle()), { key: () => 0 });
  const listener = await app.connect();
  await listener.query('LISTEN news');
  await app.caches(() => user({ listener, handle: () => app.pool }), database);
  const client = await Promise.resolve().then(app.connect);
  await client.query(`SET ROLE ${database}_b`);
  assert.equal(await user({ listener, handle: () => client }), `${database}_b`);
});

test('a transaction that the caller holds does not stand for one in its arguments', async () => {
  const app = application();
  const name = app.cache.memoize((handle) => app.name(1, handle()), { key: () => 0 });
  const own = await app.connect();
  afterTest(() => own.query('ROLLBACK'));
  await own.query('BEGIN');
  const ofOwn = () => own;
  await app.caches(() => name(ofOwn), 'shoe');
  const client = await hiddenWrite(app);
  assert.equal(await name(() => client), 'boot');
});

test('a hidden transaction counts while its statement is under way', async () => {
  const app = application();
  const name = app.cache.memoize((handle) => app.name(1, handle()), { key: () => 0 });
  await app.caches(() => name(() => app.pool), 'shoe');
  const client = await Promise.resolve().then(app.connect);
  afterTest(() => client.query('ROLLBACK'));
  await client.query('BEGIN');
  await app.caches(() => name(() => client), 'shoe');
  await sql('BEGIN; SELECT FROM product FOR UPDATE');
  const [writing, before] = [client.query("UPDATE product SET name = 'boot'"), app.outcomes.length];
  const reading = name(() => client);
  await until(() => app.outcomes.length > before).finally(() => sql('ROLLBACK'));
  assert.deepEqual([await reading, (await writing).rowCount], ['boot', 3]);
});

test('a function that leaves its tenant on the connection needs a scope', async () => {
  const app = application({ pool: { max: 1 } });
  let tenant;
  await app.pool.query('SET search_path = a');
  for (const name of ['SET search_path = ?', 'BEGIN; SET search_path = ?; COMMIT']) {
    const item = app.cache.memoize(async () => await app.pool.query(name.replace('?', tenant)) && app.one('TABLE item'), { name });
    for (tenant of 'aaab') assert.equal(await item(), `in ${tenant}`, name);
  }
});

test('a connection that is kept for LISTEN turns nothing off', async () => {
  const app = application();
  const listener = await app.connect();
  await listener.query('LISTEN news; SELECT pg_advisory_lock(7)');
  await app.caches(app.cache.memoize(() => app.name(1)), 'shoe');
});

test('data from a promise of other work keeps a function uncached', async () => {
  const app = application();
  const [loaded, result, ready] = [app.name(2), app.pool.query('TABLE product'), Promise.resolve(app.pool)];
  await Promise.all([loaded, result]);
  let asked;
  const ways = [() => loaded, () => result, () => new Promise((resolve) => resolve(loaded)), () => new Promise(asked.give)];
  for (const [at, take] of ways.entries()) {
    const read = app.cache.memoize(async () => await take() && app.name(1), { name: `way ${at}` });
    await app.refuses(() => {
      asked = signal();
      asked.then((answer) => answer('from a batch'));
      return read();
    }, new RegExp(`way ${at}":{"It awaits`));
  }
  await app.caches(app.cache.memoize(async () => app.name(1, await ready)), 'shoe');
});

test('the store of an AsyncLocalStorage that a function reads is in its key', async () => {
  const [app, tenants, requests] = [application(), new AsyncLocalStorage(), new AsyncLocalStorage()];
  const inner = app.cache.memoize(() => app.name(tenants.getStore()?.id ?? 3));
  for (const read of [inner, app.cache.memoize(() => inner())]) {
    await app.caches(read, 'coat');
    for (const [id, name] of [[1, 'shoe'], [2, 'hat']]) {
      await app.caches(() => requests.run(Math.random(), () => tenants.run({ id }, read)), name);
    }
    assert.equal(await tenants.run({ id: 2, log() {} }, read), 'hat');
  }
  assert.match(app.warnings.join(), /has no scope/);
});

test('what a function encloses counts when each process makes only one', async () => {
  const method = { read(more) { return this.app.name(this.id + more); } }.read;
  const makers = [(app, id) => () => app.name(id), (app, id) => method.bind({ app, id }, 0), (app, id) => method.bind({ app, id: 0 }, id)];
  for (const make of makers) {
    for (const [id, ...expected] of [[1, 'shoe', 'miss'], [2, 'hat', 'miss'], [1, 'shoe', 'redis']]) {
      const app = application();
      assert.deepEqual([await app.cache.memoize(make(app, id))(), ...app.outcomes], expected);
    }
  }
});

test('a deploy begins anew', async () => {
  for (const release of ['1', '2']) {
    const app = application({ release });
    await app.caches(app.cache.memoize(async () => await app.name(1) + release), `shoe${release}`);
  }
  const [old, changed] = [{ read() { return this.name(1); } }, { read() { return this.name(2); } }];
  const outcomes = [];
  for (const [read, name] of [[old.read, 'shoe'], [changed.read, 'hat'], [new Proxy(changed.read, {}), 'hat']]) {
    const app = application();
    assert.equal(await app.cache.memoize(read.bind(app))(), name);
    outcomes.push(...app.outcomes);
  }
  assert.deepEqual(outcomes, ['miss', 'miss', 'redis']);
  for (const key of await entries()) assert(await redis.pttl(key) > 0);
  assert.throws(() => application({ release: 1 }), /must be a string/);
});

test('a changed constant beside a function begins anew', () => {
  const directory = mkdtempSync(`${tmpdir()}/mlcache-`);
  afterTest(() => rmSync(directory, { recursive: true }));
  for (const [id, name] of [[1, 'shoe'], [2, 'hat']]) {
    writeFileSync(`${directory}/app.js`, `const ID = ${id};
      const app = require(${JSON.stringify(`${__dirname}/rig`)}).application({ pool: { database: '${database}', user: '${database}' } });
      app.cache.memoize(() => app.name(ID))().then((name) => process.stdout.write(name + ' ' + app.outcomes, () => process.exit()));`);
    assert.equal(String(execFileSync(process.execPath, [`${directory}/app.js`])), `${name} miss`);
  }
});

test('the previous value does not outlive the right to it', async () => {
  const app = application({ patience: 0 });
  const read = app.cache.memoize(async (pause) => {
    await pause?.();
    return app.name(1);
  }, { stale: 60000, key: () => 0 });
  await app.caches(read, 'shoe');
  await applied('REVOKE SELECT ON product FROM PUBLIC');
  afterTest(() => applied('GRANT SELECT ON product TO PUBLIC'));
  const [began, gate] = [signal(), signal()];
  const loading = assert.rejects(read(() => began.give() ?? gate), { code: '42501' });
  await began;
  await assert.rejects(read(), { code: '42501' }).finally(gate.give);
  await loading;
});
