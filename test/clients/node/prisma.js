'use strict';
// The adapter of Prisma 7, and Prisma 8, on the wrapped pool. Run it in a directory in which the
// packages of test/npm/prisma are installed.
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { writeFileSync } = require('node:fs');
const { createRequire } = require('node:module');
const { resolve } = require('node:path');
const { pathToFileURL } = require('node:url');

const installed = createRequire(resolve('package.json'));
process.env.MLC_NODE_PG = installed.resolve('pg');
const { PATIENCE, afterTest, application, applied, main, test } = require('./rig');

writeFileSync('schema.prisma', `
generator client {
  provider = "prisma-client-js"
  output   = "./generated"
}
datasource db {
  provider = "postgresql"
}
model product {
  id    Int      @id
  name  String
  added DateTime @db.Timestamptz(6)
}`);
// Only migrations run the schema engine. Naming one keeps Prisma from downloading it.
execFileSync('node_modules/.bin/prisma', ['generate', '--schema', 'schema.prisma'],
  { env: { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false' } });
const { PrismaClient } = installed('./generated');
const { PrismaPg } = installed('@prisma/adapter-pg');

test('Prisma', async () => {
  const app = application();
  const prisma = new PrismaClient({ adapter: new PrismaPg(app.pool) });
  afterTest(() => prisma.$disconnect());
  const find = (id, on = prisma) => on.product.findUnique({ where: { id } });
  const shoe = { id: 1, name: 'shoe', added: new Date('2020-01-02T03:04:05Z') };
  await app.caches(() => find(1), shoe);
  await app.caches(() => prisma.product.count(), 3);
  const memoized = app.memoize((on) => find(1, on), { key: () => 0 });
  await app.hits(() => memoized(prisma), shoe);
  await prisma.$transaction(async (tx) => {
    await app.caches(() => find(1, tx), shoe);
    await tx.product.update({ where: { id: 1 }, data: { name: 'boot' } });
    assert.deepEqual([(await find(1, tx)).name, (await find(1)).name], ['boot', 'shoe']);
    assert.equal((await memoized(tx)).name, 'boot');
  }, { timeout: PATIENCE });
  await app.caches(() => find(1), { ...shoe, name: 'boot' });

  // Prisma batches the calls of findUnique() that come in one turn.
  const read = app.cache.memoize(async (id) => [(await find(id)).name, await prisma.product.count()]);
  await Promise.all([read(1), read(2)]);
  await applied("UPDATE product SET name = 'cap' WHERE id = 2");
  await app.caches(() => read(2), ['cap', 3]);
  assert.equal(await app.tripsOf(() => read(1)), 0);
  assert.equal(await app.tripsOf(() => app.cache.withCaching(false, () => find(1))), 1);
  const { off } = app.cache.stats().reasons;
  await Promise.all([find(1), app.cache.withCaching(false, () => find(2))]);
  assert.equal(app.cache.stats().reasons.off, off + 1);
  assert.deepEqual(app.warnings, []);
});

test('Prisma 8', async () => {
  const load = (name) => import(pathToFileURL(installed.resolve(`@prisma/orm-postgres/${name}`)));
  const [{ defineContract, postgres15, postgresDriver }, { default: postgres }] = [await load('contract-builder'), await load('runtime')];
  const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
    models: { product: model('product', { fields: { id: field.column(type.Int()).id(), name: field.column(type.String()) } }) },
  }));
  const app = application();
  const db = postgres({ contract, pg: app.pool });
  const name = async (on) => (await on.orm.public.product.where({ id: 1 }).first()).name;
  const memoized = app.memoize(name, { key: () => 0 });
  await app.caches(() => name(db), 'shoe');
  await app.hits(() => memoized(db), 'shoe');
  await db.transaction(async (tx) => {
    await app.hits(() => memoized(tx), 'shoe');
    await tx.orm.public.product.where({ id: 1 }).updateAll({ name: 'boot' });
    assert.deepEqual([await name(tx), await memoized(tx)], ['boot', 'boot']);
    await app.misses(() => memoized(db), 'shoe', /has written/);
    assert.equal(await memoized(tx), 'boot');
  });
  await app.hits(() => memoized(db), 'boot');
});

main();
