'use strict';
// Sits between a Client of node-postgres and its connection. Only this file uses the driver's internals.
//
// A query is taken over when the driver is about to send it. All subclasses, hooks and agents of
// the application have run by then, and nothing else is in flight. Ordering, timeouts, type
// parsers, callbacks and errors remain the driver's work, on a hit too.

/** A result as PostgreSQL sent it. @typedef {{fields: any[], rows: (string | null)[][], tag: string}} Raw */
/**
 * @typedef {object} Owner
 * @property {(query: any) => () => Promise<void>} queued Is called in the caller's context. What it returns
 *   is called at the query's turn, and must use one of pass(), run() and replay().
 * @property {(name: string, message: any) => void} heard Gets each message before the driver does.
 */

const BOOL = 16;
const LOST = 'the connection is lost';
const OF_A_RESULT = new Set(['parseComplete', 'rowDescription', 'dataRow', 'commandComplete', 'emptyQuery']);

/** @param {any} client @returns {any[]} */
const queueOf = (client) => client._queryQueue ?? client.queryQueue;

/** The clients that a pool has given out. Older pools have no event for a release. @param {any} pool @returns {any[]} */
function checkedOut({ _clients: clients, _idle: idle }) {
  if (clients.length === idle.length) return [];
  const resting = new Set(idle.map((/** @type {any} */ { client }) => client));
  // One that is still connecting has no release().
  return clients.filter((/** @type {any} */ client) => client.release && !resting.has(client));
}

/** The function with which the driver converts a parameter. @param {any} Query @returns {(value: unknown) => unknown} */
function converterOf(Query) {
  /** @type {any} */
  let bound;
  const skip = () => {};
  const bind = (/** @type {unknown} */ message) => { bound = message; };
  new Query('').prepare({ bind, parse: skip, describe: skip, execute: skip, sync: skip });
  return bound.valueMapper;
}

class Wire {
  /** The query whose turn it is, until it is passed or finished. @type {any} */
  #query = null;
  /** @type {{raw: Raw, isOwn: boolean, end: () => void} | null} */
  #exchange = null;
  /** An error waits for ReadyForQuery, since the session's report comes between them. @type {unknown} */
  #error = null;
  #holdsErrors = false;
  /** The ReadyForQuery that the driver has yet to get. @type {unknown} */
  #ready = null;
  #isLost = false;
  #fieldPrototype = Object.prototype;
  /** The texts of named statements, which neither a hit nor a recording prepares. @type {Map<string, string>} */
  #texts = new Map();
  #client;
  #Query;
  #convert;
  #emit;

  /** Throws for a client that cannot be followed, and leaves it unchanged. @param {any} client @param {Owner} owner */
  constructor(client, owner) {
    const [{ connection }, queue] = [client, queueOf(client)];
    if (client.pipeline || !connection || !queue || !client._handleReadyForQuery) {
      throw new Error('the client is native, in pipeline mode, or of an unknown kind');
    }
    this.#client = client;
    this.#Query = client.constructor.Query;
    this.#convert = converterOf(this.#Query);
    this.#emit = connection.emit.bind(connection);
    /** Idle, in a transaction, or in a failed one: I, T or E. @type {string} */
    this.status = client.getTransactionStatus?.() ?? 'I';
    connection.emit = (/** @type {string} */ name, /** @type {any[]} */ ...args) => {
      owner.heard(name, args[0]);
      return this.#withholds(name, args[0]) || this.#emit(name, ...args);
    };
    queue.push = (query) => this.#push(query, owner.queued(query));
  }

  /** @param {any} query @param {() => Promise<void>} turn */
  #push(query, turn) {
    const { submit } = query;
    query.submit = () => {
      this.#query = Object.assign(query, { submit });
      turn().then(() => this.#finish(query, null), (error) => this.#finish(query, error));
    };
    return Array.prototype.push.call(queueOf(this.#client), query);
  }

  /** Takes a turn without a query, which the application's hooks do not see. @param {() => Promise<void>} turn */
  enqueue(turn) {
    return new Promise((resolve, reject) => {
      if (this.#isLost) throw new Error(LOST);
      this.#push(new this.#Query('', (/** @type {unknown} */ error) => (error ? reject(error) : resolve(null))), turn);
      this.#client._pulseQueryQueue();
    });
  }

  get isIdle() {
    return this.#client.readyForQuery && queueOf(this.#client).length === 0;
  }

  /** Does it get all its rows in one round trip, unlike a cursor or a stream? @param {any} query */
  #isPlain(query) {
    return query.constructor === this.#Query && !query.rows && Boolean(query.callback);
  }

  /**
   * Gives a query its final text and parameters. Returns false for one that must be passed.
   * @param {any} query
   */
  resolve(query) {
    if (!this.#isPlain(query)) return false;
    const known = query.name && (this.#client.connection.parsedStatements[query.name] ?? this.#texts.get(query.name));
    if (known && (query.text ??= known) !== known) return false;
    if (typeof query.text !== 'string' || (query.values && !Array.isArray(query.values))) return false;
    try {
      query.values &&= query.values.map((/** @type {unknown} */ value) => this.#convert(value));
    } catch {
      return false; // The driver will meet the same error, and report it.
    }
    if (query.name) this.#texts.set(query.name, query.text);
    return true;
  }

  /** Returns whether the driver must not get this message now. @param {string} name @param {any} message */
  #withholds(name, message) {
    const exchange = this.#exchange;
    if (exchange && OF_A_RESULT.has(name)) {
      if (name === 'dataRow') exchange.raw.rows.push(message.fields);
      else if (name === 'rowDescription') exchange.raw.fields = message.fields;
      else if (name === 'commandComplete') exchange.raw.tag = message.text;
      return exchange.isOwn;
    }
    switch (name) {
      case 'copyInResponse': // No ReadyForQuery may follow its error.
        this.#holdsErrors = false;
        return false;
      case 'errorMessage':
        if (this.#holdsErrors) this.#error ??= message;
        return this.#holdsErrors;
      case 'readyForQuery':
        this.status = message.status;
        if (exchange && !exchange.isOwn) this.#ready = message;
        break;
      case 'end': case 'error':
        this.#isLost = true;
        break;
      default:
        return false;
    }
    this.#holdsErrors = false;
    this.#exchange = null;
    exchange?.end();
    if (exchange && !this.#isLost) return true;
    this.#releaseError();
    return false;
  }

  #releaseError() {
    const error = this.#error;
    this.#error = null;
    if (error) this.#emit('errorMessage', error);
  }

  /** @param {any} query @param {boolean} isOwn @returns {Promise<Raw>} */
  async #send(query, isOwn) {
    const raw = { fields: [], rows: [], tag: '' };
    if (!this.#isLost) {
      this.#holdsErrors = true;
      query.submit(this.#client.connection);
      await new Promise((resolve) => { this.#exchange = { raw, isOwn, end: () => resolve(null) }; });
    }
    const error = this.#isLost ? new Error(LOST) : this.#error;
    if (isOwn) this.#error = null;
    if (error) throw error;
    return raw;
  }

  /**
   * Runs a statement of our own ahead of the query. Its values are texts and booleans.
   * @param {string} text @param {unknown[]} [values] @returns {Promise<{rows: any[]}>}
   */
  async query(text, values) {
    const { fields, rows } = await this.#send(new this.#Query(text, values), true);
    if (fields.length > 0) this.#fieldPrototype = Object.getPrototypeOf(fields[0]);
    return {
      rows: rows.map((row) => Object.fromEntries(
        fields.map(({ name, dataTypeID }, at) => [name, dataTypeID === BOOL ? row[at] === 't' : row[at]]))),
    };
  }

  /** Leaves the query to the driver. */
  pass() {
    const error = this.#isLost ? null : this.#query.submit(this.#client.connection);
    if (error) throw error;
    this.#holdsErrors = this.#isPlain(this.#query);
    this.#query = null;
  }

  /** Sends the query with comments. Its caller is answered when the turn ends. @param {(text: string) => string} marked */
  run(marked) {
    const query = this.#query;
    query.name = undefined; // PostgreSQL must parse the comment.
    return this.#send(Object.create(query, { text: { value: marked(query.text) } }), false);
  }

  /** Answers the query without PostgreSQL. @param {Raw} raw */
  replay({ fields, rows, tag }) {
    const query = this.#query;
    query.handleRowDescription({ fields: fields.map((field) => Object.assign(Object.create(this.#fieldPrototype), field)) });
    for (const row of rows) query.handleDataRow({ fields: row });
    query.handleCommandComplete({ text: tag });
  }

  /** Ends a turn. What the caller's callback throws is uncaught, as with the driver. @param {any} query @param {unknown} error */
  #finish(query, error) {
    if (this.#query !== query) return;
    process.nextTick(() => {
      const ready = this.#ready;
      this.#query = this.#ready = null;
      if (this.#isLost) return; // The driver has failed all its queries.
      this.#error ??= error;
      this.#releaseError();
      if (ready) this.#emit('readyForQuery', ready);
      else this.#client._handleReadyForQuery({ status: this.status });
    });
  }
}

module.exports = { Wire, checkedOut };
