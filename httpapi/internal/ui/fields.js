// Names the fields of events and writes conditions for them, in the language of GET /events.

import { isClosing, isNumeric, isOpening, parts, plain } from './json.js';

export const ownFields = ['topic', 'source', 'event_id'];

// A payload's field with one of these names needs the prefix "payload.".
const reserved = [...ownFields, 'payload', 'timestamp', 'processed_at'];

// fieldAt returns the name of the field at a path into a payload.
export function fieldAt(path) {
  const isWord = (step) => typeof step === 'string' && /^[\p{L}\p{N}_@$][\p{L}\p{N}_@$.-]*$/u.test(step);
  if (!path.every(isWord)) return `/payload/${path.map((step) => String(step).replaceAll('~', '~0').replaceAll('/', '~1')).join('/')}`;
  const dotted = path.join('.');
  return reserved.includes(dotted) || dotted.startsWith('payload.') ? `payload.${dotted}` : dotted;
}

// conditions returns the conditions that a field has a value, given as JSON, and that it doesn't.
export function conditions(field, json) {
  const left = /[=!<>"\s]/.test(field) ? JSON.stringify(field) : field;
  if (json === 'null') return { is: `!${left}`, isNot: left };
  // Without quotes, the string "1.50" would also find the number 1.5, and "null" or "a,b" would get a warning.
  const isWord = /^[\p{L}/][\p{L}\p{N}_./:@-]*$/u.test(plain(json));
  const right = isWord && !/^"(null|nil|none|undefined|true|false)"$/i.test(json) ? plain(json) : json;
  return { is: `${left}=${right}`, isNot: `${left}!=${right}` };
}

// valuesOf maps the fields of a payload, or of its beginning, to their JSON. It leaves out what is in
// arrays, which would make poor columns.
export function valuesOf(payload) {
  const values = new Map();
  for (const { path, text } of parts(payload)) {
    if (!isOpening(text) && !isClosing(text) && path.every((step) => typeof step === 'string')) values.set(fieldAt(path), text);
  }
  return values;
}

// commonFields returns the fields of some results of valuesOf as { name, numeric, longest }, the most
// common ones first, and otherwise in the payloads' order. longest is the length of the longest value.
export function commonFields(payloads) {
  const fields = new Map();
  for (const [name, json] of payloads.flatMap((values) => [...values])) {
    if (json === 'null') continue;
    const { count = 0, numeric = true, longest = 0 } = fields.get(name) ?? {};
    fields.set(name, { name, count: count + 1, numeric: numeric && isNumeric(json), longest: Math.max(longest, json.length) });
  }
  return [...fields.values()].sort((a, b) => b.count - a.count);
}

// signsOfErrors has the names and the values that usually mean an error in a log.
const signsOfErrors = [
  [/(^|\.)(level|severity(_?text)?|status)$/i, /^"(err(or)?|fatal|crit(ical)?|alert|emerg(ency)?|panic|failed)"$/i],
  [/(^|\.)status(_?code)?$/i, /^"?5\d\d"?$/],
  [/^(error|exception)(\.message)?$/i, /^(true$|"[^"])/],
];

// errorsIn returns the fields that report an error, in a result of valuesOf.
export function errorsIn(values) {
  const isError = (field) => signsOfErrors.some(([name, value]) => name.test(field) && value.test(values.get(field)));
  return [...values.keys()].filter(isError);
}
