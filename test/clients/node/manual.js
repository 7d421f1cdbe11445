'use strict';
// Runs the manual's JavaScript for pool() and memoize(), each page as one program, in the current directory.
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { readFileSync } = require('node:fs');
const { PATIENCE, applied, database, main, test } = require('./rig');

function blocks(page, language) {
  const top = process.env.MLC_MANUAL ?? `${__dirname}/../../..`;
  const text = readFileSync(`${top}/docs/${page}`, 'utf8');
  return [...text.matchAll(/^```(\w+)\n(.*?)^```/gms)].filter((block) => block[1] === language).map((block) => block[2]).join('');
}

/** Returns the output of the page's code, and the value of `last` after it with the counts of outcomes. */
async function follow(page, last) {
  await applied(blocks(page, 'sql'));
  const program = `${blocks(page, 'js')} console.log(JSON.stringify([${last}, cache.stats().reasons])); process.exit();`
    .replace('redis://127.0.0.1:6379', process.env.MLC_REDIS_SOCKET)
    .replace('new pg.Pool())', 'new pg.Pool(), {})')
    .replace('new pg.Pool(), {', `$& timeout: ${PATIENCE}, lease: ${PATIENCE},`);
  const output = execFileSync('node', ['--input-type=module', '-e', program],
    { encoding: 'utf8', env: { ...process.env, PGDATABASE: database } });
  return [output, JSON.parse(output.trim().split('\n').at(-1))];
}

test('node-postgres.md', async () => {
  const [output, last] = await follow('node-postgres.md', "(await pool.query('SELECT name FROM author WHERE id = $1', [7])).rows");
  assert.match(output, /^1$/m);
  assert.match(output, /'SELECT random\(\)': \{\s+'It calls/);
  assert.deepEqual(last, [[{ name: 'Ada' }], { not_stored: 4, off: 3, uncacheable: 1, miss: 1, redis: 2 }]);
});

test('memoize.md', async () => {
  const [, [totals, { miss, redis, ...others }]] = await follow('memoize.md', '[await total(7), await total(7)]');
  assert.deepEqual([totals, miss, redis > 0, others], [['20.50', '20.50'], 1, true, {}]);
});

main();
