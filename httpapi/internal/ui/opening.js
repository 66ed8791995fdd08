// Chooses the time range with which the view Events opens. A chart of all time reads the whole log, which
// takes minutes if it has a billion events.

import { get, previews } from './api.js';
import { measureOf, selectionOf } from './query.js';
import { lengths } from './windows.js';

// A node reads quickEvents in about a second. It reads fewEvents as quickly, even if they are spread over the log.
const quickEvents = 5_000_000, fewEvents = 20_000;

const { minute, hour, day } = lengths;
const presets = { '30d': 30 * day, '7d': 7 * day, '24h': day, '1h': hour, '15m': 15 * minute };

// allTime is the part of a state that asks for the whole log, however large it is.
export const allTime = { since: '', until: '', range: 'all' };

// openingSince returns a value for since that keeps the first chart quick, or '' to leave the state as it is.
export async function openingSince(state, signal) {
  const hasRange = state.since || state.until || state.range === allTime.range;
  // A link to a customer's usage must show the same total as the page that it came from.
  const isQuestion = state.where.length || state.search || measureOf(state).field;
  if (hasRange || isQuestion) return '';
  const sample = async (before) => (await previews({ ...selectionOf(state), before, limit: 9, preview: 1 }, signal)).events;
  const newest = await sample('');
  if (!newest.length || newest[0].id <= quickEvents) return '';
  const older = await sample(newest[0].id - quickEvents + 1);
  if (!older.length || await isSmall(state.topic, signal)) return '';
  const from = medianTime(older), to = medianTime(newest), now = Date.now();
  // No preset fits a very busy log, or one whose events ended long ago.
  const preset = Object.keys(presets).find((name) => from <= now - presets[name] && now - presets[name] <= to);
  return preset ?? `${new Date(from).toISOString().slice(0, 19)}Z`;
}

// medianTime isn't misled by a few late events, or by a publisher with a wrong clock.
const medianTime = (events) => events.map((e) => Date.parse(e.timestamp)).sort((a, b) => a - b)[events.length >> 1];

async function isSmall(topic, signal) {
  if (!topic) return false;
  const topics = await get('topics', { consistency: 'stale' }, signal);
  return topics.some((t) => t.topic === topic && t.retained <= fewEvents);
}
