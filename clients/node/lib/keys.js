'use strict';
// Names in Redis, spelled as the extension spells them.

const SLOTS = 16384;

/** @param {string} char */
const percent = (char) => '%' + char.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0');

/**
 * What PostgreSQL prints for the value under the formats that keys are made with.
 * @param {unknown} value @param {string} column
 */
function text(value, column) {
  if (typeof value === 'string') return value;
  if (typeof value === 'boolean') return value ? 't' : 'f';
  if (typeof value === 'bigint' || Number.isSafeInteger(value)) return String(value);
  if (value instanceof Date) return value.toISOString().replace('T', ' ').replace(/\.?0*Z/, '+00');
  if (value instanceof Uint8Array) return '\\x' + Buffer.from(value).toString('hex');
  throw new TypeError(`cannot spell ${value} for {${column}}: pass PostgreSQL's text of it`);
}

/** @type {typeof import('./index').key} */
function key(template, values) {
  return template.replace(/\{\{|\}\}|\{([^{}]+)\}|[{}]/g, (part, column) => {
    if (column) return text(values[column], column).replace(/[^\w.~@+=,\x80-\uffff-]/g, percent);
    if (part.length === 2) return part[0];
    throw new TypeError(`a literal brace must be written twice in '${template}'`);
  });
}

/** The slot of a key in a Redis Cluster: CRC-16/XMODEM of its hash tag. @param {string} name */
function slot(name) {
  let crc = 0;
  for (const byte of Buffer.from(/^[^{]*\{([^}]+)\}/.exec(name)?.[1] ?? name)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1) & 0xffff;
  }
  return crc % SLOTS;
}

const slotNumbers = new Uint32Array(SLOTS);
let tried = 0;

/** The lowest number from 1 on whose digits fall into the slot. @param {number} wanted */
function slotNumber(wanted) {
  while (!slotNumbers[wanted]) {
    tried++;
    slotNumbers[slot(String(tried))] ||= tried;
  }
  return slotNumbers[wanted];
}

/**
 * The sorted set that lists a tag's keys. In a cluster it is in the member's slot.
 * @param {string} tag @param {string} member
 * @param {{namespace: string, cluster: boolean}} server
 */
function tagIndex(tag, member, { namespace, cluster }) {
  const name = `tag:${namespace}:t:${tag.replace(/[%{}]/g, percent)}`;
  return cluster ? `mlc:state:{${slotNumber(slot(member))}}${name}` : `mlc:${name}`;
}

module.exports = { key, slot, tagIndex };
