// The past of a balance: one group's months and history, and the debtors of a month.

import { here, linkTo, linkToEvent } from './address.js';
import { get, Problem } from './api.js';
import { alignedCells, amountCell, groupCell, tableParts, timeText } from './balances.js';
import { subtract, withCommas } from './decimal.js';
import { figure, h } from './dom.js';
import { whole } from './format.js';

const monthsAtFirst = 6, linesPerPage = 20;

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
const linkWith = (changes, text) => h('a', { href: linkTo({ ...here(), event: '', ...changes }) }, text);
const table = (id, label, parts) =>
  h('div', { class: 'scroller', tabindex: 0, role: 'group', 'aria-label': label }, h('table', { id, class: 'totals' }, parts));

function monthBefore(month) {
  const [year, number] = month.split('-').map(Number);
  return new Date(Date.UTC(year, number - 2)).toISOString().slice(0, 7);
}

// readMonths returns the statements of one group, from the current month back to the group's first one.
async function readMonths({ name }, where, most, signal) {
  const statements = [];
  let month;
  while (statements.length < most) {
    const statement = await get(`meters/${name}/statement`, { where, month }, signal);
    if (!statement.rows.length) break;
    statements.push(statement);
    month = monthBefore(statement.month);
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

// historyOf shows a page of one group's events, the newest first.
export async function historyOf({ name }, where, { before }, signal) {
  const heading = h('h3', {}, 'History');
  let history;
  try {
    history = await get(`meters/${name}/history`, { where, before, order: '-id', limit: linesPerPage }, signal);
  } catch (error) {
    // If events were removed or erased, asking again won't help.
    if (error instanceof Problem && error.status === 409) {
      return [heading, note('Some of these events were removed or erased, so there is no history. The months are complete.')];
    }
    throw error;
  }
  const shown = history.lines;
  if (!shown.length && !before) return [];
  const head = ['Event, time (UTC)', 'Amount', 'Balance', 'Credit', 'From allowances', 'From credit'];
  return [
    heading,
    table('meter-history', 'History', tableParts(head, historyLines(shown))),
    h('p', { class: 'links' },
      Boolean(before) && linkWith({ before: '' }, 'Show the newest'),
      history.more && linkWith({ before: shown.at(-1).id }, 'Show older events')),
  ];
}

// changeOf returns an amount as the customer sees it: usage subtracts, and grants and refunds add.
function changeOf({ kind, amount }) {
  const change = kind === 'grant' ? amount : subtract('0', amount);
  return change === '0' || change.startsWith('-') ? change : `+${change}`;
}

function historyLines(lines) {
  const amountsOf = (line) => [line.amount, line.balance, line.credit, line.paid_by_allowances, line.paid_by_credit];
  const cell = alignedCells(lines.flatMap(amountsOf).filter(Boolean));
  return lines.map((line) => {
    const change = changeOf(line);
    const granted = line.expires ? `allowance until ${line.expires.slice(0, 10)}` : 'credit';
    return h('tr', {},
      h('th', { scope: 'row' },
        h('a', { href: linkToEvent(line.id), title: `Event ${whole(line.id)}` }, line.event_id),
        h('small', { title: line.timestamp }, ` ${line.kind}, ${timeText(line.timestamp).slice(0, 16)}`)),
      cell(change, change.startsWith('+') && 'added'), cell(line.balance), cell(line.credit),
      line.kind === 'grant' ? h('td', { colspan: 2 }, granted) : [cell(line.paid_by_allowances, false), cell(line.paid_by_credit, false)]);
  });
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
