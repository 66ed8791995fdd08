// The exact numbers below a chart: a row for each group, and a column for each window. It's also the
// chart's legend.

import { here, linkTo } from './address.js';
import { colorOf } from './chart.js';
import { h, update } from './dom.js';
import { labelsOf, nameOf } from './windows.js';

// A table with more cells would freeze the page for seconds. It then has only the totals.
const maxCells = 10_000;

// A table starts with defaultTop groups, and can grow to maxTop.
export const defaultTop = 20;
const maxTop = 1000;

// showTable draws totals into a table, and notes on them into a list. linkOf receives a group's texts,
// and returns where its name leads, or false. Notes that are false are left out.
export function showTable(table, list, totals, linkOf, notes) {
  const { series, window, measure, fields, hasHolds } = totals;
  const fits = series.length * totals.starts.length <= maxCells;
  // The newest window comes first, so that nobody has to scroll to today.
  const starts = fits ? totals.starts.toReversed() : [];
  const head = h('tr', {},
    h('th', { scope: 'col' }, h('span', {}, fields.join(', '))),
    h('th', { scope: 'col' }, h('span', {}, measure.label)),
    hasHolds && h('th', { scope: 'col' }, 'Held'),
    labelsOf(starts, window).map((label, i) => h('th', { scope: 'col', title: nameOf(starts[i], window) }, label)));
  const name = ({ texts, label }, rank) => {
    const href = texts?.length > 0 && linkOf(texts);
    return h('span', { title: label },
      window && h('i', { class: `swatch ${colorOf(rank)}` }), href ? h('a', { href }, label) : label);
  };
  const row = (group, rank) => h('tr', {},
    h('th', { scope: 'row' }, name(group, rank)),
    cell(totals.text(group.total)),
    hasHolds && cell(totals.text(group.held)),
    starts.map((start) => cell(totals.text(group.values.get(start)))));
  update(table, h('thead', {}, head), h('tbody', {}, series.map(row)));
  const tooMany = !fits && `There are too many numbers to show each ${window}. The CSV file has them all.`;
  update(list, [...notes, tooMany].filter(Boolean).map((note) => h('li', {}, note)));
}

// A mean has 18 decimal places. All of them are there, but most are in small print.
function cell(text) {
  const [, first = text, rest] = text.match(/^(-?[\d,]+\.0*\d\d)(\d{8,})$/) ?? [];
  return h('td', {}, first, rest && h('small', {}, rest));
}

// rankingNote explains which groups a table with top rows has: those with the greatest sum of a field, or else count.
export function rankingNote(sum) {
  return `Groups are ranked by ${sum ? `the sum of ${sum}` : 'their number of events'}. `;
}

// moreGroups ends a note on the groups that a table with top rows lacks.
export function moreGroups(top) {
  if (top >= maxTop) return 'The CSV file has all groups.';
  return h('a', { href: linkTo({ ...here(), event: '', top: Math.min(maxTop, top * 5) }) }, 'Show more groups');
}
