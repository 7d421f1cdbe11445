'use strict';
// A function gives each tenant what it gives without the cache, wherever the tenant lives and however callers loop.
const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { EventEmitter } = require('node:events');
const { Readable } = require('node:stream');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { application, main, test } = require('./rig');

const TENANTS = [1, 2, 3, 1];
const NAMES = ['shoe', 'hat', 'coat', 'shoe'];
const ID = 'id';
const storage = new AsyncLocalStorage();

class Job {
  user = {};
  get tenant() { return this.user.id; }
}

let current;
const [job, map] = [new Job(), new Map()];
const request = Object.assign(new EventEmitter(), { headers: {} });
const ofVariable = () => current;
const ofContext = () => storage.getStore()?.id;
const ofContextTwice = () => storage.getStore() && storage.getStore().id;
const ofEither = () => storage.getStore()?.id ?? current;

function setTenant(id) {
  current = job.id = job.user.id = request.headers.tenant = id;
  map.set(ID, id);
}

const inStore = (store) => (read) => storage.run(store, read);
const directly = (read) => read();

/** How the tenant is found, how a call is made, and whether the function keeps its hits. */
const HOMES = [
  [() => current, directly, false],
  [() => job.id, directly, false],
  [() => ofVariable(), directly, false],
  [() => ofEither(), directly, false],
  [(zero) => zero + current, (read) => read(0), false],
  [(_, id = current) => id, directly, false],
  [() => `${storage.getStore().id}${current}`, inStore({ id: 0 }), false],
  [() => ofContext() + ofVariable(), inStore({ id: 0 }), false],
  [() => storage.getStore().id + map.get('id'), inStore({ id: 0 }), false],
  [() => ofContextTwice() + ofVariable(), inStore({ id: 0 }), false],
  [() => storage.getStore(), (read) => storage.run(current, read), true],
  [() => ofEither(), (read) => storage.run({ id: current }, read), true],
  [() => storage.getStore().id, inStore(job), true],
  [() => storage.getStore().jobs[0].tenant, inStore(Object.freeze({ jobs: [job] })), true],
  [() => storage.getStore().get(ID), inStore(map), true],
  [() => storage.getStore().request.headers.tenant, inStore({ request }), true],
  [(id) => id, (read) => read(current), true],
  [({ user: { id } }) => id, (read) => read({ user: job.user }), true],
];

async function startEach(tenants, call, pause) {
  const started = [];
  for await (const id of tenants) {
    started.push(call(id));
    await pause(started.at(-1));
  }
  return Promise.all(started);
}

const LOOPS = {
  'all at once': (call) => Promise.all(TENANTS.map(call)),
  'in turn': (call) => startEach(TENANTS, call, (started) => started),
  'from a stream': (call) => startEach(Readable.from(TENANTS), call, () => {}),
  'one in each turn': (call) => startEach(TENANTS, call, () => nextTurn()),
  'with a reset': (call) => Promise.all(TENANTS.map((id) => [call(id), setTenant(undefined)][0])),
};

/** Those of the cache and of the function. */
const OPTIONS = {
  'the vary of the cache': (find) => [{ vary: find }, {}],
  vary: (find) => [{}, { vary: find }],
  scope: (find) => [{ vary: [] }, { scope: find }],
  'scope without vary': (find) => [{}, { scope: find }],
  key: (find) => [{ vary: [] }, { key: find }],
};

async function checkScene(app, options, [find, enter, keepsHits], loop, isWarm) {
  const name = `${find} ${enter}, ${loop}, ${isWarm ? 'warm' : 'cold'}`;
  let runs = 0;
  const plain = (...args) => {
    runs += 1;
    return app.name(Number(find(...args)));
  };
  const callOf = (read) => (id) => {
    setTenant(id);
    return enter(read);
  };
  const call = callOf(app.cache.memoize(plain, { ...options, name }));
  if (isWarm) await LOOPS['in turn'](call);
  else assert.deepEqual(await LOOPS[loop](callOf(plain)), NAMES, name);
  runs = 0;
  assert.deepEqual(await LOOPS[loop](call), NAMES, name);
  assert.equal(job.tenant, current, `${name}: the caller's object was changed`);
  if (isWarm) assert.equal(runs, keepsHits ? 0 : TENANTS.length, name);
  else assert.deepEqual(await LOOPS['in turn'](call), NAMES, `${name}: what it has stored`);
  assert.equal(app.warnings.splice(0).filter((said) => said.includes('option steady')).length, keepsHits ? 0 : 1, name);
}

for (const [shift, [title, optionsOf]] of Object.entries(OPTIONS).entries()) {
  test(`a function runs for the tenant of its call under ${title}`, async (progress) => {
    for (const [at, home] of HOMES.entries()) {
      const [ofCache, options] = optionsOf(home[0]);
      if (ofCache.vary?.length > 0) continue; // It gets no arguments.
      const app = application({ ...ofCache, pool: { max: 2 } });
      // The short form has each pair of home, option and loop.
      const loops = Object.keys(LOOPS).filter((_, each, all) => process.env.MLC_LONG || each === (at + shift) % all.length);
      for (const loop of loops) for (const isWarm of [false, true]) await checkScene(app, options, home, loop, isWarm);
      progress();
    }
  });
}

test('a vary keeps its hits however it is written, if it reads only arguments and the context', async () => {
  const app = application();
  const imported = { ofContext };
  const varies = [
    () => 'job.id', (...args) => JSON.stringify([...args]), ({ ids }) => ids.map((id) => `#${id}`).join(), JSON.stringify,
    () => ({ current: ofContext(), job: 1e3 }), () => (0, imported.ofContext)(), () => storage.getStore()?.[ID],
    ({ text = 'a' }) => text.replace(/['job]/g, '') /* current */, storage.getStore.bind(storage),
    () => [ofContext(), ofContextTwice(), storage.getStore().id],
    function tenant() {
      const { id, language = 'en' } = storage.getStore() ?? {};
      if (id === undefined) throw new assert.AssertionError({});
      return [id, language];
    },
  ];
  for (const vary of varies) {
    const read = app.cache.memoize(() => app.name(1), { vary, name: String(vary) });
    for (let i = 0; i < 2; i++) await storage.run({ id: 1 }, read, { ids: [1] });
    assert.deepEqual(app.outcomes.splice(0), ['miss', 'redis'], String(vary));
  }
});

test('steady gives the hits back, and without it the statements are still cached', async () => {
  setTenant(1);
  for (const [ofCache, steady, last] of [[true, undefined, 'redis'], [false, true, 'redis'], [true, false, 'uncacheable,redis']]) {
    const app = application({ vary: () => current, steady: ofCache });
    const read = app.cache.memoize(() => app.name(current), { steady, name: 'read' });
    await app.caches(read, 'shoe');
    app.outcomes.length = 0;
    await read();
    assert.equal(String(app.outcomes), last);
  }
  assert.throws(() => application({ steady: 'false' }), /true or false/);
});

test('only what the key needs is copied, and the caller sees no old value', async () => {
  const app = application({ vary: [] });
  const given = { id: 1, client: await app.connect(), log: [] };
  const read = app.cache.memoize(async ({ id, client, log }) => log.push(given.id, await app.name(id, client)), { key: ({ id }) => id });
  const started = read(given);
  given.log.push(given.id = 2);
  await started;
  assert.deepEqual(given.log, [2, 2, 'shoe']);
});

test('a change that no copy undoes is not stored, and later calls start at once', async () => {
  const app = application({ vary: [] });
  const read = app.cache.memoize((get) => app.name(get()), { key: (get) => get() });
  const call = (id) => [setTenant(id), read(ofVariable)][1];
  await Promise.all([1, 2].map(call));
  assert.deepEqual(app.outcomes.sort(), ['miss', 'not_stored']);
  assert.deepEqual(await Promise.all(TENANTS.map(call)), NAMES);
});

test('a scope that is an object is fixed only until it is seen to change', async () => {
  const [app, scope] = [application(), {}];
  const read = app.cache.memoize(() => app.name(scope.id), { scope });
  assert.deepEqual(await Promise.all(TENANTS.map((id) => Object.assign(scope, { id }) && read())), NAMES);
});

test('nothing is stored for plain arguments that have changed', async () => {
  const [app, given] = [application({ vary: [] }), {}];
  const read = app.cache.memoize(() => app.name(given.id));
  const call = (id) => read(Object.assign(given, { id }));
  await Promise.all([1, 2].map(call));
  assert.equal(await call(1), 'shoe');
});

test('a time that changes before the start costs only that call', async () => {
  const app = application({ vary: () => performance.now() });
  const read = app.cache.memoize(() => app.name(1));
  assert.deepEqual([await read(), await read(), ...app.outcomes], ['shoe', 'shoe', 'not_stored', 'not_stored']);
});

main();
