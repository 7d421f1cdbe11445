'use strict';
// What the source of a vary, scope or key names besides its parameters and its own variables.
//
// This is no parser. A word that it does not understand counts as an outer variable, which costs only hits.

/**
 * @typedef {object} Names
 * @property {string[]} variables The outer variables that it reads.
 * @property {string[]} calls The outer functions that it calls, once for each place.
 * @property {string[]} lookups The outer variables that only name an item.
 * @property {boolean} hasClock
 */

const WORD = String.raw`[\p{ID_Start}_$][\p{ID_Continue}$]*`;
const PATH = String.raw`${WORD}(?:\.#?${WORD})*`;
const pattern = (/** @type {string} */ source) => new RegExp(source, 'gu');

/** Comments, strings, templates, and regular expressions that are arguments. */
const TEXTS = /\/\/.*|\/\*[^]*?\*\/|(['"`])(?:\\[^]|(?!\1)[^\\])*\1|(?<=\()\/(?:\\.|[^/\\\n])+\/\w*/g;
const PLACEHOLDERS = /(?<=\$\{)(?:[^{}]|\{[^{}]*\})*/g;
const PROPERTY_NAMES = pattern(String.raw`(?<=[{,]\s*)${WORD}\s*:`);
/** Compilers write the call of an imported function as (0, module.name)(). */
const IMPORTED = pattern(String.raw`\(0,\s*(${PATH})\)(?=\()`);
/** The head of the function, the parameters of inner ones, and declarations. */
const BINDINGS = pattern([
  String.raw`^[\w$\s]*\([^()]*\)`,
  String.raw`(?:\([^()]*\)|${WORD})(?=\s*=>)`,
  String.raw`\b(?:function|catch)\s*\([^()]*\)`,
  String.raw`\b(?:const|let|var)\b\s*(?:[{[][^=;()]*[}\]](?=\s*=)|[{[][^}\]]*|${WORD}(?:,\s*${WORD})*)`,
].join('|'));
const ERRORS = pattern(String.raw`\bthrow new ${PATH}`);
const DEFAULTS = /=[^,]*/g;
const USES = pattern(String.raw`(?<![\p{ID_Continue}$.#])(${PATH})(\()?`);
/** What precedes the name of an item, as in store.get(TENANT) or getStore()[TENANT]. */
const LOOKUP = /(?:\.get\w*\(|\)\.?\[)$/;

const CLOCKS = ['Date', 'performance', 'Temporal'];
const OF_THE_LANGUAGE = new Set([...CLOCKS, ...`arguments break case catch const continue default else false finally for
  function if in instanceof let new null of return switch throw true try typeof undefined var void while
  Array BigInt Boolean Buffer Error Infinity Intl JSON Map Math NaN Number Object RangeError Set String Symbol TypeError URL
  URLSearchParams decodeURIComponent encodeURIComponent isNaN parseFloat parseInt structuredClone`.split(/\s+/)]);

/** @param {string} source @returns {string} */
function withoutTexts(source) {
  return source.replace(TEXTS, (text, quote) => {
    if (quote === '`') return ` [${withoutTexts(String(text.match(PLACEHOLDERS)))}]`;
    return quote ? ' 0 ' : ' ';
  });
}

/** @param {Function} give @returns {Names} */
function namesOf(give) {
  const source = Function.prototype.toString.call(give);
  if (source.endsWith('{ [native code] }')) {
    const isOfLanguage = [String, Number, JSON.stringify, Date.now].some((each) => each === give);
    return { variables: [], calls: isOfLanguage ? [] : [`${give.name}()`], lookups: [], hasClock: give === Date.now };
  }
  const code = withoutTexts(source)
    .replaceAll('...', ' ')
    .replace(/\s*\??\.\s*/g, '.')
    .replaceAll('.(', '(')
    .replace(ERRORS, ' ')
    .replace(IMPORTED, ' $1')
    .replace(PROPERTY_NAMES, ' ');
  const own = (code.match(BINDINGS) ?? []).flatMap((binding) => binding.replace(DEFAULTS, '').match(pattern(WORD)) ?? []);
  /** @type {Names} */
  const names = { variables: [], calls: [], lookups: [], hasClock: false };
  for (const { 1: path, 2: call, index } of code.matchAll(USES)) {
    const [root] = path.split('.');
    names.hasClock ||= CLOCKS.includes(root);
    if (own.includes(root) || OF_THE_LANGUAGE.has(root)) continue;
    if (call) names.calls.push(`${path}()`);
    else names[LOOKUP.test(code.slice(0, index)) ? 'lookups' : 'variables'].push(path);
  }
  return names;
}

module.exports = { namesOf };
