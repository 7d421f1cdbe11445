// node_postgres.js MODE STATEMENT...: for test/t/323_results_drivers.pl.
'use strict';

const { Client } = require('pg');

/**
 * @param {string} mode
 * @param {string[]} statements
 */
async function main(mode, statements) {
  const client = new Client({ binary: mode.includes('binary'), types: { getTypeParser: () => String } });
  await client.connect();
  for (const text of statements) {
    const name = mode.includes('prepared') ? `s${statements.indexOf(text)}` : undefined;
    for (let run = 1; run <= 12; run++) {
      const { rowCount, fields, rows } = await client.query({ name, text, values: [run % 3] });
      console.log(JSON.stringify([rowCount, fields, rows]));
    }
  }
  await client.end();
}

main(process.argv[2], process.argv.slice(3));
