'use strict';
// Reads on a logical subscriber, with a position of the publisher as minVersion.
const assert = require('node:assert/strict');
const { PATIENCE, afterTest, application, applied, database, pg, sql, test } = require('./rig');

test("a publisher's position is waited for", async () => {
  const name = `${database}_publisher`;
  const table = 'CREATE TABLE offer (id int PRIMARY KEY, price int); GRANT SELECT ON offer TO PUBLIC';
  await sql(`CREATE DATABASE ${name}`);
  const publisher = new pg.Client({ database: name });
  await publisher.connect();
  afterTest(() => publisher.end());
  await publisher.query(`${table}; INSERT INTO offer VALUES (1, 0); CREATE PUBLICATION offers FOR TABLE offer`);
  // CREATE SUBSCRIPTION would wait for itself, since both databases are on one server.
  await publisher.query("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", [name]);
  await applied(`${table}; SELECT mlcache.attach('offer', key => '${database}:{id}'), mlcache.watch('offer')`);
  const { host, port, user } = publisher;
  await sql(`CREATE SUBSCRIPTION ${name} CONNECTION 'host=${host} port=${port} user=${user} dbname=${name}'
    PUBLICATION offers WITH (create_slot = false)`);
  afterTest(() => sql(`DROP SUBSCRIPTION ${name}`));

  const write = async (price) => {
    await publisher.query('UPDATE offer SET price = $1', [price]);
    return (await publisher.query('SELECT pg_current_wal_flush_lsn() AS position')).rows[0].position;
  };
  const key = `${database}:1`;
  const reads = [
    async (cache, options) => JSON.parse(await cache.get(key, options)).price,
    async (cache, options) => JSON.parse((await cache.getMany([key], options)).get(key)).price,
    async (cache, options) => Number(await cache.getOrLoad(key, 'SELECT price FROM offer', options)),
  ];
  const app = application();
  const first = await write(1);
  await app.caches(() => reads[0](app.cache, { minVersion: first }), 1);

  const hasty = application({ pool: { options: '-c mlcache.synchronous_apply_timeout=20' } });
  await sql('BEGIN; LOCK offer IN SHARE MODE');
  const minVersion = await write(2);
  try {
    for (const read of reads) await assert.rejects(read(hasty.cache, { minVersion }), { code: '55000' });
    assert.equal(await reads[0](hasty.cache), 1);
  } finally {
    await sql('COMMIT');
  }
  assert.equal(await reads[1](app.cache, { minVersion }), 2);

  await app.caches(() => app.one('SELECT price FROM offer'), 2);
  assert(await app.one(`SELECT mlcache.wait_applied($1, '${PATIENCE} ms')`, [await write(3)]));
  assert.equal(await app.one('SELECT price FROM offer'), 3);
  assert.deepEqual(app.warnings, []);
});
