// pages.js pages MODE: asks for each page of $PAGES, and prints the values, and which pages were loaded.
//
//   read    also prints the values of a twin that has no cache
//   late    stores an old value at each miss, as a slow reader does
//   browse  reads until it is killed
'use strict';
const { Client } = require('pg');
const { remember, close } = require('./my_cache');

async function main(mode) {
  const database = new Client();
  const seen = { values: {}, twin: {}, loaded: {} };
  await database.connect();
  do {
    for (const [name, { query, tags }] of Object.entries(JSON.parse(process.env.PAGES))) {
      const compute = async () => (await database.query({ text: query, rowMode: 'array' })).rows[0]?.[0] ?? '';
      seen.values[name] = await remember(name, tags, () => {
        seen.loaded[name] = true;
        return mode === 'late' ? 'old' : compute();
      });
      seen.twin[name] = mode === 'read' ? await compute() : null;
    }
  } while (mode === 'browse');
  console.log(JSON.stringify(seen));
  await Promise.all([database.end(), close()]);
}

main(process.argv[3]);
