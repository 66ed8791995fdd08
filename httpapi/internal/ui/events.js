// The view Events: what happened, and how much? It scans the log once for each question. After that,
// it asks only for the events that came later, and only if it's live.

import { complete, go, here, linkTo, linkToEvent } from './address.js';
import { get, Latest, pause, Problem, toQuery, whatIsLeft } from './api.js';
import { Chart } from './chart.js';
import { command } from './commands.js';
import { explain, onRerun, showControls, showWindow, suggestFields } from './controls.js';
import { copy, download, downloadCSV } from './dialogs.js';
import { $, h, put, set, update } from './dom.js';
import { conditions } from './fields.js';
import { calendar, several, whole } from './format.js';
import { EventList } from './list.js';
import { offerMeter } from './offer.js';
import { allTime, openingSince } from './opening.js';
import { measureOf, pin, selectionOf } from './query.js';
import { may } from './session.js';
import { defaultTop, moreGroups, rankingNote, showTable } from './table.js';
import { Totals } from './totals.js';
import { barsIn, lengths, maxBars, spanOf, windowFor, windowName } from './windows.js';

const livePause = 2000;

const headlines = {
  sum: 'sum of', avg: 'average of', min: 'minimum of', max: 'maximum of', distinct: 'values of', last: 'last',
  p50: 'median of', p90: 'p90 of', p95: 'p95 of', p99: 'p99 of',
};

const chart = new Chart($('chart'), narrow);
const asking = new Latest(), following = new Latest(), downloading = new Latest();

// question is the part of the URL that the view has asked the node about.
let question = null;
// answer is null until the list and the chart are complete. Then it has them, the time span of the
// chart, the selection that the list has reached, and how many of its events the chart lacks.
let answer = null;
// drawn has the totals in the chart, which may be there before the list.
let drawn = null;
// listed is the selection of the list when it started, which may be before the chart is there.
let listed = null;
// chosenSince is the time range that the view has chosen for a large log, or ''.
let chosenSince = '';

const questionOf = (state) => linkTo({ ...state, event: '', live: '' });
const linkToAllTime = (state) => linkTo({ ...state, ...allTime, event: '', window: '' });

export function show(state) {
  // The zone is always in the URL, so that a colleague elsewhere sees the same days.
  if (!state.zone) state = complete({ zone: Intl.DateTimeFormat().resolvedOptions().timeZone });
  $('live').checked = Boolean(state.live);
  if (question === null) open(state);
  else if (question !== questionOf(state)) ask();
  else follow();
}

export function hide() {
  [asking, following, downloading].forEach((task) => task.cancel());
  question = answer = null;
}

// open asks the first question of a visit, for which a large log gets a time range.
function open(state) {
  prepare(state);
  asking.run(async (signal) => {
    const since = await openingSince(state, signal);
    if (since) {
      chosenSince = since;
      state = complete({ since });
      showQuestion(state);
    }
    await load(state, signal);
  }, fail);
}

function ask() {
  const state = here();
  prepare(state);
  asking.run((signal) => load(state, signal), fail);
}

function showQuestion(state) {
  question = questionOf(state);
  showControls(state);
  update($('opening'), state.since === chosenSince && !state.until && [
    'This log is large, so the page starts with its most recent events. ',
    h('a', { href: linkToAllTime(state) }, 'Show all time'), ', which takes longer.',
  ]);
}

// prepare ends the previous question, and shows that the view is waiting for the node.
function prepare(state) {
  hide();
  showQuestion(state);
  setBusy('totals-part', true);
  setBusy('list-part', true);
  put($('summary'), 'Counting …');
  put($('list-zone'), `times in ${state.zone}`);
  put($('live-state'), '');
  update($('trouble'));
  showWarnings([]);
  $('totals-part').hidden = false;
}

async function load(state, signal) {
  const selection = listed = await pin(state, signal);
  const list = new EventList(selection, signal);
  const [, charted] = await Promise.all([loadList(list), loadTotals(state, selection, signal)]);
  answer = { ...charted, list, selection, uncharted: 0, isEmptyLog: !charted.totals.count && await explainNothing(state, signal) };
  follow();
}

async function loadList(list) {
  await list.start();
  suggestFields(list.fields);
  $('list-part').hidden = !$('list-rows').rows.length;
  setBusy('list-part', false);
}

async function loadTotals(state, selection, signal) {
  const span = await spanOf(selection, signal);
  const window = windowName(state.window) ?? windowFor(span);
  if (!Object.hasOwn(lengths, window)) throw new Problem(400, `window ${window} isn't offered here; choose another one`);
  if (barsIn(span, window) > maxBars) throw new Problem(400, `window ${window} would make ${whole(barsIn(span, window))} bars; choose a longer one, or a shorter time range`);
  const totals = new Totals({ selection, measure: measureOf(state), by: state.by, window, top: Number(state.top ?? defaultTop) });
  await totals.load(signal);
  showWindow(window);
  drawTotals(totals, span);
  return { totals, span };
}

function drawTotals(totals, span) {
  drawn = totals;
  update($('summary'), headline(totals));
  $('totals-body').hidden = $('totals-tools').hidden = !totals.count;
  setBusy('totals-part', false);
  chart.show(totals, span);
  showTable($('totals'), $('totals-notes'), totals, (texts) => linkToGroup(totals.by, ...texts), notesOn(totals));
  showWarnings(totals.warnings);
}

// headline starts with the number that the visitor has asked for, if all groups together have one.
function headline(totals) {
  const { selection: { since, until, zone }, measure: { kind, field }, overall, count } = totals, time = calendar(zone);
  const range = [since && ` ${until ? 'from' : 'since'} ${time(since)}`, until && ` until ${time(until)}`];
  const events = (tag) => h(tag, { id: 'event-count' }, several(count, 'event'));
  if (!field || !count || overall === null) return [events('b'), h('span', {}, range)];
  return [h('b', {}, totals.text(overall)), h('span', {}, ` ${headlines[kind]} ${field} in `, events('span'), range)];
}

function linkToGroup(field, text) {
  const state = here(), where = [...new Set([...state.where, conditions(field, JSON.stringify(text)).is])];
  return (text ?? '').length <= 200 && linkTo({ ...state, event: '', where });
}

// notesOn explains what the totals leave out, so that none is silently incomplete, and how to speed up a slow one.
function notesOn({ skipped, removed, erased, otherGroups, missingColumns, top, measure }) {
  const needs = ['distinct', 'last'].includes(measure.kind) ? 'value' : 'number';
  return [
    ...skipped.map(({ field, count, first_id: id }) => [
      `Left out: ${several(count, 'event')} without a ${needs} in ${field}, such as `,
      h('a', { href: linkToEvent(id) }, `event ${whole(id)}`), '.',
    ]),
    removed > 0 && `Retention has removed ${several(removed, 'event')} from these topics. They might have matched.`,
    erased > 0 && `${several(erased, 'erased event')} might have matched.`,
    otherGroups > 0 &&
      [`The table has no row of its own for ${several(otherGroups, 'smaller group')}. `,
        rankingNote(measure.kind === 'sum' && measure.field), moreGroups(top)],
    missingColumns && [
      "This total was slow. To speed it up, add these fields to each node's setting: ",
      h('code', {}, `columns = [${missingColumns.map(settingItem).join(', ')}]`),
    ],
  ];
}

// settingItem writes a field for a list in the configuration file, which reads commas and quotes as in CSV.
const settingItem = (field) => JSON.stringify(/,|^"/.test(field) ? `"${field.replaceAll('"', '""')}"` : field);

// showWarnings shows why the question may not mean what its author thinks.
function showWarnings(warnings) {
  update($('warnings'), warnings.map(({ value, detail }) => h('li', {}, value && [h('b', {}, value), ': '], detail)));
}

const setBusy = (id, isBusy) => set($(id), 'aria-busy', isBusy);

const retry = (label) => h('button', { type: 'button', click: ask }, label);

// fail removes what belongs to the previous question, so that nobody takes it for the answer.
function fail(error) {
  if ($('totals-part').ariaBusy === 'true') {
    $('totals-body').hidden = $('totals-tools').hidden = true;
    put($('summary'), '');
    update($('totals-notes'));
  }
  if ($('list-part').ariaBusy === 'true') $('list-part').hidden = true;
  setBusy('totals-part', false);
  setBusy('list-part', false);
  if (!explain(error)) update($('trouble'), h('p', { class: 'care' }, error.message), retry('Try again'));
}

// explainNothing shows why no events match, and reports whether the log has none at all.
async function explainNothing(state, signal) {
  const topics = await get('topics', {}, signal);
  if (!topics.length) {
    $('totals-part').hidden = true;
    showWarnings([]);
    update($('trouble'), h('h3', {}, 'No events yet'), may('publish') ? firstSteps() : h('p', {}, 'Events appear here when someone publishes them.'));
    return true;
  }
  update($('trouble'), h('h3', {}, 'No events match'),
    (state.since || state.until) && h('p', {}, h('a', { href: linkToAllTime(state) }, 'Search all time')));
  return false;
}

const firstSteps = () => [
  h('p', {}, 'Fill the log with a month of sample events:'),
  h('pre', {}, command('sample')),
  h('p', {}, 'Or publish one of your own:'),
  h('pre', {}, `${command('publish', { topic: 'order' })} '{"total": 5}'`),
];

// follow keeps asking for new events while the view is live, or waits for the first events of a log.
function follow() {
  if (!answer || !here().live && !answer.isEmptyLog) return following.cancel();
  following.run(async (signal) => {
    for (;;) {
      await pause(livePause, signal);
      await catchUp(signal);
    }
  }, fail);
}

async function catchUp(signal) {
  const { totals, span, list, isEmptyLog } = answer, after = answer.selection.before - 1;
  const adds = totals.isAdditive && !answer.uncharted && !isEmptyLog;
  const range = { after, before: '' };
  const scan = adds ? totals.scan(range, signal) : get('aggregate', { ...answer.selection, ...range, ...whatIsLeft }, signal);
  const news = await scan.catch((error) => {
    // A node that restarts or has no leader is back soon, and the next request misses nothing.
    if (signal.aborted || error.status < 500 && error.status !== 429) throw error;
  });
  put($('live-state'), news ? '' : 'reconnecting …');
  if (!news) return;
  answer.selection = { ...answer.selection, before: news.through + 1 };
  if (!news.count) return;
  if (adds && fits(news.rows, totals, span)) {
    totals.extend(news, answer.selection);
    update($('trouble'));
    drawTotals(totals, span);
  } else {
    answer.uncharted += news.count;
    const text = `${several(answer.uncharted, 'new event')}${isEmptyLog ? '' : ', not in the chart yet'}.`;
    update($('trouble'), h('p', {}, text), retry(isEmptyLog ? 'Show the events' : 'Update the chart'));
  }
  if (isEmptyLog) return;
  $('list-part').hidden = false;
  await list.addNewer(after, answer.selection.before);
}

// fits reports whether the chart has room for the windows of some more rows.
function fits(rows, { window }, { from, to }) {
  return barsIn({ from: Math.min(from, Date.parse(rows[0].window)), to: Math.max(to, Date.parse(rows.at(-1).window)) }, window) <= maxBars;
}

// narrow selects the time of a bar. The first and the last bar may be only partly selected, and
// clicking them must not add events.
function narrow({ bounds: bar }) {
  const { since, until } = drawn.selection;
  go({ since: Date.parse(since) > bar.from ? since : bar.since, until: Date.parse(until) < bar.to ? until : bar.until, window: '', live: '' });
}

onRerun(ask);
$('live').addEventListener('change', (e) => go({ live: e.target.checked ? 'on' : '' }));

$('copy-events').addEventListener('click', (e) => copy(e.target, command('events', { ...selectionOf(here()), partial: drawn?.removed > 0 })));

$('copy-totals').addEventListener('click', (e) => {
  const { measure, by, window, leniency, removed } = drawn;
  const flag = leniency.skip_invalid ? ' --skip-invalid' : '';
  copy(e.target, command('aggregate', { ...selectionOf(here()), ...measure.params, by, window, partial: removed > 0 }) + flag);
});

$('make-meter').addEventListener('click', (e) => offerMeter(e.target, drawn));

$('download').addEventListener('click', ({ target }) => {
  downloading.run((signal) => downloadCSV(target, 'totals.csv', 'aggregate', drawn.params, signal), fail);
});

$('download-events').addEventListener('click', () => {
  download('events.json', `events${toQuery({ ...answer?.selection ?? listed, ...whatIsLeft })}`);
});
