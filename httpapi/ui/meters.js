// The view Meters: a list of all of them, and the totals of the chosen one.

import { complete, go, here, linkTo, linkToEvent } from './address.js';
import { get, Latest, poll } from './api.js';
import { balanceOf, balanceTable } from './balances.js';
import { Chart } from './chart.js';
import { command } from './commands.js';
import { copy, downloadCSV } from './dialogs.js';
import { $, facts, figure, h, put, update, walkWithArrows } from './dom.js';
import { conditions } from './fields.js';
import { calendar, several, whole } from './format.js';
import { measureOf } from './query.js';
import { debtFigures, debtorTable, historyOf, monthsOf } from './statements.js';
import { defaultTop, moreGroups, showTable } from './table.js';
import { Totals } from './totals.js';
import { lengths, maxBars, nameOf } from './windows.js';

// A meter keeps its windows for years. If they are short, the view starts with this many days.
const recentDays = { hour: 7, day: 90 };

const form = $('meter-filters');
const chart = new Chart($('meter-chart'), ({ start }) => go({ range: start }));
const watching = new Latest(), downloading = new Latest();

// watched is the part of the URL that the view keeps asking about, or null while it's hidden.
let watched = null;
// described is the part of the URL that the controls were last set to, or that they last submitted.
let described = null;
// drawn has the meter on the screen and the parameters that selected its rows. It's null until the
// first response for the URL has arrived.
let drawn = null;
// explained describes the group whose months and history are on the screen, and the row that they led to.
let explained = {};

walkWithArrows($('meter-list'));

const questionOf = (state) => linkTo({ ...state, event: '' });

export function show(state) {
  if (watched === questionOf(state)) return;
  watched = questionOf(state);
  // Nobody may take the previous meter's numbers for this one's.
  if (state.name !== drawn?.meter.name) showOnly(h('p', { class: 'none' }, 'Loading …'));
  drawn = null;
  watching.run((signal) => poll(refresh, showError, signal), reportError);
}

export function hide() {
  [watching, downloading].forEach((task) => task.cancel());
  watched = drawn = null;
}

function showError(message) {
  put($('meters-error'), message);
  if (message && !drawn) $('meter-totals').hidden = true; // They belong to the previous URL.
}

function showOnly(overview) {
  update($('meter-overview'), overview);
  form.hidden = $('meter-totals').hidden = true;
  described = null;
}

async function refresh(signal) {
  const all = await get('meters', {}, signal);
  if (!here().name && all.length) watched = questionOf(complete({ name: all[0].name }));
  const state = here(), meter = all.find(({ name }) => name === state.name);
  update($('meter-list'), all.map((m) => listItem(m, m === meter)));
  $('meter-list').hidden = !all.length;
  if (!state.name) return showOnly(noMeters());
  if (!meter) return showOnly(h('p', { class: 'none' }, `No meter is called “${state.name}”.`));
  if (!meter.ready) return showOnly(overview(meter));

  // If the state came from the controls, someone may already be typing again.
  if (described !== questionOf(state)) showControls(meter, state);
  const params = selectionOf(meter, state), top = Number(state.top ?? defaultTop);
  if (state.debtors && params.where.length < meter.by?.length) return showDebtors(meter, params.where, state.debtors, top, signal);
  const totals = new Totals({ measure: measureOf(meter), by: meter.by, window: meter.window, top });
  const largest = await readTotals(meter, { ...params, top: meter.by && top, held: true }, signal);
  // A meter can't be pinned. What is stored between these two reads counts for the other groups.
  totals.fill(largest, largest.other_groups && await get(`meters/${meter.name}/totals`, { ...params, grouped: false }, signal));
  reveal(meter, params);
  if (meter.grants) drawBalances(meter, largest.rows, params.where, notesOn(meter, totals));
  else drawTotals(meter, totals);
  await showPast(meter, largest.rows[0], params.where, state, signal);
}

function reveal(meter, params) {
  drawn = { meter, params };
  update($('meter-overview'), overview(meter));
  $('meter-totals').hidden = false;
}

function hidePast() {
  explained = {};
  update($('meter-past'));
}

// showPast adds the months and the history if the row is that of one selected group.
async function showPast(meter, row, where, state, signal) {
  if (!meter.statements || !row?.allowances) return hidePast();
  const group = JSON.stringify([meter.name, where]);
  if (group !== explained.group) hidePast();
  // A history is a scan, so it's only read again after a change, or when a month may have ended.
  const today = calendar(meter.zone ?? 'UTC')(Date.now()).slice(0, 10);
  const version = JSON.stringify([questionOf(state), today, { ...row, held: null }]);
  if (version === explained.version) return;
  const parts = await Promise.all([monthsOf, historyOf].map((read) => read(meter, where, state, signal)));
  update($('meter-past'), ...parts);
  explained = { group, version };
}

async function showDebtors(meter, where, month, top, signal) {
  const params = { where, month, debtors: true };
  const statement = await get(`meters/${meter.name}/statement`, { ...params, top }, signal);
  const unlisted = statement.totals.debtors - statement.rows.length;
  reveal(meter, params);
  hidePast();
  update($('meter-balance'));
  update($('meter-figures'), debtFigures(statement));
  update($('meter-table'), debtorTable(meter, statement, linkToGroup(meter)));
  update($('meter-notes'), unlisted > 0 && h('li', {}, `The table leaves out ${several(unlisted, 'smaller debt')}. `, moreGroups(top)));
  $('meter-figures').hidden = false;
  $('meter-chart').hidden = true;
  $('meter-table').hidden = !statement.rows.length;
}

// readTotals also finds a row that has only holds, if one group is selected. Such a row counts as empty.
// Only one window is searched for it, because a single wrong timestamp can cause millions of empty ones.
async function readTotals({ name, by = [], window }, params, signal) {
  const read = (changes) => get(`meters/${name}/totals`, { ...params, ...changes }, signal);
  if (params.where.length < by.length) return read();
  if (!window || params.at) return read({ empty: true });
  const present = { since: undefined, at: new Date().toISOString(), empty: true };
  const [all, { rows: [current] }] = await Promise.all([read(), read(present)]);
  if (current && !current.count && !all.rows.some((row) => row.window === current.window)) all.rows.push(current);
  return all;
}

// keyOf returns the URL's parameter for the wanted text of a field, as in by.customer=acme.
const keyOf = (field) => `by.${field}`;

// selectionOf returns the parameters that select rows. The state's range is "all", a time in the one
// window to show, or missing for the recent windows.
function selectionOf({ by = [], window, zone = 'UTC' }, state) {
  const where = by.filter((field) => state[keyOf(field)])
    .map((field) => conditions(field, JSON.stringify(state[keyOf(field)])).is);
  if (!window || state.range === 'all') return { where };
  if (state.range) return { where, at: state.range };
  // A meter only has whole windows, and a date in its zone is the start of both an hour and a day.
  const days = recentDays[window];
  return { where, since: days && calendar(zone)(Date.now() - (days - 1) * lengths.day).slice(0, 10) };
}

const percent = ({ examined, earlier, after = 0 }) => `${Math.floor(100 * (examined - after) / Math.max(earlier - after, 1))}%`;

const refusals = ({ refused, refused_holds: holds }) =>
  [refused && several(refused, 'event'), holds && several(holds, 'hold')].filter(Boolean).join(', ');

function listItem(meter, isChosen) {
  const href = linkTo({ view: 'meters', name: meter.name });
  return h('li', {}, h('a', { href, 'aria-current': isChosen && 'true' },
    h('b', {}, meter.name),
    h('span', {}, meter.ready ? 'ready' : meter.failure ? 'failed' : `counting, ${percent(meter)}`),
    h('small', {}, `${refusals(meter) || 'none'} refused`)));
}

const noMeters = () => h('div', { class: 'notice' },
  h('h3', {}, 'No meters yet'),
  h('p', {}, 'A meter keeps a total up to date, and can enforce a limit. This one counts tokens per month:'),
  h('pre', {}, command('meter create tokens', { topic: 'usage', sum: 'tokens', by: 'customer', window: 'month' })));

// overview has what holds for the whole meter, whichever rows are selected.
function overview(meter) {
  const { name, topics, grants, where, sum, by, window, zone, rows, ready, after, failure } = meter;
  return [
    h('h2', {}, name),
    facts({
      Topics: topics.join(', '), Grants: grants, Conditions: where?.join(', '), Sum: sum, By: by?.join(', '),
      'After position': grants && after !== undefined && whole(after),
      Window: window && `${window} in ${zone ?? 'UTC'}`, Rows: rows && whole(rows),
      Refused: refusals(meter) + (meter.refused_holds ? ' (holds count from this node\'s start)' : ''),
    }),
    meter.warning && h('p', { class: 'care' }, `Warning: ${meter.warning}.`),
    !ready && h('p', { class: 'none' }, failure ?? `It's counting the events from before it existed: ${percent(meter)} so far.`),
  ];
}

function showControls({ by = [], window, statements }, state) {
  const search = (field) => h('label', {}, field, h('input', {
    name: keyOf(field), type: 'search', value: state[keyOf(field)], placeholder: 'Exact value',
    autocomplete: 'off', spellcheck: 'false', autocapitalize: 'off',
  }));
  update($('meter-controls'), by.map(search), window && rangeMenu(window, state.range ?? ''),
    statements && by.length > 0 && debtorMenu(state.debtors ?? ''));
  form.reset(); // Otherwise, what someone has typed or chosen would win over the URL.
  form.hidden = false;
  described = questionOf(state);
}

function rangeMenu(window, chosen) {
  const days = recentDays[window];
  const ranges = new Map(days ? [['', `Last ${days} days`], ['all', 'All time']] : [['', 'All time']]);
  ranges.set('now', window === 'day' ? 'Today' : `This ${window}`);
  if (!ranges.has(chosen)) ranges.set(chosen, nameOf(chosen, window));
  return menu('Time range', 'range', ranges, chosen);
}

function debtorMenu(chosen) {
  const months = new Map([['', 'All balances'], ['this-month', 'Debtors'], ['last-month', 'Last month\'s debtors']]);
  if (!months.has(chosen)) months.set(chosen, `Debtors of ${chosen}`);
  return menu('List', 'debtors', months, chosen);
}

const menu = (title, name, labels, chosen) => h('label', {}, title, h('select', { name },
  [...labels].map(([value, label]) => h('option', { value, selected: value === chosen }, label))));

function drawTotals(meter, totals) {
  const { starts, series } = totals;
  update($('meter-balance'));
  update($('meter-figures'),
    meter.sum && figure(`Sum of ${meter.sum}`, totals.text(totals.overall)),
    figure('Events', whole(totals.count)));
  $('meter-figures').hidden = $('meter-table').hidden = !series.length;
  $('meter-chart').hidden = !starts.length || starts.length > maxBars;
  if (!$('meter-chart').hidden) chart.show(totals);
  showTable($('meter-table'), $('meter-notes'), totals, linkToGroup(meter), notesOn(meter, totals));
}

// A meter can't select the events that lack a field, and the URL can't hold an empty text.
const linkToGroup = ({ by }) => (texts) => texts.every(Boolean) &&
  linkTo({ ...here(), event: '', debtors: '', ...Object.fromEntries(texts.map((text, i) => [keyOf(by[i]), text])) });

function drawBalances(meter, rows, where, notes) {
  const isOne = Boolean(rows[0]?.allowances);
  $('meter-figures').hidden = $('meter-chart').hidden = true;
  $('meter-table').hidden = isOne || !rows.length;
  update($('meter-table'), balanceTable(meter, rows, linkToGroup(meter)));
  update($('meter-balance'), isOne && balanceOf(meter, rows[0], where));
  update($('meter-notes'), [!rows.length && 'There are no such balances yet.', ...notes].filter(Boolean).map((note) => h('li', {}, note)));
}

// notesOn explains what the totals leave out, so that none is silently incomplete.
function notesOn({ name, by = [], grants, statements }, { series, skipped, removed, erased, otherGroups, top, hasHolds }) {
  const skip = ({ field, count, first_id: id }) => [
    grants && field === 'grants' ? `In the whole meter, ${several(count, 'stored grant')} couldn't be added to a balance, such as `
    : by.includes(field)
      ? `In the whole meter, the totals leave out ${several(count, 'event')} with more than 255 bytes in ${field}, such as `
      : `In the whole meter, ${several(count, 'event')} had no number in ${field}, such as `,
    h('a', { href: linkToEvent(id) }, `event ${whole(id)}`), '.',
  ];
  return [
    !series.length && !grants && 'The meter has counted no such events.',
    grants && !statements && ['This balance has the refund rule of version 0.5.0, and no months or history. ',
      h('code', {}, `oncelog meter statement ${name}`), ' prints how to rebuild it.'],
    hasHolds && 'Held is reserved for work in progress. It counts against limits, but isn\'t part of the totals.',
    otherGroups > 0 && [`The table has no row of its own for ${several(otherGroups, 'smaller group')}. `, moreGroups(top)],
    ...skipped.map(skip),
    removed > 0 && `In the whole meter, retention had removed ${several(removed, 'event')} before the count.`,
    erased > 0 && `In the whole meter, ${several(erased, 'erased event')} couldn't be counted.`,
  ];
}

function submit(e) {
  e.preventDefault();
  // A list of debtors would stay hidden behind the one group that is selected.
  if (e.target.name === 'debtors') form.querySelectorAll('input').forEach((input) => { input.value = ''; });
  go({ ...Object.fromEntries(new FormData(form)), before: '' });
  described = questionOf(here());
}

form.addEventListener('submit', submit);
form.addEventListener('change', submit);

$('copy-meter').addEventListener('click', ({ target }) => {
  if (!drawn) return;
  const { meter: { name }, params: { debtors, ...flags } } = drawn;
  copy(target, command(debtors ? `meter statement ${name} --debtors` : `meter show ${name}`, flags));
});

$('download-meter').addEventListener('click', ({ target }) => {
  if (!drawn) return;
  const { meter: { name }, params } = drawn;
  const path = `meters/${name}/${params.debtors ? 'statement' : 'totals'}`;
  downloading.run((signal) => downloadCSV(target, `${name}.csv`, path, params, signal),
    (error) => showError(error.message));
});
