// The view Meters: a list of all of them, and the totals of the chosen one.

import { complete, go, here, linkTo, linkToEvent } from './address.js';
import { get, Latest, poll } from './api.js';
import { balanceOf, balanceTable } from './balances.js';
import { Chart } from './chart.js';
import { command } from './commands.js';
import { withCommas } from './decimal.js';
import { copy, downloadCSV } from './dialogs.js';
import { $, facts, figure, h, put, update, walkWithArrows } from './dom.js';
import { conditions } from './fields.js';
import { notesOnStatement, readStatement, statementTable, summaryOf } from './finance.js';
import { calendar, several, whole } from './format.js';
import { measureOf } from './query.js';
import { debtFigures, debtorTable, historyOf, monthsOf } from './statements.js';
import { defaultTop, moreGroups, rankingNote, showTable } from './table.js';
import { Totals } from './totals.js';
import { lengthOf, lengths, maxBars, nameOf } from './windows.js';

// A meter keeps its windows for years. If they are short, the view starts with this many days.
const recentDays = { hour: 7, '2h': 7, '3h': 7, '4h': 30, '6h': 30, '8h': 30, '12h': 30, day: 90 };
// Below an hour, it starts with this many windows.
const recentWindows = 120;

const isShort = (window) => lengthOf(window) < lengths.hour;

// longerWindows returns the windows that a meter's rows can be joined into, and that it keeps long enough.
function longerWindows({ window, keep }) {
  const joinable = lengthOf(window) <= lengths.day ? ['hour', 'day', 'week', 'month', 'year'] : window === 'month' ? ['year'] : [];
  return joinable.filter((longer) => lengthOf(longer) > lengthOf(window) && !(lengthOf(longer) > lengthOf(keep)));
}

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
  const regrouping = regroupingOf(meter, state);
  const { by = meter.by, window = meter.window, distinct } = regrouping;
  const params = { ...selectionOf({ ...meter, window }, state), ...regrouping, also: meter.also && true, ...leniencyFor(meter) };
  const top = Number(state.top ?? defaultTop);
  if (state.debtors && params.where.length < meter.by?.length) return showDebtors(meter, params.where, state.debtors, top, signal);
  if (state.statement && params.where.length < meter.by?.length) return showStatement(meter, params.where, state.statement, top, signal);
  const other = distinct ? measureOf({ distinct }) : alsoOf(meter).find(({ label }) => label === state.function);
  const totals = new Totals({ measure: other ?? measureOf(meter), by: by?.length ? by : undefined, window, top });
  if (!totals.isAdditive) return showByWindow(meter, totals, params, signal);
  const isOneGroup = totals.fields.every((field) => state[keyOf(field)]);
  // Holds only reserve the meter's own sum.
  const held = other ? undefined : true;
  const largest = await readTotals(meter, isOneGroup, { ...params, top: totals.by && top, held }, signal);
  // A meter can't be pinned. What is stored between these two reads counts for the other groups.
  totals.fill(largest, largest.other_groups && await get(`meters/${meter.name}/totals`, { ...params, by: '', grouped: false }, signal));
  reveal(meter, params);
  if (meter.grants) drawBalances(meter, largest.rows, params.where, notesOn(meter, totals));
  else drawTotals(meter, totals);
  await showPast(meter, largest.rows[0], params.where, state, signal);
}

// leniencyFor keeps the windows that lack removed events. The page shows a note instead.
const leniencyFor = ({ window, removed }) => window && removed > 0 ? { partial: true } : {};

// alsoOf returns the measures of a meter's further functions.
const alsoOf = ({ also = {} }) =>
  Object.entries(also).flatMap(([kind, fields]) => fields.map((field) => measureOf({ [kind]: field })));

async function showByWindow(meter, totals, params, signal) {
  totals.fillByWindow(await get(`meters/${meter.name}/totals`, { ...params, top: totals.by && totals.top }, signal));
  reveal(meter, params);
  hidePast();
  drawTotals(meter, totals);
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

async function showStatement(meter, where, month, top, signal) {
  const statement = await readStatement(meter, { where, month }, signal);
  reveal(meter, { where, month: statement.month });
  hidePast();
  update($('meter-balance'), summaryOf(meter, statement));
  update($('meter-table'), statementTable(meter, statement, top, linkToGroup(meter)));
  update($('meter-notes'), notesOnStatement(statement, top));
  $('meter-figures').hidden = $('meter-chart').hidden = true;
  $('meter-table').hidden = !statement.rows.length;
}

// readTotals also finds a row that has only holds, if one group is selected. Such a row counts as empty.
// Only one window is searched for it, because a single wrong timestamp can cause millions of empty ones.
async function readTotals({ name, window, statements }, isOneGroup, params, signal) {
  const read = (changes) => get(`meters/${name}/totals`, { ...params, ...changes }, signal);
  if (!isOneGroup || !params.held) return read();
  if (statements) return read({ empty: true, usage: true });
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
function selectionOf(meter, state) {
  const { by = [], window } = meter;
  const where = by.filter((field) => state[keyOf(field)])
    .map((field) => conditions(field, JSON.stringify(state[keyOf(field)])).is);
  if (!window || state.range === 'all') return { where };
  if (state.range) return { where, at: state.range };
  return { where, since: recentStart(meter) };
}

// recentStart returns the start of the recent windows, or undefined for all that the meter keeps. A meter only has
// whole windows, and rejects a start that has expired.
function recentStart({ window, horizon, zone = 'UTC' }) {
  if (isShort(window)) {
    const oldest = Date.parse(horizon), length = Math.max(lengthOf(window), lengths['1s']);
    const skipped = Math.ceil((Date.now() - oldest) / length) - recentWindows;
    // The margin keeps the horizon from passing the start before the request arrives.
    return skipped * length > lengths.minute ? new Date(oldest + skipped * length).toISOString() : undefined;
  }
  // A date in the meter's zone is the start of both an hour and a day.
  const dateOf = (time) => calendar(zone)(time).slice(0, 10), days = recentDays[window];
  const since = days && dateOf(Date.now() - (days - 1) * lengths.day);
  return horizon && since <= dateOf(Date.parse(horizon)) ? undefined : since;
}

// regroupingOf returns the parameters that add up rows. Unless the state names a field to group by, the values of one
// field are counted for each group of the others. Balances are always shown as they are.
function regroupingOf({ by: fields = [], grants }, { by, distinct, window }) {
  if (grants) return {};
  if (by) return { by: [by], distinct, window };
  return { by: distinct && fields.filter((field) => field !== distinct), distinct, window };
}

const percent = ({ examined, earlier, after = 0 }) => `${Math.floor(100 * (examined - after) / Math.max(earlier - after, 1))}%`;

const refusals = ({ refused, refused_holds: holds }) =>
  [refused && several(refused, 'event'), holds && several(holds, 'hold')].filter(Boolean).join(', ');

function listItem(meter, isChosen) {
  const href = linkTo({ view: 'meters', name: meter.name });
  return h('li', {}, h('a', { href, 'aria-current': isChosen && 'true' },
    h('b', {}, meter.name),
    h('span', {}, meter.ready ? 'ready' : meter.failure ? 'failed' : `counting, ${percent(meter)}`),
    // A node forgets the refused holds when it restarts, so it can't say that there were none.
    h('small', {}, `${refusals(meter) || 'no events'} refused`)));
}

const noMeters = () => h('div', { class: 'notice' },
  h('h3', {}, 'No meters yet'),
  h('p', {}, 'A meter keeps a total up to date, and can enforce a limit. This one counts tokens per month:'),
  h('pre', {}, command('meter create tokens', { topic: 'usage', sum: 'tokens', by: 'customer', window: 'month' })));

// overview has what holds for the whole meter, whichever rows are selected.
function overview(meter) {
  const { name, topics, grants, where, sum, aliases, by, window, zone, rows, ready, after, failure, keep, paused } = meter;
  return [
    h('h2', {}, name),
    facts({
      Topics: topics.join(', '), Grants: grants, Conditions: where?.join(', '), Sum: sum, Aliases: aliases?.join(', '),
      Also: alsoOf(meter).map(({ label }) => label).join(', '), By: by?.join(', '),
      'After position': grants && after !== undefined && whole(after),
      Window: window && `${window} in ${zone ?? 'UTC'}`, Keep: keep, Rows: rows && whole(rows) + (meter.rows_outdated ? ' at the last count' : ''),
      ...thresholdFacts(meter), Protected: meter.protected && 'against removal',
      Refused: refusals(meter) + (meter.refused_holds ? ' (holds count from this node\'s start)' : ''),
    }),
    meter.revisions && h('ol', { class: 'revisions', 'aria-label': 'Revisions' }, meter.revisions.map(revisionItem)),
    meter.warning && h('p', { class: 'care' }, `Warning: ${meter.warning}.`),
    paused && h('p', { class: 'care' }, 'This log was restored, so no rows expire until you run ', h('code', {}, 'oncelog retention confirm'), '.'),
    !ready && h('p', { class: 'none' }, failure ?? `It's counting the events from before it existed: ${percent(meter)} so far.`),
  ];
}

const revisionItem = ({ after, topics, where, aliases }, i) => h('li', {}, facts({
  [`Revision ${i + 1}`]: `after position ${whole(after)}`,
  Topics: topics.join(', '), Conditions: where.join(', '), Aliases: aliases.join(', '),
}));

function thresholdFacts({ thresholds }) {
  if (!thresholds) return {};
  const { notices, percent: shares, total, balance, of = 'the allowances' } = thresholds;
  const list = new Intl.ListFormat('en');
  return {
    Thresholds: [
      shares && `${list.format(shares.map((share) => `${share}%`))} of ${of}`,
      total && `a total of ${list.format(total.map(withCommas))}`,
      balance && `a balance of ${list.format(balance.map(withCommas))}`,
    ].filter(Boolean).join('; '),
    Notices: h('a', { href: linkTo({ view: 'events', topic: notices }) }, notices),
  };
}

function showControls(meter, state) {
  const { by = [], window, grants, statements } = meter;
  const search = (field) => h('label', {}, field, h('input', {
    name: keyOf(field), type: 'search', value: state[keyOf(field)], placeholder: 'Exact value',
    autocomplete: 'off', spellcheck: 'false', autocapitalize: 'off',
  }));
  update($('meter-controls'), by.map(search), window && rangeMenu(meter, state.window ?? window, state.range ?? ''),
    !grants && regroupingMenus(meter, state),
    statements && by.length > 0 && listMenu(state));
  form.reset(); // Otherwise, what someone has typed or chosen would win over the URL.
  form.hidden = false;
  described = questionOf(state);
}

function rangeMenu(meter, window, range) {
  const all = meter.horizon ? 'All that is kept' : 'All time';
  const recent = recentStart({ ...meter, window }) &&
    (isShort(window) ? `Last ${recentWindows} windows` : `Last ${recentDays[window]} days`);
  const chosen = range === 'all' && !recent ? '' : range;
  const ranges = new Map(recent ? [['', recent], ['all', all]] : [['', all]]);
  ranges.set('now', window === 'day' ? 'Today' : `This ${/^\d/.test(window) ? 'window' : window}`);
  if (!ranges.has(chosen)) ranges.set(chosen, nameOf(chosen, window));
  return menu('Time range', 'range', ranges, chosen);
}

// regroupingMenus returns the menus that offer more than one choice for this meter.
function regroupingMenus(meter, state) {
  const { by = [], window } = meter;
  const offer = (title, name, usual, values, label) => values.length > 0 &&
    menu(title, name, new Map([['', usual], ...values.map((value) => [value, label(value)])]), state[name] ?? '');
  const capitalized = (word) => word[0].toUpperCase() + word.slice(1);
  return [
    window && offer('Window', 'window', capitalized(window), longerWindows(meter), capitalized),
    offer('Group by', 'by', 'All fields', by.length > 1 ? by : [], (field) => field),
    showMenu(meter, state),
  ];
}

// Each choice of showMenu is a parameter of the URL with its value.
function showMenu(meter, state) {
  const choice = (name, value) => String(new URLSearchParams({ [name]: value }));
  const measures = new Map([
    ['', measureOf(meter).label],
    ...alsoOf(meter).map(({ label }) => [choice('function', label), label]),
    ...(meter.by ?? []).map((field) => [choice('distinct', field), `distinct(${field})`]),
  ]);
  const name = ['distinct', 'function'].find((parameter) => state[parameter]);
  return measures.size > 1 && menu('Show', 'show', measures, name ? choice(name, state[name]) : '');
}

// Each choice of listMenu is a parameter of the URL with its month.
function listMenu({ debtors, statement }) {
  const lists = new Map([
    ['', 'All balances'], ['debtors=this-month', 'Debtors'], ['debtors=last-month', 'Last month\'s debtors'],
    ['statement=last-month', 'Statement'], ['statement=this-month', 'This month so far'],
  ]);
  const chosen = debtors ? `debtors=${debtors}` : statement ? `statement=${statement}` : '';
  if (!lists.has(chosen)) lists.set(chosen, debtors ? `Debtors of ${debtors}` : `Statement of ${statement}`);
  return menu('List', 'list', lists, chosen);
}

const menu = (title, name, labels, chosen) => h('label', {}, title, h('select', { name },
  [...labels].map(([value, label]) => h('option', { value, selected: value === chosen }, label))));

function drawTotals(meter, totals) {
  const { starts, series, measure } = totals;
  update($('meter-balance'));
  update($('meter-figures'),
    measure.kind === 'sum' && figure(`Sum of ${measure.field}`, totals.text(totals.overall)),
    figure('Events', whole(totals.count)));
  $('meter-figures').hidden = $('meter-table').hidden = !series.length;
  $('meter-chart').hidden = !starts.length || starts.length > maxBars;
  if (!$('meter-chart').hidden) chart.show(totals);
  showTable($('meter-table'), $('meter-notes'), totals, linkToGroup(totals), notesOn(meter, totals));
}

// A meter can't select the events that lack a field, and the URL can't hold an empty text.
const linkToGroup = ({ by }) => (texts) => texts.every(Boolean) &&
  linkTo({ ...here(), event: '', debtors: '', statement: '', ...Object.fromEntries(texts.map((text, i) => [keyOf(by[i]), text])) });

function drawBalances(meter, rows, where, notes) {
  const isOne = Boolean(rows[0]?.allowances);
  $('meter-figures').hidden = $('meter-chart').hidden = true;
  $('meter-table').hidden = isOne || !rows.length;
  update($('meter-table'), balanceTable(meter, rows, linkToGroup(meter)));
  update($('meter-balance'), isOne && balanceOf(meter, rows[0], where));
  update($('meter-notes'), [!rows.length && 'There are no such balances yet.', ...notes].filter(Boolean).map((note) => h('li', {}, note)));
}

// notesOn explains what the totals leave out, so that none is silently incomplete.
function notesOn({ name, sum, by = [], window, grants, statements, horizon }, totals) {
  const { series, skipped, removed, erased, otherGroups, top, hasHolds, isAdditive, starts, warnings = [] } = totals;
  // A late event belongs to an expired window, so it's only worth a note if the selection reaches back to those.
  const isLate = (field) => horizon && field === 'keep';
  const reachesExpired = warnings.some(({ code }) => code === 'expired');
  const skip = ({ field, count, first_id: id }) => [
    grants && field === 'grants' ? `In the whole meter, ${several(count, 'stored grant')} couldn't be added to a balance, such as `
    : isLate(field) ? `These totals aren't affected, but ${several(count, 'event')} arrived after the window had expired, such as `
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
    otherGroups > 0 && [`The table has no row of its own for ${several(otherGroups, 'smaller group')}. `,
      rankingNote(sum), moreGroups(top)],
    !isAdditive && starts.length > 1 && `The windows' ${totals.measure.label} can't be added up, so the groups have no total.`,
    ...warnings.filter(({ code }) => code === 'skipped').map(({ value, detail }) => `For distinct(${value}), ${detail}.`),
    ...warnings.filter(({ code }) => code === 'expired').map(({ value }) => `The windows before ${nameOf(value, window)} have expired.`),
    ...warnings.filter(({ code }) => code === 'removed').map(({ detail }) => `Warning: ${detail}.`),
    ...warnings.filter(({ parameter }) => parameter === 'last').map(({ value, detail }) => `For last(${value}), ${detail}.`),
    ...skipped.filter(({ field }) => reachesExpired || !isLate(field)).map(skip),
    removed > 0 && `In the whole meter, retention had removed ${several(removed, 'event')} before the count.`,
    erased > 0 && `In the whole meter, ${several(erased, 'erased event')} couldn't be counted.`,
  ];
}

function submit(e) {
  e.preventDefault();
  // A list would stay hidden behind the one group that is selected. A part of the fields, such as a currency, stays.
  const inputs = [...form.querySelectorAll('input')];
  if (e.target.name === 'list' && inputs.every((input) => input.value)) inputs.forEach((input) => { input.value = ''; });
  const { list, show: measure, ...controls } = Object.fromEntries(new FormData(form));
  // Only a balance has a list, and only another meter has a measure to choose.
  const chosen = Object.fromEntries(new URLSearchParams(list ?? measure));
  go({ ...controls, debtors: '', statement: '', distinct: '', function: '', ...chosen, before: '' });
  // Another window has other time ranges, so the controls must be drawn again.
  described = e.target.name === 'window' ? null : questionOf(here());
}

form.addEventListener('submit', submit);
form.addEventListener('change', submit);

$('copy-meter').addEventListener('click', ({ target }) => {
  if (!drawn) return;
  const { meter: { name }, params: { debtors, ...flags } } = drawn;
  const words = flags.month ? `meter statement ${name}` : `meter show ${name}`;
  copy(target, command(debtors ? `${words} --debtors` : words, { ...flags, also: undefined })); // The command always shows them.
});

$('download-meter').addEventListener('click', ({ target }) => {
  if (!drawn) return;
  const { meter: { name }, params } = drawn;
  const path = `meters/${name}/${params.month ? 'statement' : 'totals'}`;
  const file = params.month && !params.debtors ? `${name}-${params.month}.csv` : `${name}.csv`;
  downloading.run((signal) => downloadCSV(target, file, path, params, signal),
    (error) => showError(error.message));
});
