// The tables of the view Cluster that show what has gone wrong in the last day. A healthy cluster has none.

import { linkToEvent } from './address.js';
import { $, h, update } from './dom.js';
import { clock, whole } from './format.js';

const skipTexts = {
  no_amount: 'no amount, so it was free',
  no_group: 'no group, so it was counted under null',
  overlong: 'group too long, so it was left out',
};

export function drawTroubles({ nodes, skipped_usage: skipped = [] }) {
  const event = (position) => h('a', { href: linkToEvent(position) }, whole(position));
  const queries = nodes.flatMap((node) => (node.slow_queries ?? []).map((query) => ({ node: node.name, ...query })));
  update($('troubles'),
    table('skipped-usage', "Usage that meters couldn't measure", ['meter', 'fault', 'latest event', 'time'],
      skipped.map((s) => [s.meter, skipTexts[s.reason] ?? s.reason, event(s.position), clock(s.at)])),
    table('rejections', 'Rejected events', ['token', 'reason', 'topic', 'count', 'latest', 'from'],
      rejectionsOf(nodes).map((r) => [r.by, r.reason, r.topic ?? '', whole(r.count), clock(r.at), r.from])),
    table('slow-queries', 'Slow queries', ['token', 'path', 'duration', 'start', 'node', 'from'],
      queries.map((q) => [q.by, q.path, `${q.seconds.toFixed(1)} s${q.running ? ', running' : ''}`, clock(q.at), q.node, q.from])));
}

// rejectionsOf adds up the rejections of all nodes by token, topic and reason. The latest comes first.
function rejectionsOf(nodes) {
  const sums = new Map();
  for (const r of nodes.flatMap((node) => node.rejections ?? []).sort((a, b) => b.at - a.at)) {
    const key = JSON.stringify([r.by, r.topic, r.reason]);
    const latest = sums.get(key) ?? { ...r, count: 0 };
    sums.set(key, { ...latest, count: latest.count + r.count });
  }
  return [...sums.values()];
}

function table(id, title, columns, rows) {
  return rows.length > 0 && h('section', { id },
    h('h2', {}, title),
    h('div', { tabindex: 0, role: 'group', 'aria-label': title }, h('table', {},
      h('thead', {}, h('tr', {}, columns.map((name) => h('th', { scope: 'col' }, name)))),
      h('tbody', {}, rows.map((cells) => h('tr', {}, cells.map((cell, i) => h('td', { 'data-column': columns[i], class: cell?.length > 20 && 'long' }, cell))))))));
}
