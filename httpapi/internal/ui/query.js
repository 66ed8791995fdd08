// Turns the state of the view Events into parameters of the API.

import { get } from './api.js';

export const percentiles = ['p50', 'p90', 'p95', 'p99'];
export const functions = ['sum', 'avg', 'min', 'max', ...percentiles, 'distinct', 'last'];

// selectionOf returns the parameters that select events.
export function selectionOf({ topic, where, search, since, until, zone }) {
  return { [topic?.endsWith('*') ? 'topics' : 'topic']: topic, where, search, since, until, zone };
}

// measureOf returns what the chart shows: a function and its field, which the URL has as in
// sum=tokens. The default is the count.
export function measureOf(state) {
  const kind = functions.find((name) => state[name]) ?? 'count';
  const field = kind === 'count' ? '' : state[kind];
  return { kind, field, params: field ? { [kind]: field } : {}, label: field ? `${kind}(${field})` : kind };
}

// toMeasure returns the changes of the state that choose a measure.
export const toMeasure = (kind, field) => Object.fromEntries(functions.map((name) => [name, name === kind ? field : '']));

// pin has the node check a state, and returns its selection with absolute times and a last position.
// The chart, the list and the CSV file all use that selection, so they agree even while events
// arrive. It costs no scan, because there are no events after the last one.
export async function pin(state, signal) {
  const selection = selectionOf(state);
  const { by, window, top } = state;
  const { log, through, permalink } = await get('aggregate', { ...selection, ...measureOf(state).params, by, window, top, after: 'last' }, signal);
  const absolute = new URLSearchParams(permalink);
  return { ...selection, since: absolute.get('since'), until: absolute.get('until'), log, before: through + 1 };
}
