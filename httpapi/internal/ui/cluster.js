// The view Cluster: shows what the node reports, once a second.

import { linkTo } from './address.js';
import { post } from './api.js';
import { $, facts, h, popOver, put, set, update } from './dom.js';
import { Figure } from './figure.js';
import { age, clock, clockOrDay, lagText, several, sizeText, whole } from './format.js';
import { isAbsent, presentNodes, roleOf, shownNodes } from './members.js';
import './publish.js';
import { may } from './session.js';
import * as tail from './tail.js';
import { drawTroubles } from './troubles.js';

const rememberedSeconds = 900;
const shownTopics = 8;

export const figure = new Figure($('figure'), inspect);
let samples = [], changes = [], latest = null;

$('span').addEventListener('change', (e) => figure.look(e.target.value));

export function show() {
  if (latest) draw(latest);
}

// The frames keep coming for the health, and a hidden view asks for nothing else.
export function hide() {}

export function remember(past) {
  ({ samples, changes } = past);
}

export function showFrame(frame) {
  latest = frame;
  if (frame.sample.second > (samples.at(-1)?.second ?? 0)) samples = [...samples, frame.sample].slice(-rememberedSeconds);
  changes = [...changes, ...frame.changes].filter((c) => c.at >= frame.at - rememberedSeconds * 1000);
  $('cluster-view').classList.remove('stale');
  if (!$('cluster-view').hidden) draw(frame);
}

export function showLost() {
  $('cluster-view').classList.add('stale');
  put($('tail-state'), 'stopped');
}

function draw(frame) {
  const shown = shownNodes(frame);
  figure.show(samples, shown, changes.filter((c) => c.what === 'leads'));
  shown.forEach((node) => drawNode(node, frame));
  // Replicas have long names, and zones make the roles longer.
  $('figure').classList.toggle('long-names', shown.some((node) => node.name.length > 13 || node.failure_zone?.length > 6));
  const responding = frame.cluster.nodes.filter((node) => node.seen_at >= frame.at);
  drawWarnings(frame, responding);
  drawTroubles(frame.cluster);
  drawDisks(responding);
  drawTotals(frame.stats);
  drawChanges();
  drawTopics(frame.stats.topics_count, frame.topics);
  drawConsumers(frame);
  tail.showFrame(frame);
}

// ---- Nodes ----

function drawNode(node, frame) {
  const { at, cluster } = frame;
  const lane = figure.lanes.get(node.name);
  const responds = node.seen_at >= at;
  const linksOf = (name) => (cluster.broken_links ?? []).filter((link) => link.nodes.includes(name));
  const links = linksOf(node.name);
  const runs = responds || links.length > 0;
  // If the other end has more broken links, the fault is probably there.
  const isCut = links.some((link) => link.nodes.every((end) => linksOf(end).length <= links.length));
  const lags = !node.level || isCut || hasSlowFault(node);
  const absent = isAbsent(node, frame);
  put(lane.role, [runs || absent ? roleOf(node) : 'offline', node.failure_zone].filter(Boolean).join(', '));
  put(lane.state, isCut ? 'broken link' : responds ? stateOf(node, cluster) : 'no response');
  const silence = node.seen_at ? `since ${clockOrDay(node.seen_at)}` : 'not seen yet';
  put(lane.place, !responds ? silence : `entry ${whole(node.applied_index)}`);
  set(lane.row, 'data-state', absent ? 'absent' : !responds ? 'away' : lags ? 'behind' : node.name === cluster.leader ? 'leads' : 'level');
}

const slowStates = { disk: 'slow disk', cpu: 'slow CPU' };
const hasSlowFault = (node) => node.slow && node.slow.cause !== 'distance';

function stateOf(node, cluster) {
  if (node.disk_low) return 'disk full';
  if (!cluster.leader) return 'no leader'; // nodes that are out of reach may be far ahead
  if (node.copy?.stage === 'no_room') return 'needs room';
  if (node.copy) return `${node.copy.stage === 'verifying' ? 'verify' : 'copy'} ${Math.floor(100 * node.copy.done)}%`;
  if (hasSlowFault(node)) return slowStates[node.slow.cause] ?? 'slow links';
  return node.level ? 'up to date' : `${whole(node.lag)} behind`;
}

function drawWarnings(frame, responding) {
  const memory = (node) => h('li', {}, h('b', {}, `${node.name} is short of memory`), `: ${node.memory_warning}.`);
  const keys = (node) => h('li', {}, h('b', {}, 'Keys are overdue'), `: ${node.key_warning}.`);
  const room = (node) => h('li', {}, h('b', {}, `${node.name} has no room for a full copy`),
    `, which it needs if it falls far behind. Add at least ${sizeText(Math.max(node.copy_lacks_bytes, 2 ** 20))} to its disk.`);
  const conflict = ({ topic, count, position }) => h('li', {},
    h('b', {}, `${whole(count)} ${count === 1 ? 'conflict' : 'conflicts'} in ${topic}`),
    `: events weren't stored, because their event_id was in use with another payload, most recently that of event ${whole(position)}.`);
  update($('node-warnings'), presentNodes(frame).filter((node) => node.memory_warning).map(memory),
    responding.filter((node) => node.key_warning).map(keys),
    responding.filter((node) => node.copy_lacks_bytes).map(room), conflictsOf(frame.cluster.nodes).map(conflict));
}

// conflictsOf adds up the conflicts that the nodes have seen, by topic. Each sum has the latest position.
function conflictsOf(nodes) {
  const topics = new Map();
  const oldestFirst = nodes.flatMap((node) => node.conflicts?.topics ?? []).sort((a, b) => a.at - b.at);
  for (const seen of oldestFirst) topics.set(seen.topic, { ...seen, count: seen.count + (topics.get(seen.topic)?.count ?? 0) });
  return [...topics.values()].sort((a, b) => a.topic.localeCompare(b.topic));
}

function drawDisks(nodes) {
  const size = (bytes) => bytes ? sizeText(bytes) : 'unknown';
  const isShort = (node) => node.disk_low || node.copy_lacks_bytes > 0 || node.copy?.stage === 'no_room';
  const share = ({ covered, uncovered }) => `${uncovered ? Math.round(100 * covered / (covered + uncovered)) : 100}%`;
  const hasColumns = nodes.some((node) => node.columns);
  $('columns-title').hidden = !hasColumns;
  update($('disks'), nodes.map((node) => h('tr', {},
    h('th', { scope: 'row' }, node.name),
    h('td', {}, size(node.store_bytes)),
    h('td', { class: isShort(node) && 'care' }, size(node.disk_free_bytes)),
    hasColumns && h('td', {}, node.columns ? share(node.columns) : 'none'))));
}

// inspect shows the details of a node next to its name.
function inspect(name, button) {
  const node = latest.cluster.nodes.find((n) => n.name === name);
  const free = node.disk_free_bytes;
  const transfer = () => post('cluster/transfer-leadership', JSON.stringify({ to: name }))
    .then(() => sheet.hidePopover(), (error) => put(lead, error.message));
  const lead = h('button', { type: 'button', click: transfer }, `Make ${name} the leader`);
  const sheet = popOver(button,
    h('h3', {}, name),
    facts({ API: node.http_addr, Raft: node.raft_addr, Gossip: node.gossip_addr, Zone: node.failure_zone, Version: node.version, 'Free disk space': free && sizeText(free), Id: node.id }),
    may('admin') && node.level && node.role === 'follower' && lead);
}

function drawTotals({ unique_processed_db: stored, estimated_duplicate_dropped: duplicates, retained }) {
  const [first, second] = figure.curves;
  put(first.total, `${whole(stored)} total${retained < stored ? `, ${whole(retained)} kept` : ''}`);
  put(second.total, `${whole(duplicates)} total`);
}

// ---- Lists ----

const reasons = {
  ended: (c) => `${c.from} stopped, ${c.to} leads`,
  silent: (c) => `${c.from} stopped responding, ${c.to} leads`,
  handed: (c) => `${c.from} handed over to ${c.to}`,
  next: (c) => `${c.to} replaced ${c.from} as the leader`,
};

function changeText(c) {
  switch (c.what) {
    case 'leads': return c.from === c.to ? `${c.to} was elected again` : reasons[c.why](c);
    case 'away': return `No response from ${c.name}`;
    case 'back': return `${c.name} is back${c.behind ? `, ${whole(c.behind)} ${c.behind === 1 ? 'entry' : 'entries'} behind` : ''}`;
    case 'level': return `${c.name} is up to date again`;
  }
  return c.what;
}

function drawChanges() {
  const row = (c) => h('li', {},
    h('time', { datetime: new Date(c.at).toISOString(), title: new Date(c.at).toISOString() }, clock(c.at)),
    h('span', {}, changeText(c)),
    c.gap_ms != null && h('b', {}, `${whole(c.gap_ms)} ms at ${c.name}`));
  update($('changes'), changes.slice(-8).reverse().map(row),
    !changes.length && h('li', { class: 'none' }, 'No node has failed or taken the lead in the last 15 minutes.'));
}

// drawTopics shows the topics that have the most events now. There are count topics in all.
function drawTopics(topics, count) {
  const shown = topics.toSorted((a, b) => b.retained - a.retained).slice(0, shownTopics);
  const row = (t) => h('li', {},
    h('a', { class: 'share', href: linkTo({ view: 'events', topic: t.topic }), style: `--share: ${t.retained / (shown[0].retained || 1)};` },
      h('span', {}, t.topic),
      h('b', {}, whole(t.retained), t.retained < t.count && h('small', {}, ` kept of ${whole(t.count)}`))),
    t.key_horizon && h('p', { class: 'keys' }, `${several(t.keys, 'key')}; expired up to ${t.key_horizon.slice(0, 16).replace('T', ' ')} UTC`));
  const all = linkTo({ view: 'events', range: 'all', by: 'topic', top: Math.min(count, 1000) });
  update($('topics'), shown.map(row),
    count > shown.length && h('li', { class: 'none' }, h('a', { href: all }, `and ${whole(count - shown.length)} more`)),
    !count && h('li', { class: 'none' }, 'No topics yet. The first event of a topic creates it.'));
}

// drawConsumers shows the consumers that need attention most. Without any, the view doesn't mention
// them.
function drawConsumers({ consumers = [], consumer_count: count, at }) {
  const link = (text, name) => may('consume') ? h('a', { href: linkTo({ view: 'consumers', name }) }, text) : text;
  const row = (c) => {
    const waits = c.oldest ? (at - Date.parse(c.oldest)) / 1000 : 0;
    const trouble = (n) => h('td', { class: 'care' }, n > 0 && link(whole(n), c.name));
    return h('tr', {},
      h('th', { scope: 'row' }, link(c.name, c.name)),
      h('td', {}, lagText(c.lag)),
      h('td', { class: (c.blocked || waits > 600) && 'care' }, c.blocked ? 'blocked' : waits >= 10 && age(waits)),
      trouble(c.failing), trouble(c.dead));
  };
  $('consumers-part').hidden = !consumers.length;
  update($('consumers'), consumers.map(row));
  update($('consumers-count'), count > consumers.length && link(`and ${whole(count - consumers.length)} more`));
}
