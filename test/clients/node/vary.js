'use strict';
// Functions whose programmer has told what else they depend on.
const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { spawnSync } = require('node:child_process');
const { Mismatch } = require('mlcache');
const { application, database, sql, test, until } = require('./rig');

// It is bound before any hook, so no inference would find it.
const tenants = new AsyncLocalStorage();
const tenant = tenants.getStore.bind(tenants);
const turns = async (read) => {
  for (const [id, name] of [[1, 'shoe'], [2, 'hat'], [1, 'shoe'], [2, 'hat']]) assert.equal(await tenants.run(id, read), name);
};

test('the vary of a function and that of the cache keep tenants apart', async () => {
  for (const [ofCache, vary] of [[null, tenant], [tenant, undefined], [tenant, () => 'more']]) {
    const app = application({ vary: ofCache });
    await turns(app.cache.memoize(() => app.name(tenant()), { vary }));
    assert.deepEqual(app.outcomes, ['miss', 'miss', 'redis', 'redis']);
  }
  assert.throws(() => application({ vary: 'north' }), /must be a function/);
});

test('a vary that fails costs only the hit', async () => {
  const app = application();
  for (const vary of [() => tenant().id, async () => 1]) assert.equal(await app.cache.memoize(() => app.name(1), { vary })(), 'shoe');
  assert.match(JSON.stringify(app.cache.uncached()), /vary has failed.*vary has failed: an instance of Promise/);
});

test('an outer function needs the vary of the inner', async () => {
  const app = application({ vary: [] });
  const inner = app.cache.memoize(() => app.name(tenant()), { vary: tenant });
  await turns(app.cache.memoize(() => inner()));
  assert.match(JSON.stringify(app.cache.uncached()), /whose vary gives something/);
  app.outcomes.length = 0;
  await turns(app.cache.memoize(async () => inner(), { vary: () => ['more', tenant()] }));
  assert.deepEqual(app.outcomes.slice(-2), ['redis', 'redis']);
});

test('a function gets its arguments as they were at the call', async () => {
  for (const enabled of [true, false]) {
    const app = application({ vary: [], enabled });
    const [read, filter] = [app.cache.memoize(({ id }) => app.name(id)), {}];
    assert.deepEqual(await Promise.all([1, 2].map((id) => read(Object.assign(filter, { id })))), ['shoe', 'hat']);
    assert.equal(await read({ id: 1 }), 'shoe');
  }
});

test('verify takes two invalid dates for the same', async () => {
  const app = application({ vary: [], verify: 'raise' });
  const read = app.cache.memoize(async () => new Date(await app.name(1)));
  await read();
  await read();
  assert.deepEqual(app.outcomes, ['miss', 'verified']);
});

test('verify reports a tenant that the key lacks, and names the function', async () => {
  for (const vary of [[], null]) {
    const app = application({ vary, verify: 1 });
    const read = app.cache.memoize(() => app.name(tenant()), { name: 'own' });
    for (const [id, name] of [[1, 'shoe'], [1, 'shoe'], [2, 'hat'], [2, 'hat']]) assert.equal(await tenants.run(id, read), name);
    assert.deepEqual(app.outcomes, ['miss', 'verified', 'differs', 'miss']);
    assert.match(String(app.warnings), /^own: Its hit differs/);
  }
  const app = application({ vary: [], verify: 'raise' });
  await assert.rejects(turns(app.cache.memoize(() => app.name(tenant()))), Mismatch);
  assert.throws(() => application({ verify: 2 }), RangeError);
});

test('verify does not report a commit that Redis lacks so far', async () => {
  const app = application({ vary: [], verify: 'raise' });
  const read = app.cache.memoize(() => app.name(1));
  await read();
  const activity = 'FROM pg_stat_activity WHERE datname = current_database() AND backend_type ~';
  const [{ pid }] = await sql(`SELECT pid ${activity} 'relay'`);
  let answer;
  process.kill(pid, 'SIGSTOP');
  try {
    await sql("UPDATE product SET name = 'clog'");
    answer = read().catch(String);
    await until(async () => app.outcomes.length > 1 || (await sql(`SELECT ${activity} 'client' AND wait_event_type = 'Extension'`)).length > 0);
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  assert.deepEqual([await answer, app.outcomes], ['clog', ['miss', 'too_old']]);
});

test('only a program without vary loads the inference, and is told once', () => {
  for (const [vary, isInferred] of [['[]', false], ['null', true]]) {
    const { stdout, stderr } = spawnSync(process.execPath, ['-e', `
      const { prototype } = require('node:async_hooks').AsyncLocalStorage, { getStore } = prototype;
      const app = require(${JSON.stringify(`${__dirname}/rig`)}).application({ vary: ${vary}, pool: { database: '${database}', user: '${database}' } });
      Promise.all([app.cache.memoize(() => app.name(1))(), app.cache.memoize(() => app.name(2))()]).then((names) => process.stdout.write(
        String([names, Object.keys(require.cache).join().includes('inferred'), prototype.getStore !== getStore]), () => process.exit()));`],
    { encoding: 'utf8' });
    assert.deepEqual([stdout, stderr.split('has no vary').length - 1], [`shoe,hat,${isInferred},${isInferred}`, Number(isInferred)]);
  }
});
