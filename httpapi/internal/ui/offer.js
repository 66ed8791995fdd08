// Offers the command that makes a question of the view Events a meter.

import { command } from './commands.js';
import { copy } from './dialogs.js';
import { h, popOver } from './dom.js';
import { percentiles } from './query.js';
import { lengths } from './windows.js';

// offerMeter shows the command below a button, or why there is none. totals answers the question.
export function offerMeter(button, totals) {
  const obstacle = obstacleTo(totals);
  if (obstacle) return popOver(button, h('p', { class: 'offer' }, obstacle));
  const line = meterCommand(totals);
  const copier = h('button', { type: 'button', click: () => copy(copier, line) }, 'Copy');
  popOver(button, h('div', { class: 'offer' },
    h('p', {}, 'A meter keeps these totals up to date for all time, and can enforce a limit. To create it, run:'),
    totals.measure.kind === 'last' && h('p', {}, "A meter's last skips the values that aren't numbers."),
    h('pre', {}, line.split(/(?<= )(?=--)/).map((part) => h('span', {}, part))), // Lines break between flags.
    copier));
  copier.focus();
}

function obstacleTo({ measure: { kind, field }, selection: { search } }) {
  if (kind === 'distinct') return `A meter counts the distinct values of a field that it groups by. Count by ${field} first.`;
  if (percentiles.includes(kind)) return "Meters don't keep percentiles. Choose the average or the maximum first.";
  return search && "A meter can't search. Replace the search with a condition first.";
}

function meterCommand({ selection: { topic, topics, where, zone }, measure, by, window }) {
  const words = [measure.field || topic || topics, by && `by ${by}`].join(' ').toLowerCase().match(/[a-z0-9]+/g);
  const name = words?.join('-').slice(0, 40) ?? 'events';
  return command(`meter create ${name}`, {
    topic: topic ?? topics ?? '*', where, ...measure.params, by,
    window: lengths[window] < lengths.day ? 'hour' : window, zone, // Shorter ones would need --keep.
  });
}
