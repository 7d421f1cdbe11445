'use strict';
// The cases of the test of tenants, and the requests that a seed gives each of them.
const { createHash } = require('node:crypto');

const TENANTS = ['public', 'north', 'south'];
const SETTINGS = { search_path: 'search_path', role: 'role', setting: 'app.tenant' };
/** When each kind of connection can get its tenant. */
const MOMENTS = { plain: ['middleware', 'connect', 'transaction'], pool: ['middleware', 'checkout', 'transaction'], pgbouncer: ['transaction'] };
const CHOICES = {
  connections: Object.keys(MOMENTS),
  by: Object.keys(SETTINGS),
  moment: ['middleware', 'connect', 'checkout', 'transaction'],
  // What a function gets in place of a pool or client.
  handle: ['itself', 'object', 'closure', 'getter', 'private', 'proxy', 'knex', 'drizzle'],
  // Does the note of connect() reach the caller?
  taker: ['caller', 'helper'],
  caller: ['sequence', 'together', 'inherited'],
  start: ['cold', 'warm'],
};

const nameOf = (choice) => Object.values(choice).join(' ');

/** Is the tenant set only when somebody asks for a connection? */
const isLazy = ({ moment }) => moment === 'connect' || moment === 'checkout';

/** The manual wants a custom setting named in the scope. */
const hasScope = ({ by }) => by === 'setting';

function diceOf(name) {
  let count = 0;
  const next = () => createHash('sha256').update(`${process.env.MLC_SEED} ${name} ${count++}`).digest().readUInt32BE();
  return {
    pick: (items) => items[next() % items.length],
    shuffled: (items) => items.map((item) => [next(), item]).sort(([a], [b]) => a - b).map(([, item]) => item),
  };
}

function allCases() {
  let cases = [{}];
  for (const [name, values] of Object.entries(CHOICES)) cases = cases.flatMap((each) => values.map((value) => ({ ...each, [name]: value })));
  // Knex lends a connection only as a transaction.
  return cases.filter(({ connections, moment, handle }) => MOMENTS[connections].includes(moment) && (handle !== 'knex' || moment === 'transaction'));
}

/** It has every pair of choices. */
function sample() {
  const pairsOf = (choice) => Object.values(choice).flatMap((first, at, all) => all.slice(at + 1).map((second) => `${first} ${second}`));
  const [cases, chosen, covered] = [diceOf('sample').shuffled(allCases()).map((choice) => [choice, pairsOf(choice)]), [], new Set()];
  for (;;) {
    const gains = cases.map(([, pairs]) => pairs.filter((pair) => !covered.has(pair)).length);
    if (Math.max(...gains) === 0) return chosen;
    const [choice, pairs] = cases[gains.indexOf(Math.max(...gains))];
    chosen.push(choice);
    for (const pair of pairs) covered.add(pair);
  }
}

/** Each kind of read is made for each tenant, once alone and once in a random company. A `job` runs within its request. */
function requestsOf(choice) {
  const [dice, requests] = [diceOf(nameOf(choice)), []];
  for (const [cached, varies] of [['query', false], ['function', false], ['function', true]]) {
    // Without a connection of its own, a request has the tenant that the pool gives it.
    const alone = (tenant) => ({ tenant, cached, varies, holds: !isLazy(choice) && tenant !== 'public' });
    for (const tenant of TENANTS) {
      const writes = choice.moment === 'transaction' && dice.pick([false, true]);
      requests.push(alone(tenant), { ...alone(tenant), holds: true, writes, job: alone(dice.pick(TENANTS)) });
    }
  }
  return { requests, dice };
}

const expected = ({ tenant, writes, job }) => [...job ? expected(job) : [], writes ? `${tenant} has written` : tenant];

/** Follows "Node" and "Your own writes" in docs/reference/memoize.md. */
function promisesHit(choice, { tenant, cached, holds, writes, job }, isBesideIdle) {
  if (writes) return false;
  if (cached === 'query') return true;
  if (isBesideIdle && !['itself', 'object'].includes(choice.handle)) return false;
  if (job && choice.moment === 'connect') return false; // Nothing is known of a connection that has run nothing.
  // Another connection that may be the caller's must agree with it, and a hidden one with the pool.
  const isAmongOthers = Boolean(job) || (choice.start === 'warm' && choice.caller !== 'sequence');
  const isHidden = holds && !['itself', 'object', 'drizzle'].includes(choice.handle);
  return hasScope(choice) || (!isAmongOthers && (!isHidden || isLazy(choice) || tenant === 'public'));
}

module.exports = { SETTINGS, allCases, expected, hasScope, isLazy, nameOf, promisesHit, requestsOf, sample };
