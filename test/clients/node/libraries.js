'use strict';
// Drizzle and Knex on the wrapped pool.
const assert = require('node:assert/strict');
const { eq } = require('drizzle-orm');
const { drizzle } = require('drizzle-orm/node-postgres');
const { integer, pgTable, text, timestamp } = require('drizzle-orm/pg-core');
const knex = require('knex');
const { afterTest, application, applied, test } = require('./rig');

const SHOE = { id: 1, name: 'shoe', added: new Date('2020-01-02T03:04:05Z') };

test('Drizzle', async () => {
  const app = application();
  const product = pgTable('product', { id: integer().primaryKey(), name: text(), added: timestamp({ withTimezone: true }) });
  const db = drizzle(app.pool, { schema: { product } });
  const first = (on = db) => on.select().from(product).where(eq(product.id, 1));
  await app.caches(first, [SHOE]);
  await app.caches(() => db.query.product.findFirst({ where: eq(product.id, 1) }), SHOE);
  await app.caches(() => first().prepare('first').execute(), [SHOE]);
  await app.caches(() => db.$count(product), 3);
  const memoized = app.memoize(() => first());
  await app.hits(memoized, [SHOE]);
  await db.transaction(async (tx) => {
    assert.equal(await app.tripsOf(() => first(tx)), 0);
    await tx.update(product).set({ name: 'boot' });
    assert.deepEqual([(await first(tx))[0].name, (await first())[0].name], ['boot', 'shoe']);
    assert.equal((await app.cache.memoize(first, { key: () => 0 })(tx))[0].name, 'boot');
  });
  for (const read of [first, memoized]) await app.caches(read, [{ ...SHOE, name: 'boot' }]);
  assert.equal(await app.tripsOf(() => app.cache.withCaching(false, () => first())), 1);
  assert.deepEqual(app.warnings, []);
});

test('Knex', async () => {
  const app = application();
  const db = knex({ client: 'pg', connectionPool: app.pool });
  const first = (on = db) => on('product').where({ id: 1 }).first();
  await app.caches(first, SHOE);
  const memoized = app.cache.memoize(() => Promise.all([first(), db.transaction((tx) => tx('product').count())]));
  await app.caches(memoized, [SHOE, [{ count: '3' }]]);
  await applied('DELETE FROM product WHERE id = 3');
  await app.caches(memoized, [SHOE, [{ count: '2' }]]);
  await db.transaction(async (tx) => {
    await app.caches(() => first(tx), SHOE);
    await tx('product').update({ name: 'boot' });
    assert.deepEqual([(await first(tx)).name, (await first()).name], ['boot', 'shoe']);
  });
  await app.caches(first, { ...SHOE, name: 'boot' });
  assert.equal(await app.tripsOf(() => first().options({ cache: false })), 1);
  assert.equal((await db('product').stream().toArray()).length, 2);
  assert.deepEqual(app.warnings, []);
});

test('a Knex transaction without a callback is seen by the function that gets it', async () => {
  const app = application();
  const db = knex({ client: 'pg', connectionPool: app.pool });
  const read = app.memoize((on) => on('product').where({ id: 1 }).first(), { key: () => 0 });
  await app.hits(() => read(db), SHOE);
  const tx = await db.transaction();
  afterTest(() => tx.rollback());
  await app.hits(() => read(tx), SHOE);
  await tx('product').update({ name: 'boot' });
  assert.equal((await read(tx)).name, 'boot');
  await app.misses(() => read(db), SHOE, /has written/);
  assert.equal(await app.tripsOf(() => read(db)), 0); // Its statement is a hit.
});
