// One month of a balance for all its groups: the totals, and a row for each group.

import { get } from './api.js';
import { alignedCells, groupCell, tableParts } from './balances.js';
import { subtract, withCommas } from './decimal.js';
import { figure, h } from './dom.js';
import { several, whole } from './format.js';
import { debtFigures, linkWith, monthPlus, table } from './statements.js';
import { moreGroups } from './table.js';

// The API returns either all rows or the largest debts, and a row takes about 400 bytes.
const mostGroups = 5000;

// readStatement leaves out the rows if there are too many to read them again and again.
export async function readStatement({ name }, params, signal) {
  const read = (changes) => get(`meters/${name}/statement`, { ...params, ...changes }, signal);
  const summary = await read({ debtors: true, top: 1 });
  return summary.totals.groups > mostGroups ? { ...summary, rows: [] } : read();
}

// summaryOf shows the totals, which cover all selected groups even if the table doesn't.
export function summaryOf({ by }, statement) {
  const { month, zone, closed, totals: t } = statement;
  const sources = {
    Allowances: [t.opening_allowances, t.allowances_granted, t.paid_by_allowances, t.expired, t.closing_allowances],
    'Credit − debts': [t.opening_credit, t.credit_granted, t.paid_by_credit, '0', t.closing_credit],
  };
  const cell = alignedCells(Object.values(sources).flat());
  const lines = ['Opening', '+ granted', '− spent', '− expired', 'Closing'].map((label, i) =>
    h('tr', { class: label === 'Closing' && 'closing' }, h('th', { scope: 'row' }, label), Object.values(sources).map((all) => cell(all[i]))));
  return [
    h('h3', { class: 'holder' }, closed ? `${month}, closed` : `${month} so far`),
    h('p', { class: 'links' },
      linkWith({ statement: monthPlus(month, -1) }, 'Previous month'),
      closed && linkWith({ statement: monthPlus(month, 1) }, 'Next month'),
      t.debtors > 0 && linkWith({ statement: '', debtors: month }, 'Show the debtors')),
    h('ul', { class: 'figures' },
      figure('Used', withCommas(t.used)), figure('Refunded', withCommas(t.refunded)),
      t.unmatched_refunds !== '0' && figure('Unmatched refunds', withCommas(t.unmatched_refunds)), debtFigures(statement)),
    by.length > 1 && h('p', { class: 'notes' }, 'The totals add up all selected groups. If a field is a currency, select one above.'),
    table('meter-sources', 'Totals', tableParts([zone, ...Object.keys(sources)], lines)),
  ];
}

// statementTable returns the parts of a table with the first rows. linkOf is as for balanceTable.
export function statementTable({ by }, { rows }, top, linkOf) {
  const amountsOf = (row) => {
    const isDebt = row.closing_credit.startsWith('-');
    const [credit, debt] = isDebt ? ['0', subtract('0', row.closing_credit)] : [row.closing_credit, '0'];
    return [row.used, credit, debt, row.closing_allowances, row.refunded, row.expired];
  };
  const shown = rows.slice(0, top), cell = alignedCells(shown.flatMap(amountsOf));
  const line = (row) => h('tr', {}, groupCell(by, row, linkOf), amountsOf(row).map((amount) => cell(amount)));
  return tableParts([by.join(', '), 'Used', 'Credit', 'Debt', 'Allowances', 'Refunded', 'Expired'], shown.map(line));
}

export function notesOnStatement({ rows, totals: { groups } }, top) {
  return [
    !groups && 'No such group had a balance in this month.',
    groups > 0 && !rows.length && `With ${whole(groups)} groups, only the CSV file has the rows.`,
    rows.length > top && [`The table leaves out ${several(rows.length - top, 'group')}. `, moreGroups(top)],
    'An event counts in the month when it was stored.',
  ].filter(Boolean).map((note) => h('li', {}, note));
}
