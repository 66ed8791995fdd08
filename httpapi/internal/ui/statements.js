// The past of a balance: one group's months and history, and the debtors of a month.

import { here, linkTo, linkToEvent } from './address.js';
import { get, Problem } from './api.js';
import { alignedCells, amountCell, groupCell, tableParts, timeText } from './balances.js';
import { add, subtract, withCommas } from './decimal.js';
import { figure, h } from './dom.js';
import { several, whole } from './format.js';

const monthsAtFirst = 6, linesPerPage = 20;
// By day, a page has up to daysPerPage lines, which add up to at most eventsPerPage events.
const daysPerPage = 40, eventsPerPage = 10_000;

// Each block of a month adds up to its last line.
const blocks = [
  { opening_credit: 'Opening credit', credit_granted: '+ granted', paid_by_credit: '− spent', closing_credit: 'Closing credit' },
  {
    opening_allowances: 'Opening allowances', allowances_granted: '+ granted', paid_by_allowances: '− spent',
    expired: '− expired', closing_allowances: 'Closing allowances',
  },
  { used: 'Used', refunded: 'Refunded', unmatched_refunds: 'Unmatched refunds' },
];

const note = (...text) => h('p', { class: 'notes' }, ...text);
export const linkWith = (changes, text) => h('a', { href: linkTo({ ...here(), event: '', ...changes }) }, text);
export const table = (id, label, parts) =>
  h('div', { class: 'scroller', tabindex: 0, role: 'group', 'aria-label': label }, h('table', { id, class: 'totals' }, parts));

export function monthPlus(month, months) {
  const [year, number] = month.split('-').map(Number);
  return new Date(Date.UTC(year, number - 1 + months)).toISOString().slice(0, 7);
}

// readMonths returns the statements of one group, from the current month back to the group's first one.
async function readMonths({ name }, where, most, signal) {
  const statements = [];
  let month;
  while (statements.length < most) {
    const statement = await get(`meters/${name}/statement`, { where, month }, signal);
    if (!statement.rows.length) break;
    statements.push(statement);
    month = monthPlus(statement.month, -1);
  }
  return statements;
}

// monthsOf has a column for each month, so that the newest one fits a phone.
export async function monthsOf(meter, where, state, signal) {
  const most = Number(state.months) || monthsAtFirst;
  const found = await readMonths(meter, where, most + 1, signal), shown = found.slice(0, most);
  if (!shown.length) return [];
  const cell = alignedCells(shown.flatMap(({ rows }) => blocks.flatMap(Object.keys).map((field) => rows[0][field])));
  const line = ([field, label]) => h('tr', { class: field.startsWith('closing') && 'closing' },
    h('th', { scope: 'row' }, label), shown.map(({ rows }) => cell(rows[0][field])));
  const head = [shown[0].zone, ...shown.map(({ month, closed }) => closed ? month : `${month} so far`)];
  return [
    h('h3', {}, 'Months'),
    table('meter-months', 'Months', tableParts(head, blocks.flatMap(Object.entries).map(line))),
    note('An event counts in the month when it was stored. ',
      found.length > most && linkWith({ months: most + 12 }, 'Show earlier months')),
  ];
}

// readHistory returns the whole history, or the lines that remain if events are missing. It asks for the whole one
// first, because a partial one can lack figures even if none of this group's events is missing.
function readHistory({ name }, params, signal) {
  const read = (partial) => get(`meters/${name}/history`, { ...params, partial }, signal);
  return read().catch((error) => {
    if (error instanceof Problem && error.status === 409) return read(true);
    throw error;
  });
}

// historyOf shows a page of one group's events, the newest first.
export async function historyOf(meter, where, { before, history: step }, signal) {
  const heading = h('h3', {}, 'History');
  const isByDay = step === 'days';
  const found = await readHistory(meter, { where, before, order: '-id', limit: isByDay ? eventsPerPage : linesPerPage }, signal);
  const history = isByDay ? byDay(found) : found, shown = history.lines;
  if (!shown.length && !before && !history.partial) return [];
  const head = ['Event, time (UTC)', 'Amount', 'Balance', 'Credit', 'From allowances', 'From credit'];
  return [
    heading,
    h('p', { class: 'links' }, isByDay ? linkWith({ history: '' }, 'Show each event') : linkWith({ history: 'days' }, 'Show by day')),
    history.partial && note(`Some events up to position ${whole(history.missing_through)} were removed or erased. `,
      shown.some((line) => !line.balance || !line.paid_by_credit) && 'The figures marked ? are no longer known. ', 'The months are complete.'),
    table('meter-history', 'History', tableParts(head, historyLines(history, before))),
    h('p', { class: 'links' },
      Boolean(before) && linkWith({ before: '' }, 'Show the newest'),
      history.more && linkWith({ before: shown.at(-1).first ?? shown.at(-1).id }, 'Show older events')),
  ];
}

const dayOf = (line) => line.timestamp.slice(0, 10);

// byDay joins consecutive usage of the same day into one line, which also has a count and its first position. A grant,
// a refund or late usage splits a day, because the running figures follow the log's order.
function byDay(history) {
  const lines = [], gap = history.missing_through ?? 0;
  for (const line of history.lines) {
    const later = lines.at(-1);
    const continues = later?.count && line.kind === 'usage' && dayOf(later) === dayOf(line) && (later.id > gap) === (line.id > gap);
    if (!continues) {
      lines.push(line.kind === 'usage' ? { ...line, count: 1, first: line.id } : line);
      continue;
    }
    later.count++;
    later.first = line.id;
    for (const field of ['amount', 'paid_by_credit', 'paid_by_allowances']) {
      later[field] = later[field] && line[field] && add(later[field], line[field]); // One unknown figure makes the sum unknown.
    }
  }
  // The oldest day may continue on the next page.
  if (history.more && lines.length > 1) lines.pop();
  return { ...history, lines: lines.slice(0, daysPerPage), more: history.more || lines.length > daysPerPage };
}

// changeOf returns an amount as the customer sees it: usage subtracts, and grants and refunds add.
function changeOf({ kind, amount }) {
  const change = kind === 'grant' ? amount : subtract('0', amount);
  return change === '0' || change.startsWith('-') ? change : `+${change}`;
}

// placeOfGap returns the index at which the missing events would begin, or -1 if that's on another page.
function placeOfGap({ lines, more, missing_through: gap }, before) {
  if (before && Number(before) <= gap) return -1;
  const i = lines.findIndex((line) => line.id <= gap);
  return i < 0 && !more ? lines.length : i;
}

const eventCell = (line) => h('th', { scope: 'row' },
  h('a', { href: linkToEvent(line.id), title: `Event ${whole(line.id)}` }, line.event_id),
  h('small', { title: line.timestamp }, ` ${line.kind}, ${timeText(line.timestamp).slice(0, 16)}`),
  line.uncertain && h('small', {}, h('span', { class: 'care' }, 'may have been skipped')));

const dayCell = (line) => h('th', { scope: 'row' },
  linkWith({ history: '', before: line.id + 1 }, dayOf(line)), h('small', {}, ` usage, ${several(line.count, 'event')}`));

function historyLines(history, before) {
  const { lines, brought_forward: forward } = history;
  const amountsOf = (line) => [line.amount, line.balance, line.credit, line.paid_by_allowances, line.paid_by_credit];
  const known = alignedCells([...lines.flatMap(amountsOf), forward].filter(Boolean));
  const cell = (amount, kind) => amount ? known(amount, kind) : h('td', { class: 'unknown', title: 'No longer known' }, '?');
  const rows = lines.map((line) => {
    const change = changeOf(line);
    const granted = line.expires ? `allowance until ${line.expires.slice(0, 10)}` : 'credit';
    return h('tr', {},
      line.count ? dayCell(line) : eventCell(line),
      cell(change, change.startsWith('+') && 'added'), cell(line.balance), cell(line.credit),
      line.kind === 'grant' ? h('td', { colspan: 2 }, granted) : [cell(line.paid_by_allowances, false), cell(line.paid_by_credit, false)]);
  });
  const gap = forward ? placeOfGap(history, before) : -1;
  if (gap < 0) return rows;
  // The heading repeats the amount, because a phone only shows the first columns.
  const heading = h('th', { scope: 'row' }, 'Brought forward', h('small', {}, ` credit of ${withCommas(forward)}`));
  return rows.toSpliced(gap, 0, h('tr', {}, heading, h('td'), h('td'), cell(forward), h('td', { colspan: 2 })));
}

export const debtFigures = ({ totals }) => [
  figure('Debtors', `${whole(totals.debtors)} of ${whole(totals.groups)}`),
  figure('Debts', withCommas(totals.debts)),
  figure('Outstanding credit', withCommas(totals.outstanding_credit)),
];

// debtorTable returns the parts of a table. linkOf is as for balanceTable.
export function debtorTable({ by = [] }, { month, rows }, linkOf) {
  const line = (row) => h('tr', {}, groupCell(by, row, linkOf), [row.closing_credit.slice(1), row.used].map(amountCell));
  return tableParts([by.join(', '), 'Debt', `Used in ${month}`], rows.map(line));
}
