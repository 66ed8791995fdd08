// The view Consumers: a list of all of them, and why the chosen one is behind.

import { complete, linkTo, linkToEvent } from './address.js';
import { get, Latest, nextOf, poll, post, request } from './api.js';
import { command } from './commands.js';
import { confirm } from './dialogs.js';
import { $, facts, figure, h, put, update, walkWithArrows } from './dom.js';
import { age, lagText, maxLag, several, whole } from './format.js';
import { may } from './session.js';

const deadPage = 50;

const watching = new Latest();
// watched is the name in the URL while the view is shown, or null.
let watched = null;
// dead has the dead letters that were loaded, how many the consumer had then, and how many the visitor
// wants to see.
let dead;

walkWithArrows($('consumer-list'));

export function show({ name = '' }) {
  if (name === watched) return;
  watched = name;
  dead = { letters: [], count: 0, wanted: deadPage };
  update($('consumer'), h('p', { class: 'none' }, 'Loading …'));
  watch();
}

export function hide() {
  watching.cancel();
  watched = null;
}

function watch() {
  watching.run((signal) => poll(refresh, (message) => put($('consumers-error'), message), signal), reportError);
}

async function refresh(signal) {
  const all = (await get('consumers', {}, signal)).sort((a, b) => stateOf(a).rank - stateOf(b).rank);
  if (!watched && all.length) watched = complete({ name: all[0].name }).name;
  update($('consumer-list'), all.map(listItem));
  $('consumer-list').hidden = !all.length;
  if (!watched) return update($('consumer'), noConsumers());
  if (!all.some((c) => c.name === watched)) return update($('consumer'), h('p', { class: 'none' }, `No consumer is called “${watched}”.`));
  const consumer = await get(`consumers/${watched}`, {}, signal);
  // Dead letters come with their payloads, so they are loaded again only if their number has changed.
  if (consumer.dead !== dead.count || dead.letters.length < Math.min(dead.wanted, consumer.dead)) {
    dead = { ...dead, count: consumer.dead, letters: await loadDeadLetters(consumer.name, signal) };
  }
  update($('consumer'), overview(consumer), failures(consumer), workers(consumer), deadLetters(consumer));
}

async function loadDeadLetters(name, signal) {
  const letters = [];
  for (let after = '0'; after && letters.length < dead.wanted;) {
    const response = await request(`consumers/${name}/dead`, { after, limit: Math.min(deadPage, dead.wanted - letters.length) }, { signal });
    letters.push(...(await response.json()).map(({ payload, ...letter }) => letter));
    after = nextOf(response, 'after');
  }
  return letters;
}

// stateOf sums up a consumer in a word and in a sentence. A lower rank is more urgent.
function stateOf({ name, blocked, stuck, failing, waiting = 0, lag, dead, asked_at: asked, paused_at: paused, next_due_at: due, claims }) {
  const held = waiting ? `, which holds up ${lag < maxLag ? '' : 'at least '}${several(waiting, 'later event')}` : '';
  if (blocked === 'retention') return { rank: 0, word: 'blocked', care: true, text: `Retention has removed events that it hadn't processed. To restart it at the oldest event that is left, run "oncelog consumers seek ${name} 0".` };
  if (blocked) return { rank: 0, word: 'blocked', care: true, text: 'It delivers no events, because it has too many dead letters. Retry or remove some of them.' };
  if (paused) return { rank: 1, word: 'paused', care: true, text: `It was paused ${ago(paused)}. To continue, run "oncelog consumers resume ${name}".` };
  if (stuck) return { rank: 1, word: 'stuck', care: true, text: `Event ${whole(stuck)} has been failing for minutes${held}.` };
  if (failing) return { rank: 2, word: 'failing', care: true, text: `It's retrying ${several(failing, 'event')} after a failure${held}.` };
  if (lag && !asked && !claims?.length) return { rank: 3, word: 'no workers', text: 'Events are waiting, but no worker has asked for any in the last minute.' };
  if (dead) return { rank: 4, word: 'dead letters', care: true, text: `It has stopped retrying ${several(dead, 'event')}.` };
  if (lag) return { rank: 5, word: 'working', text: 'Its workers are processing events.' };
  if (due) return { rank: 6, word: 'waiting', text: `It has processed all events that are due. The next one is due in ${age(Math.max(Date.parse(due) - Date.now(), 0) / 1000)}.` };
  return { rank: 6, word: 'up to date', text: 'It has processed all events.' };
}

function listItem(c) {
  const { word, care } = stateOf(c);
  return h('li', {}, h('a', { href: linkTo({ view: 'consumers', name: c.name }), 'aria-current': c.name === watched && 'true' },
    h('b', {}, c.name),
    h('span', { class: care && 'care' }, word),
    h('small', {}, `lag ${lagText(c.lag)}`, c.postponed > 0 && `, ${whole(c.postponed)} postponed`, c.dead > 0 && `, ${several(c.dead, 'dead letter')}`)));
}

const noConsumers = () => h('div', { class: 'notice' },
  h('h3', {}, 'No consumers yet'),
  h('p', {}, 'A consumer shares events between workers, and remembers which ones are done. Its first worker creates it:'),
  h('pre', {}, `${command('consume mailer', { topic: 'order' })} -- ./send-mail`));

const ago = (time) => `${age((Date.now() - Date.parse(time)) / 1000)} ago`;

function overview(c) {
  const { text, care } = stateOf(c);
  return h('section', {},
    h('h2', {}, c.name),
    h('p', { class: care ? 'care' : 'soft' }, text),
    h('ul', { class: 'figures' },
      figure('Lag, in events', lagText(c.lag)),
      figure('Oldest event', c.oldest ? ago(c.oldest) : '–'),
      figure('Last done', c.last_done_at ? ago(c.last_done_at) : '–'),
      c.postponed > 0 && figure('Postponed', whole(c.postponed)),
      figure('Failing', whole(c.failing)),
      figure('Dead letters', whole(c.dead))),
    facts({
      Topics: (c.topics ?? ['*']).join(', '), Source: c.source, Where: c.where?.join(', '),
      Key: c.key, Lanes: whole(c.lanes), Delay: c.delay_seconds && age(c.delay_seconds),
      Attempts: c.max_attempts ? `up to ${c.max_attempts}` : 'no limit', 'Done up to position': whole(c.done),
    }));
}

const table = (headings, rows) => h('table', { class: 'records' },
  h('thead', {}, h('tr', {}, headings.map((heading) => h('th', { scope: 'col' }, heading)))),
  h('tbody', {}, rows.map((cells) => h('tr', {}, cells.map((cell, i) => h('td', { 'data-field': cell && headings[i] }, cell))))));

const section = (kind, title, ...children) => h('section', { class: kind }, h('h3', {}, title), ...children);

// eventCell names an event. It has only a position left if retention has removed it.
function eventCell({ id, topic, event_id: eventID }) {
  const name = `Event ${whole(id)}`;
  return [may('read') && topic ? h('a', { href: linkToEvent(id) }, name) : name, h('small', {}, topic ? `${topic} ${eventID}` : 'removed by retention')];
}

function failures({ name, failing, failures: shown = [] }) {
  const row = (f) => [
    eventCell(f), f.reason || 'no reason given',
    [whole(f.attempts), h('small', {}, f.seconds_left > 0 ? `next in ${age(Math.ceil(f.seconds_left))}` : 'next is due')],
    whole(f.waiting ?? 0),
    removeButton(name, f.id, 'Skip', `Skip event ${whole(f.id)}?`, `${name} will never process this event, and continues with the events behind it.`),
  ];
  return failing > 0 && section('failures', 'Events that keep failing',
    table(['Event', 'Reason', 'Attempts', 'Waiting behind it', ''], shown.map(row)),
    failing > shown.length && h('p', { class: 'none' }, `These are the first ${whole(shown.length)} of ${whole(failing)}.`));
}

// A worker has further claims under names that wire.MemberOf derives from its own.
const workerOf = (claim) => claim.member.replace(/\/oncelog-claim-\d+$/, '');

function workers({ claims = [], asked_at: asked }) {
  const row = (worker) => {
    const own = claims.filter((claim) => workerOf(claim) === worker);
    const lanes = own.flatMap((claim) => claim.lanes).sort((a, b) => a - b);
    const through = Math.max(...own.map((claim) => claim.through));
    return [worker, lanes.join(', '), whole(through), `in ${age(Math.min(...own.map((claim) => claim.seconds_left)))}`];
  };
  const names = [...new Set(claims.map(workerOf))];
  const idle = asked ? `No worker has events right now. The last request for events came ${ago(asked)}.` : 'No worker has asked for events in the last minute.';
  return section('workers', 'Workers',
    claims.length ? table(['Worker', 'Lanes', 'Up to position', 'Lease ends'], names.map(row)) : h('p', { class: 'none' }, idle));
}

function deadLetters({ name, dead: count }) {
  const row = (d) => [
    eventCell(d), d.reason || 'no reason given', whole(d.attempts), ago(d.given_up_at),
    h('span', {}, retryButton(name, { ids: [d.id] }, 'Retry', `Retry event ${d.id} for ${name}`), ' ',
      removeButton(name, d.id, 'Remove', `Remove dead letter ${whole(d.id)}?`, `${name} will never process this event, even if you retry its dead letters.`)),
  ];
  const showMore = () => {
    dead.wanted += deadPage;
    watch();
  };
  return count > 0 && section('dead', 'Dead letters',
    table(['Event', 'Reason', 'Attempts', 'Last attempt', ''], dead.letters.map(row)),
    count > dead.letters.length && h('button', { type: 'button', click: showMore }, 'Show more dead letters'),
    count > 1 && retryButton(name, { all: true }, 'Retry all', `Retry all dead letters of ${name}`));
}

function retryButton(name, selection, verb, label) {
  const act = async () => {
    const { gone } = await (await post(`consumers/${name}/dead/retry`, JSON.stringify(selection))).json();
    dead.letters = [];
    if (watched === name) watch();
    if (gone) throw new Error(`${several(gone, 'dead letter')} can't be retried, because retention has removed the events, or the consumer no longer selects them.`);
  };
  const click = () => confirm({ question: `${label}?`, consequence: 'Its workers get the events again, with no attempt used.', verb, act });
  return h('button', { type: 'button', 'aria-label': label, click }, verb);
}

// The same request skips a failing event and removes a dead letter.
function removeButton(name, id, verb, question, consequence) {
  const act = async () => {
    await request(`consumers/${name}/dead/${id}`, {}, { method: 'DELETE' });
    dead.letters = [];
    if (watched === name) watch();
  };
  const click = () => confirm({ question, consequence: `${consequence} The log keeps the event.`, verb, act });
  return h('button', { type: 'button', 'aria-label': `${verb} event ${id} for ${name}`, click }, verb);
}
