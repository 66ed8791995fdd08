// The newest events in the view Cluster. The list doesn't change while someone reads it: after
// "Pause", under the pointer, with the keyboard in it, or with an event open.

import { here, linkToEvent } from './address.js';
import { activeTopics, Latest, pause, previews } from './api.js';
import { $, h, options, put, set, update, walkWithArrows } from './dom.js';
import { clockOrDay, whole } from './format.js';
import { hasToken } from './session.js';

const rows = 10, previewBytes = 200;

const list = $('tail-rows'), topic = $('tail-topic'), find = $('tail-find');
const loading = new Latest();
let paused = false, busy = false;
// log has the position of the newest event, and how many events retention has removed. shown is the
// same for the time when the events in the list were loaded.
let log = { newest: 0, removed: 0 }, shown = null;
let events = [];
// topicCount is how many topics there were when the menu was filled.
let topicCount = 0, isFilling = false;

topic.addEventListener('change', () => load());
find.addEventListener('input', () => load());
$('tail-pause').addEventListener('click', (e) => {
  paused = !paused;
  set(e.target, 'aria-pressed', paused);
  put(e.target, paused ? 'Resume' : 'Pause');
  refresh();
});
walkWithArrows(list);
list.addEventListener('keydown', (e) => e.key === 'Escape' && document.activeElement.blur());

export function showFrame({ stats, topics }) {
  log = { newest: stats.unique_processed_db, removed: stats.unique_processed_db - stats.retained };
  if (topics !== topicCount && !isFilling) fillMenu(stats.topics_count.map((t) => t.topic).sort(), topics);
  refresh();
}

// fillMenu offers the topics. A frame names only the largest of them.
async function fillMenu(largest, count) {
  [topicCount, isFilling] = [count, largest.length < count];
  const names = isFilling ? await activeTopics().catch(() => largest) : largest;
  const chosen = topic.value;
  topic.replaceChildren(h('option', { value: '' }, 'All topics'), ...options([...new Set([...names, chosen])].filter(Boolean)));
  topic.value = chosen;
  if (isFilling) await pause(3000); // The list of all topics can have megabytes.
  isFilling = false;
}

const isHeld = () => paused || Boolean(here().event) || list.matches(':hover') || list.querySelector(':focus-visible') !== null;

function refresh() {
  const waiting = log.newest - (shown?.newest ?? 0);
  put($('tail-state'), isHeld() ? `paused${waiting > 0 ? `, ${whole(waiting)} newer` : ''}` : 'live');
  $('tail-state').classList.toggle('hold', isHeld());
  if (busy || shown && isHeld()) return;
  // Looking for an event_id may read the whole log, so only typing one starts from scratch.
  if (!shown || waiting < 0 || log.removed !== shown.removed && !find.value) load();
  else if (waiting > 0) load(shown.newest);
}

// load fills the list. With a position, it only adds the events after it.
async function load(after) {
  const upTo = log;
  const query = { topic: topic.value, event_id: find.value.trim(), after, before: upTo.newest + 1 };
  busy = true;
  await loading.run(async (signal) => {
    const page = await previews({ ...query, limit: rows, preview: previewBytes, consistency: 'stale' }, signal);
    events = [...page.events, ...after ? events : []].slice(0, rows);
    [shown, busy] = [upTo, false];
    update(list, events.map(row), !events.length && h('li', { class: 'none' }, whyEmpty(query)));
  }, (error) => {
    [shown, busy] = [null, false];
    update(list, h('li', { class: 'none' }, error.message));
  });
}

const row = (event) => h('li', {}, h('a', { href: linkToEvent(event.id) },
  h('span', { class: 'id' }, whole(event.id)),
  h('span', { class: 'topic' }, event.topic),
  h('span', { class: 'key' }, event.event_id),
  h('span', { class: 'payload' }, event.preview),
  h('span', { class: 'when' }, clockOrDay(event.processed_at))));

function whyEmpty({ topic, event_id: id }) {
  if (id) return `No stored event${topic && ` in ${topic}`} has the event_id “${id}”.`;
  if (topic) return `No stored events in ${topic}.`;
  if (log.newest) return 'Retention has removed all events.';
  // A cluster with tokens is probably meant for real events.
  return hasToken() ? 'No events yet.' : 'No events yet. Run "oncelog sample" for a month of examples.';
}
