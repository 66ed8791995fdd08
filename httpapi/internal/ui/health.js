// The sentence about the cluster's health, which is above every view.

import { linkTo } from './address.js';
import { $, h, put, s, set, update } from './dom.js';
import { age, whole } from './format.js';
import { isOptional, presentNodes } from './members.js';
import { may } from './session.js';

let latest = null;
let moving; // the timer that switches to another node

export function showFrame(frame) {
  latest = frame;
  clearTimeout(moving);
  const { health } = frame.cluster;
  const { consumers = [] } = frame;
  const troubled = may('consume') && (consumers.find((c) => c.stuck || c.blocked) ?? consumers.find((c) => c.dead));
  const link = troubled && h('a', { href: linkTo({ view: 'consumers', name: troubled.name }) }, `Open ${troubled.name}`);
  show({ ...health, advice: [health.advice, link && ' ', link] });
  put($('backup'), describeBackup(frame.cluster.backup));
}

// describeBackup leaves out problems, which are part of the advice.
function describeBackup(backup) {
  if (!backup) return '';
  const progress = backup.copied_entry ? `copied through position ${whole(backup.copied_through)}` : 'this log is not copied yet';
  const lag = backup.lag_seconds ? `, ${age(Math.ceil(backup.lag_seconds))} behind` : '';
  const unsafe = backup.copied_entry ? '' : ' New changes are only safe once its first full backup is complete.';
  const verified = backup.verified_at ? ` Last verified at ${new Date(backup.verified_at).toISOString().replace(/\.\d+/, '')}.` : '';
  return `Backup to ${backup.place}: ${progress}${lag}.${unsafe}${verified}`;
}

// showLost shows that the node of this page doesn't respond.
export function showLost() {
  const name = latest?.node ?? 'The node';
  const nodes = latest ? presentNodes(latest) : [];
  for (const n of nodes) n.level &&= n.name !== name;
  const others = nodes.filter((n) => n.name !== name);
  const next = others.find(isReachable);
  if (next) moving = setTimeout(() => location.replace(pageOf(next)), 1000);
  show({ tone: 'bad', text: `${name}, which serves this page, doesn't respond.`, advice: next ? `Switching to ${next.name} …` : adviceAbout(others) });
}

function adviceAbout(others) {
  if (!others.length) return 'If it has stopped, start it again with the same data directory. Otherwise, check its machine and the network. This page then continues.';
  const links = others.flatMap((n, i) => [i > 0 && ' or ', h('a', { href: pageOf(n) }, n.name)]);
  return ['The other nodes may still be running. Open the page of ', ...links, '.'];
}

const pageOf = (node) => `${location.protocol}//${node.http_addr}/${location.hash}`;

// isReachable reports whether the browser can surely reach a node: all nodes run on this machine, and
// this one was well when last heard of. A page with another path came through a proxy, which finds
// the next node itself.
function isReachable(node) {
  const isLocal = (host) => /^(localhost|127\.[\d.]+|\[::1\])(:\d+)?$/.test(host);
  return node.level && location.pathname === '/' && isLocal(location.host) && isLocal(node.http_addr);
}

function show({ tone, text, advice }) {
  const leader = latest?.cluster.leader;
  // The dots show the majority, and a dozen of them wouldn't fit.
  const nodes = latest?.cluster.nodes.filter((n) => !isOptional(n)) ?? [];
  set($('health'), 'data-tone', tone);
  update($('verdict'), withLeader(text, leader));
  update($('advice'), advice);
  update($('dots'), nodes.map((n, i) => s('circle', { cx: 7 + i * 18, cy: 7, r: n.level ? 6 : 5, class: n.level ? n.role : 'away' })));
  set($('dots'), 'viewBox', `0 0 ${Math.max(0, nodes.length * 18 - 4)} 14`);
  document.title = `${nodes.map((n) => n.level ? '●' : '○').join('')} oncelog`;
  put($('from'), latest ? `seen from ${latest.node}` : '');
}

// withLeader gives the leader's name its color.
function withLeader(text, leader) {
  const [before, after] = leader ? text.split(` ${leader} leads`) : [text];
  return after === undefined ? text : [`${before} `, h('span', { class: 'led' }, leader), ` leads${after}`];
}
