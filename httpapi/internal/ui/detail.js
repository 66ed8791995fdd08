// One event with its whole payload, in a panel on top of any view. Each value offers to filter or
// group by it.

import { go, here, linkTo } from './address.js';
import { Latest, request } from './api.js';
import { copy } from './dialogs.js';
import { $, facts, h, popOver, put } from './dom.js';
import { conditions, fieldAt, ownFields } from './fields.js';
import { shorten, whole } from './format.js';
import { watchJobs } from './jobs.js';
import { isClosing, isNumeric, isOpening, parts } from './json.js';
import { toMeasure } from './query.js';

// A payload can have 500,000 values, and drawing them all would freeze the page.
const linesAtOnce = 500;
// A longer value would make the URL too long for a node.
const maxConditionLength = 1000;

const panel = $('event'), body = $('event-body');
const loading = new Latest();
let openID = null;

// Closing changes the URL right away. The panel's event "close" comes a frame later, when the visitor
// may have opened the next event.
const close = () => go({ event: '' });
$('event-close').addEventListener('click', close);
// The panel's own children cover it, so a click on the panel itself is on its backdrop.
panel.addEventListener('click', (e) => e.target === panel && close());
panel.addEventListener('cancel', close); // Escape

// showEvent opens the event at a position, or closes the panel if there is none.
export function showEvent(id) {
  if (id === openID && panel.open) return;
  openID = id;
  loading.cancel();
  if (!id) return panel.close();
  put($('event-title'), /^\d{1,15}$/.test(id) ? `Event ${whole(id)}` : 'Event');
  body.replaceChildren(h('p', { class: 'none' }, 'Loading …'));
  if (!panel.open) panel.showModal();
  loading.run(async (signal) => draw(await (await request(`events/${encodeURIComponent(id)}`, {}, { signal })).text(), signal),
    (error) => body.replaceChildren(h('p', { class: 'care' }, error.status === 404 ? 'There is no such event.' : error.message)));
}

function draw(json, signal) {
  const event = JSON.parse(json); // only for the fields outside the payload, which has rounded numbers
  const lines = h('div', { class: 'payload' }), jobs = h('section', { class: 'jobs' });
  const own = ownFields.map((field) => [field, valueButton(event, field, JSON.stringify(event[field]), event[field])]);
  body.replaceChildren(
    facts({ ...Object.fromEntries(own), timestamp: event.timestamp, processed_at: event.processed_at }),
    jobs,
    h('header', {}, h('h3', {}, 'Payload'), h('button', { type: 'button', class: 'quiet', click: (e) => copy(e.target, json) }, 'Copy event as JSON')),
    lines,
    h('p', { class: 'none' }, 'Click a value to filter or group by it.'));
  drawLines(lines, event, payloadParts(json));
  watchJobs(jobs, event, signal).catch((error) => jobs.replaceChildren(h('p', { class: 'none' }, `The consumers' states are missing: ${error.message}`)));
}

function* payloadParts(json) {
  for (const { path: [first, ...path], text } of parts(json)) {
    // Some publishers write é as \u00e9, which nobody wants to read.
    if (first === 'payload') yield { path, text: text[0] === '"' ? JSON.stringify(JSON.parse(text)) : text };
  }
}

// drawLines adds the next lines of a payload, and a button if there are more.
function drawLines(lines, event, remaining) {
  for (let i = 0; i < linesAtOnce; i++) {
    const { value: part, done } = remaining.next();
    if (done) return;
    const { path, text } = part, name = path.at(-1);
    // An empty object or array needs only one line.
    if (isClosing(text) && isOpening(lines.lastChild.lastChild.data)) {
      lines.lastChild.lastChild.data += text;
      continue;
    }
    lines.append(h('div', { style: `--depth: ${Math.min(path.length, 12)};` },
      typeof name === 'string' && !isClosing(text) && h('span', { class: 'name' }, `${name}: `),
      isOpening(text) || isClosing(text) ? text : valueButton(event, fieldAt(path), text, text)));
  }
  const showMore = () => {
    const last = lines.lastChild;
    more.remove();
    drawLines(lines, event, remaining);
    last.nextSibling?.querySelector('button')?.focus();
  };
  const more = h('button', { type: 'button', click: showMore }, 'Show more of the payload');
  lines.after(more);
}

function valueButton(event, field, json, label) {
  if (field.length + json.length > maxConditionLength) return h('span', {}, label);
  return h('button', { type: 'button', class: 'value', 'aria-haspopup': 'true', click: (e) => offer(e.target, event, field, json) }, label);
}

// offer shows what can be done with a value. In the view Events, each choice refines the question.
// Elsewhere, it starts a new one about the event's topic.
function offer(button, event, field, json) {
  const state = here().view === 'events' ? { ...here(), event: '' } : { view: 'events', topic: event.topic, where: [] };
  const choice = (verb, subject, changes) => h('a', { href: linkTo({ ...state, ...changes }) }, `${verb} `, h('code', {}, shorten(subject, 60)));
  const filter = (condition) => choice('Filter by', condition, { where: [...new Set([...state.where, condition])] });
  const { is, isNot } = conditions(field, json);
  popOver(button, h('nav', { class: 'choices', 'aria-label': field },
    filter(is),
    filter(isNot),
    choice('Group by', field, { by: field, top: '' }),
    isNumeric(json) && choice('Sum', field, toMeasure('sum', field)),
  )).querySelector('a').focus();
}
