'use strict';
// Behind a pgpool that sends reads to a standby, misses are stored all the same.
const { application, main, pg, sql, test, until } = require('./rig');

test('queries and functions are stored, also in a transaction', async () => {
  const [{ position }] = await sql('SELECT pg_current_wal_lsn() AS position');
  const standby = new pg.Pool({ host: process.env.MLC_STANDBY });
  await until(async () => (await standby.query('SELECT pg_last_wal_replay_lsn() >= $1 AS ok', [position])).rows[0].ok);
  await standby.end();
  const app = application({ pool: { host: process.env.MLC_PGPOOL, max: 1 } });
  const hits = (read) => until(async () => await read() && app.outcomes.at(-1) === 'redis');
  await hits(() => app.name(1));
  await hits(app.cache.memoize(() => app.name(2)));
  const client = await app.connect();
  await client.query('BEGIN');
  await hits(() => app.name(3, client));
  await client.query('COMMIT');
});

main();
