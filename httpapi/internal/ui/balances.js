// The rows of a meter with grants: a table of all groups, or one group's balance with its allowances.

import { linkTo } from './address.js';
import { placesOf, withCommas } from './decimal.js';
import { figure, h } from './dom.js';
import { whole } from './format.js';

const isNegative = (amount) => amount.startsWith('-');

export const amountCell = (amount) => h('td', {}, h('span', { class: isNegative(amount) && 'care' }, withCommas(amount)));

// alignedCells returns a replacement for amountCell that lines up the decimal points of some amounts. If any has
// a fraction, all get two places, like money. Blank space makes up for further places.
export function alignedCells(amounts) {
  const most = Math.max(0, ...amounts.map(placesOf));
  return (amount, kind = isNegative(amount) && 'care') => {
    const [units, fraction = ''] = amount.split('.');
    const text = most ? `${units}.${fraction.padEnd(2, '0')}` : units;
    const style = `padding-right: ${Math.max(0, most - placesOf(text))}ch;`;
    return h('td', {}, h('span', { class: kind, style }, withCommas(text)));
  };
}

export function groupCell(by, row, linkOf) {
  const texts = by.map((field) => row.by[field]), href = linkOf(texts);
  const label = texts.map((text) => text ?? 'null').join(', ');
  return h('th', { scope: 'row' }, h('span', { title: label }, href ? h('a', { href }, label) : label));
}

export const tableParts = (head, lines) => [
  h('thead', {}, h('tr', {}, head.map((name) => h('th', { scope: 'col' }, h('span', {}, name))))),
  h('tbody', {}, lines),
];

// balanceTable returns the parts of a table. linkOf receives a group's texts, and returns where its name
// leads, or false.
export function balanceTable({ by = [], sum }, rows, linkOf) {
  const line = (row) => h('tr', {},
    groupCell(by, row, linkOf), [row.balance, row.credit, row.held[sum], row.sum[sum]].map(amountCell));
  return tableParts([by.join(', '), 'Balance', 'Credit', 'Held', `sum(${sum})`], rows.map(line));
}

// balanceOf describes the one group that the conditions in where select.
export function balanceOf(meter, { by, balance, credit, held, sum, count, allowances }, where) {
  // Zeros would hide that the name is misspelled.
  if (!count && !allowances.length && credit === '0' && held[meter.sum] === '0') {
    return h('p', { class: 'none' }, 'This group has no usage, no allowances and no credit.');
  }
  const usage = (label, range) => meter.topics.map((topic) => h('a', {
    href: linkTo({ view: 'events', topic, where: [...where, ...meter.where ?? []], sum: meter.sum, ...range }),
  }, meter.topics.length > 1 ? `${label} (${topic})` : label));
  // Support mostly asks about today, and a customer can have years of allowances.
  const ordered = [...allowances.filter((a) => a.valid), ...allowances.filter((a) => !a.valid).toReversed()];
  return [
    meter.by && h('h3', { class: 'holder' }, meter.by.map((field) => by[field] ?? 'null').join(', ')),
    h('ul', { class: 'figures' },
      figure('Balance', withCommas(balance)),
      isNegative(credit) ? figure('Debt', h('span', { class: 'care' }, withCommas(credit.slice(1)))) : figure('Credit', withCommas(credit)),
      figure('Held', withCommas(held[meter.sum])),
      figure('Used in total', withCommas(sum[meter.sum])),
      figure('Events', whole(count))),
    h('p', { class: 'links' }, usage('Show the usage'), h('a', { href: linkTo({ view: 'events', topic: meter.grants, where }) }, 'Show the grants')),
    h('h3', {}, ordered.length ? 'Allowances' : 'No allowances'),
    // Other allowances and the credit pay in the same period, so the link's total can exceed what this one has paid.
    h('ul', { class: 'allowances' }, ordered.map((a) => allowance(a, usage('All usage in this period', rangeOf(a))))),
  ];
}

// rangeOf leaves out a time that no event can have, such as the year 9999, because a query rejects it.
function rangeOf({ starts, expires }) {
  const ifPossible = (time) => time >= '1678' && time < '2262' ? time : undefined;
  return { since: ifPossible(starts), until: ifPossible(expires), zone: 'UTC' };
}

export const timeText = (time) => time.replace('T00:00:00Z', '').replace('T', ' ').replace('Z', '');

// usageText describes a period's usage and what else has paid for it.
function usageText({ total, paid_by_others: others, paid_by_credit: credit, unassigned }) {
  const payers = [
    others !== '0' && `${withCommas(others)} paid by other allowances`,
    credit !== '0' && `${withCommas(credit)} paid by credit`,
  ].filter(Boolean);
  return [
    `Usage in this period: ${withCommas(total)}`,
    payers.length && `including ${payers.join(' and ')}`,
    unassigned !== '0' && `plus up to ${withCommas(unassigned)} that was stored before the grant`,
  ].filter(Boolean).join(', ');
}

function allowance({ starts, expires, granted, used, left, overage, valid, usage }, links) {
  const period = `${starts ? `${timeText(starts)} to` : 'Until'} ${timeText(expires)} UTC`;
  const isOver = !valid && Date.parse(expires) <= Date.now();
  // Only the bar is rounded. After a downgrade, more can be used than granted.
  const share = Math.min(1, Number(used) / Number(granted)) || 0;
  return h('li', { class: valid && 'valid' },
    h('p', {}, h('b', {}, period), h('small', {}, valid ? 'valid now' : isOver ? 'expired' : 'upcoming')),
    h('div', { class: 'usage-bar', 'aria-hidden': 'true' }, h('i', { style: `width: ${100 * share}%;` })),
    h('p', {},
      h('span', {}, `${withCommas(used)} of ${withCommas(granted)} used, ${withCommas(left)} ${isOver ? 'unused' : 'left'}`,
        overage !== '0' && `, ${withCommas(overage)} overage`),
      h('span', { class: 'links' }, links)),
    usage && h('p', { class: 'period-usage' }, usageText(usage)));
}
