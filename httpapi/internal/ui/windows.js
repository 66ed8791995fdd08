// The windows of time that a chart has a bar for. The node decides where each one starts, and writes
// that on the zone's clock, as in "2026-12-01T00:00:00+01:00". So no code here knows about zones.

import { previews } from './api.js';

const second = 1000, minute = 60 * second, hour = 60 * minute, day = 24 * hour;

// lengths has the windows that the page offers. Those of more than an hour are only about that long.
export const lengths = {
  '1s': second, '10s': 10 * second, minute, '5m': 5 * minute, '15m': 15 * minute, hour,
  '2h': 2 * hour, '3h': 3 * hour, '4h': 4 * hour, '6h': 6 * hour, '8h': 8 * hour, '12h': 12 * hour,
  day, week: 7 * day, month: 30.4 * day, year: 365.25 * day,
};

// A link may spell a window as dashboards do.
const spellings = new Map(Object.entries({ '1m': 'minute', '1h': 'hour', '1d': 'day', '24h': 'day', '1w': 'week', '7d': 'week', '1y': 'year' }));
export const windowName = (window) => spellings.get(window) ?? window;

// lengthOf also knows the other durations that a meter can have, such as 30m or 14d.
export function lengthOf(window) {
  const [, count, unit] = /^(\d+)([a-z]+)$/.exec(window) ?? [];
  return lengths[window] ?? count * { ns: 1e-6, ms: 1, s: second, m: minute, h: hour, d: day }[unit];
}

const isPartOfDay = (window) => lengthOf(window) > hour && lengthOf(window) < day;

// A chart gets about calmBars if nobody chooses a window, and never more than maxBars.
const calmBars = 100;
export const maxBars = 1000;

export const barsIn = ({ from, to }, window) => Math.ceil((to - from) / lengthOf(window));

// windowFor goes from hours straight to days, which are easier to compare than parts of a day.
export const windowFor = (span) =>
  Object.keys(lengths).find((window) => !isPartOfDay(window) && barsIn(span, window) <= calmBars) ?? 'year';

// spanOf returns the times that a pinned selection covers, as { from, to } in milliseconds. Where the
// selection is open, the topic's first or last event is the limit, which the time index finds quickly.
export async function spanOf(selection, signal) {
  const edge = async (order) => {
    const { events } = await previews({ ...selection, where: [], search: '', order, limit: 1, preview: 1 }, signal);
    return events.length ? Date.parse(events[0].timestamp) : Date.now();
  };
  const { since, until } = selection;
  const [from, to] = await Promise.all([since ? Date.parse(since) : edge('timestamp'), until ? Date.parse(until) : edge('-timestamp')]);
  // "The last hour" ends now, even if its events end earlier.
  return { from, to: since && !until ? Math.max(to, Date.now()) : to };
}

// boundsOf returns the since and until that select the window that begins at start. Windows of more than
// an hour are given without an offset, so that the node accounts for days of 23 or 25 hours.
export function boundsOf(start, window) {
  const [wall, offset] = [start.slice(0, 19), start.slice(19)];
  const end = new Date(`${wall}Z`);
  if (window === 'year') end.setUTCFullYear(end.getUTCFullYear() + 1);
  else if (window === 'month') end.setUTCMonth(end.getUTCMonth() + 1);
  // If the clock has skipped a window's first hour, start is later than usual, but the end isn't.
  else if (isPartOfDay(window)) end.setTime((Math.floor(end / lengthOf(window)) + 1) * lengthOf(window));
  else end.setTime(end.getTime() + lengthOf(window));
  const until = end.toISOString().slice(0, 19) + offset;
  const [from, to] = [Date.parse(start), Date.parse(until)];
  if (lengthOf(window) <= hour) return { since: start, until, from, to };
  const length = isPartOfDay(window) ? 16 : 10;
  return { since: start.slice(0, length), until: until.slice(0, length), from, to };
}

// withEmpty adds the starts of the windows without events, as far as they lie within a span. It only knows the
// offsets of the given starts, so it adds times of day only between two starts with the same offset.
export function withEmpty(starts, window, span) {
  if (barsIn(span, window) > maxBars) return starts;
  const hasDates = lengthOf(window) >= day, all = [...starts];
  const fill = (start, step, { from, to }) => {
    for (let next = shifted(start, window, step); ; next = shifted(next, window, step)) {
      const bounds = boundsOf(next, window), middle = (bounds.from + bounds.to) / 2;
      if (!(middle > from && middle < to)) return;
      all.push(next);
    }
  };
  if (hasDates) fill(starts[0], -1, span);
  starts.forEach((start, i) => {
    const next = starts[i + 1];
    if (hasDates || next?.slice(19) === start.slice(19)) fill(start, 1, { ...span, to: next ? Date.parse(next) : span.to });
  });
  return all.sort((a, b) => Date.parse(a) - Date.parse(b));
}

// shifted moves a start by a number of windows, and keeps its offset.
function shifted(start, window, count) {
  const wall = new Date(`${start.slice(0, 19)}Z`);
  if (window === 'year') wall.setUTCFullYear(wall.getUTCFullYear() + count);
  else if (window === 'month') wall.setUTCMonth(wall.getUTCMonth() + count);
  else wall.setTime(wall.getTime() + count * lengthOf(window));
  return wall.toISOString().slice(0, 19) + start.slice(19);
}

const months = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

// labelsOf returns a short name for each window, given their starts in order. A name has the date or
// the year only if it differs from the previous window's. The first has its year if another year follows.
export function labelsOf(starts, window) {
  const spansYears = starts[0]?.slice(0, 4) !== starts.at(-1)?.slice(0, 4);
  return starts.map((start, i) => {
    const differs = (length) => start.slice(0, length) !== starts[i - 1]?.slice(0, length);
    const year = start.slice(0, 4), month = months[start.slice(5, 7) - 1], date = `${month} ${Number(start.slice(8, 10))}`;
    if (window === 'year') return year;
    if (window === 'month') return `${month} ${year}`;
    if (lengthOf(window) >= day) return spansYears && differs(4) ? `${date}, ${year}` : date;
    const time = start.slice(11, lengthOf(window) < minute ? 19 : 16);
    return differs(10) ? `${date}, ${time}` : time;
  });
}

// nameOf returns the full name of a window. The offset tells the repeated hour in autumn apart.
export function nameOf(start, window) {
  if (lengthOf(window) < day) return `${start.slice(0, 10)} ${start.slice(11, 19)} ${start.slice(19).replace('Z', 'UTC')}`;
  return window === 'week' ? `Week of ${start.slice(0, 10)}` : start.slice(0, { month: 7, year: 4 }[window] ?? 10);
}
