// What each consumer has done with the event in the panel.

import { linkTo } from './address.js';
import { get, poll, post } from './api.js';
import { confirm } from './dialogs.js';
import { h, update } from './dom.js';
import { age, several } from './format.js';
import { may } from './session.js';

const consequences = {
  postponed: 'A worker gets the event without waiting for its date. If the handler checks that date, it may postpone the event again.',
  failing: 'A worker tries the event again now. If it fails, that counts as an attempt.',
  dead: 'A worker gets the event again, with no attempt used.',
};

const matches = (pattern, topic) => pattern.endsWith('*') ? topic.startsWith(pattern.slice(0, -1)) : topic === pattern;

// watchJobs keeps the jobs of an event up to date in an element, until signal aborts.
export async function watchJobs(element, event, signal) {
  const names = (await get('consumers', {}, signal))
    .filter(({ topics = ['*'] }) => topics.some((pattern) => matches(pattern, event.topic))).map((c) => c.name);
  const refresh = async () => {
    const jobs = (await Promise.all(names.map((name) => load(name, event.id, signal)))).filter(Boolean);
    update(element, jobs.length > 0 && [h('h3', {}, 'Consumers'), h('ul', {}, jobs.map((job) => item(job, refresh)))]);
  };
  if (names.length) await poll(refresh, (message) => message && update(element, h('p', { class: 'care' }, message)), signal);
}

// load returns null if the consumer's source or conditions leave the event out.
async function load(name, id, signal) {
  try {
    return { name, ...await get(`consumers/${name}/events/${id}`, {}, signal) };
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

function item(job, refresh) {
  const { name, state, attempts, reason, due_at: due } = job;
  const seconds = (Date.parse(due) - Date.now()) / 1000;
  const details = [attempts > 0 && several(attempts, 'failed attempt'), due && (seconds > 0 ? `due in ${age(seconds)}` : 'due now')];
  const canRun = may('consume') && (state === 'dead' || ['postponed', 'failing'].includes(state) && seconds > 0);
  return h('li', {},
    may('consume') ? h('a', { href: linkTo({ view: 'consumers', name }) }, name) : h('b', {}, name),
    h('span', { class: ['failing', 'dead'].includes(state) && 'care' }, state),
    h('small', { title: due }, details.filter(Boolean).join(', ')),
    canRun && runButton(job, refresh),
    reason && h('p', {}, reason));
}

function runButton({ name, id, state }, refresh) {
  const act = async () => {
    const { retried, gone } = await (await post(`consumers/${name}/dead/retry`, JSON.stringify({ ids: [id] }))).json();
    if (gone) throw new Error('Retention has removed the event, or the consumer no longer selects it.');
    await refresh();
    if (!retried) throw new Error("Its next attempt can't be moved. It's either due within a minute, or holds up its lane until then.");
  };
  const label = `Run event ${id} now for ${name}`;
  const consequence = consequences[state];
  return h('button', { type: 'button', 'aria-label': label, click: () => confirm({ question: `${label}?`, consequence, verb: 'Run', act }) }, 'Run now');
}
