// The figure: one axis of time, a lane for each node and a curve for each measure.
// What happens at one moment stands in one line from top to bottom.

import { dress, h, put, s, set } from './dom.js';
import { clock, millis, whole } from './format.js';

const views = { near: { step: 1, bars: 120 }, far: { step: 10, bars: 90 } };
const curveHeight = 50, flagHeight = 20, flagWidth = 230;

// With many nodes, lower lanes keep the curves in sight.
const laneHeightFor = (nodes) => nodes > 7 ? 42 : 54;

// What has the same unit has the same scale: few duplicates look like few.
const events = ['stored', 'duplicates'];
const measures = [
  { name: 'Stored', lines: ['stored'], scale: events, value: (m) => whole(m.stored), unit: (m) => m.outage ? 'no leader' : 'per second' },
  { name: 'Duplicates', lines: ['duplicates'], scale: events, value: (m) => whole(m.duplicates), unit: () => 'per second' },
  { name: 'Latency', lines: ['p99', 'p50'], scale: ['p99'], scaleUnit: ' ms', value: (m) => m.p50 ? `${millis(m.p50)} ms` : '–', unit: (m) => m.p99 ? `p99 ${millis(m.p99)} ms` : 'no writes' },
];

export class Figure {
  samples = [];
  marks = [];
  nodes = [];
  lanes = new Map();
  laneHeight = 0;
  view = views.near;
  cursor = null;

  constructor(root, inspect) {
    this.inspect = inspect;
    this.flags = s('svg', { class: 'flags', 'aria-hidden': 'true', height: flagHeight });
    this.flags.append(this.flagged = s('g', { class: 'slide' }));
    this.list = h('ul', { class: 'lanes' });
    this.curves = measures.map((m) => this.curve(m));
    this.axis = s('svg', { class: 'axis', 'aria-hidden': 'true', height: 18 });
    root.append(
      h('div', { class: 'row' }, h('span'), this.flags),
      this.list,
      h('ul', { class: 'curves' }, ...this.curves.map((c) => c.row)),
      h('div', { class: 'row' }, h('span'), this.axis),
    );
    new ResizeObserver(() => this.resize()).observe(this.axis);
    this.listen(root);
  }

  // track is what a row has between its name and its value.
  track(height) {
    const outage = s('path', { class: 'outage' });
    const slide = s('g', { class: 'slide' }, outage);
    const hair = s('line', { class: 'hair', y2: height, visibility: 'hidden' });
    return { svg: s('svg', { height, 'aria-hidden': 'true' }, slide, hair), slide, hair, outage, lines: new Map() };
  }

  curve(measure) {
    const t = this.track(curveHeight);
    const paths = measure.lines.map((key) => s('path', { class: key }));
    const top = s('text', { x: 0, y: 10, class: 'scale' });
    t.svg.prepend(s('line', { class: 'base', x2: '100%', y1: curveHeight - 0.5, y2: curveHeight - 0.5 }));
    t.svg.append(top);
    t.slide.append(...paths);
    const total = h('small'), value = h('b'), unit = h('small');
    const row = h('li', { class: 'row' }, h('span', { class: 'who' }, measure.name, total), t.svg, h('span', { class: 'what' }, value, unit));
    return { ...t, measure, paths, top, total, value, unit, row };
  }

  lane(name) {
    const { laneHeight } = this;
    const t = this.track(laneHeight);
    const button = h('button', { type: 'button', click: () => this.inspect(name, button) }, name);
    const role = h('small'), state = h('b'), place = h('small');
    t.svg.prepend(s('line', { class: 'base', x2: '100%', y1: laneHeight / 2, y2: laneHeight / 2 }));
    const row = h('li', { class: 'row' }, h('span', { class: 'who' }, button, role), t.svg, h('span', { class: 'what' }, state, place));
    return { ...t, row, role, state, place, bars: new Map() };
  }

  // show draws the newest state; where a new second has begun, it moves on by a bar.
  show(samples, nodes, marks) {
    Object.assign(this, { samples, nodes, marks });
    const laneHeight = laneHeightFor(nodes.length);
    for (const name of this.lanes.keys()) {
      if (laneHeight !== this.laneHeight || !nodes.some((n) => n.name === name)) this.lanes.delete(name);
    }
    this.laneHeight = laneHeight;
    for (const node of nodes) {
      if (!this.lanes.has(node.name)) this.lanes.set(node.name, this.lane(node.name));
    }
    const rows = nodes.map((n) => this.lanes.get(n.name).row);
    if (rows.length !== this.list.children.length || rows.some((r, i) => r !== this.list.children[i])) this.list.replaceChildren(...rows);
    this.draw();
  }

  look(view) {
    this.view = views[view];
    this.resize();
  }

  resize() {
    this.width = this.axis.clientWidth;
    this.pitch = this.width / this.view.bars;
    this.origin = null;
    for (const lane of this.lanes.values()) {
      lane.bars.forEach((bar) => bar.remove());
      lane.bars.clear();
    }
    this.draw();
  }

  draw() {
    if (!this.width || !this.samples.length) return;
    const moments = this.moments();
    const last = moments.at(-1).key;
    const still = this.origin === null;
    this.origin ??= last;
    this.first = last - this.view.bars + 1;
    this.known = new Map(moments.map((m) => [m.key, m]));
    const most = ceiling(Math.max(...moments.map((m) => m.stored)), 1);
    for (const node of this.nodes) this.drawLane(this.lanes.get(node.name), node, moments, most);
    for (const curve of this.curves) this.drawCurve(curve, moments);
    this.drawOutages(moments);
    this.drawMarks();
    this.drawAxis(last);
    const shift = `translateX(${(this.origin - this.first) * this.pitch}px)`;
    for (const g of [this.flagged, ...this.tracks().map((t) => t.slide)]) {
      g.classList.toggle('still', still);
      g.style.transform = shift;
    }
    this.point();
  }

  tracks() { return [...this.lanes.values(), ...this.curves]; }

  // moments are the samples, joined to as many as there are bars.
  moments() {
    const { step, bars } = this.view;
    const last = Math.floor(this.samples.at(-1).second / step);
    const found = [];
    for (const x of this.samples) {
      const key = Math.floor(x.second / step);
      if (key <= last - bars) continue;
      let m = found.at(-1);
      if (m?.key !== key) found.push(m = { key, of: 0, stored: 0, duplicates: 0, p50: 0, p99: 0 });
      m.stored += (x.stored - m.stored) / ++m.of;
      m.duplicates += (x.duplicates - m.duplicates) / m.of;
      m.p50 += (x.p50 - m.p50) / m.of;
      m.p99 = Math.max(m.p99, x.p99);
      m.commit = x.commit;
      m.leader = x.leader;
      m.outage ||= !x.leader;
    }
    return found;
  }

  x(key) { return (key - this.origin) * this.pitch; }

  drawLane(lane, node, moments, most) {
    const { laneHeight } = this;
    const reach = node.level ? Infinity : node.applied_index;
    const wide = Math.max(1, this.pitch * 0.62);
    for (const m of moments) {
      let bar = lane.bars.get(m.key);
      if (!bar) {
        bar = s('rect', { x: this.x(m.key) + (this.pitch - wide) / 2, width: wide, rx: Math.min(2, wide / 2) });
        lane.bars.set(m.key, bar);
        lane.slide.append(bar);
      }
      const has = m.commit <= reach;
      const tall = has ? Math.max(2, (laneHeight - 10) * m.stored / most) : 2;
      set(bar, 'y', ((laneHeight - tall) / 2).toFixed(1));
      set(bar, 'height', tall.toFixed(1));
      set(bar, 'class', has ? m.leader === node.name ? 'led' : 'has' : 'lacks');
    }
    for (const [key, bar] of lane.bars) {
      if (key < this.first - 1) {
        bar.remove();
        lane.bars.delete(key);
      }
    }
  }

  drawCurve(curve, moments) {
    const keys = curve.measure.lines;
    const highest = Math.max(...curve.measure.scale.flatMap((key) => moments.map((m) => m[key])));
    curve.row.hidden = Number.isNaN(highest); // the source does not measure it
    if (curve.row.hidden) return;
    const most = ceiling(highest, 5);
    curve.paths.forEach((path, i) => {
      const points = moments.map((m) => `${(this.x(m.key) + this.pitch / 2).toFixed(1)} ${(curveHeight - 1.5 - (curveHeight - 14) * m[keys[i]] / most).toFixed(1)}`);
      path.setAttribute('d', 'M' + points.join('L'));
    });
    put(curve.top, highest ? whole(most) + (curve.measure.scaleUnit ?? '') : '');
    curve.row.classList.toggle('nothing', !highest);
  }

  // drawOutages shades the moments without a leader, which would otherwise look like idle time.
  drawOutages(moments) {
    const outages = moments.filter((m) => m.outage);
    for (const t of this.tracks()) {
      const height = t.svg.getAttribute('height');
      set(t.outage, 'd', outages.map((m) => `M${this.x(m.key)} 0H${this.x(m.key + 1)}V${height}H${this.x(m.key)}Z`).join(''));
    }
  }

  // drawMarks draws a line through all rows wherever the leader changed.
  drawMarks() {
    const keyOf = (mark) => Math.floor(mark.at / 1000 / this.view.step);
    const seen = this.marks.filter((m) => keyOf(m) >= this.first);
    for (const t of this.tracks()) {
      const height = t.svg.getAttribute('height');
      t.lines.forEach((line) => line.remove());
      t.lines = new Map(seen.map((m) => [m, s('line', { class: 'mark', x1: this.x(keyOf(m)), x2: this.x(keyOf(m)), y2: height })]));
      t.slide.prepend(...t.lines.values());
    }
    let free = Infinity;
    const flags = seen.toReversed().map((m) => { // the newest has the first right to a text
      const at = this.x(keyOf(m));
      const { x, anchor, from } = this.besideLine(at);
      const text = from + flagWidth <= free ? s('text', { x, y: 13, 'text-anchor': anchor }, flagText(m)) : null;
      if (text) free = from;
      return s('g', {}, s('line', { class: 'mark', x1: at, x2: at, y1: 3, y2: flagHeight }), text);
    });
    this.flagged.replaceChildren(...flags.reverse());
  }

  // besideLine returns where the text of a line goes: to its right, or else to its left,
  // or over it where neither side has room, as on a phone.
  besideLine(at) {
    const left = this.x(this.first), right = left + this.width;
    if (at + flagWidth <= right) return { x: at + 6, anchor: 'start', from: at };
    if (at - flagWidth >= left) return { x: at - 6, anchor: 'end', from: at - flagWidth };
    const from = Math.max(left, Math.min(right - flagWidth, at - flagWidth / 2));
    return { x: from + flagWidth / 2, anchor: 'middle', from };
  }

  drawAxis(last) {
    const seconds = this.view.step * this.view.bars;
    const label = (part) => part === 0 ? 'now' : `${Math.round(seconds * part / 60 * 10) / 10} min ago`;
    this.axis.replaceChildren(...[1, 0.5, 0].map((part) =>
      s('text', { x: `${(1 - part) * 100}%`, y: 14, 'text-anchor': part === 1 ? 'start' : part ? 'middle' : 'end' }, label(part))));
    this.axis.append(this.time = s('text', { class: 'time', y: 14, 'text-anchor': 'middle' }));
  }

  // listen lets people read the values of an earlier moment, by pointer or by keys.
  listen(root) {
    const rows = this.curves[0].row.parentNode;
    const to = (key) => {
      this.cursor = key;
      this.point();
    };
    root.addEventListener('pointermove', (e) => {
      const box = this.axis.getBoundingClientRect();
      const inside = e.clientX >= box.left && e.clientX < box.right;
      to(inside ? this.first + Math.floor((e.clientX - box.left) / this.pitch) : null);
    });
    root.addEventListener('pointerleave', () => to(null));
    const spoken = h('p', { class: 'unseen', 'aria-live': 'polite' });
    root.append(spoken);
    dress(rows, { tabindex: 0, 'aria-label': 'Measurements. Press the left and right arrow keys to read earlier values.' });
    rows.addEventListener('blur', () => to(null));
    rows.addEventListener('keydown', (e) => {
      const by = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10 }[e.key];
      if (e.key === 'Escape') to(null);
      if (!by) return;
      e.preventDefault();
      const last = this.first + this.view.bars - 1;
      to(Math.max(this.first, Math.min(last, (this.cursor ?? last) + by)));
      put(spoken, `${this.time.textContent}: ${this.curves.map((c) => `${c.measure.name} ${c.value.textContent}`).join(', ')}`);
    });
  }

  // point shows the values at the cursor, or else the newest.
  point() {
    if (!this.known) return;
    const key = Math.max(this.cursor ?? 0, 0);
    const past = this.known.get(key);
    const now = past ?? this.known.get(this.first + this.view.bars - 1);
    const at = past ? (key - this.first + 0.5) * this.pitch : 0;
    for (const t of this.tracks()) {
      set(t.hair, 'visibility', past ? 'visible' : 'hidden');
      set(t.hair, 'x1', at);
      set(t.hair, 'x2', at);
    }
    for (const c of this.curves) {
      put(c.value, c.measure.value(now));
      put(c.unit, c.measure.unit(now));
      c.row.classList.toggle('past', Boolean(past));
    }
    put(this.time, past ? clock(key * this.view.step * 1000) : '');
    set(this.time, 'x', Math.max(28, Math.min(this.width - 28, at)));
    this.axis.classList.toggle('past', Boolean(past));
  }
}

// ceiling is the next round number, so that a scale seldom changes.
function ceiling(n, least) {
  const zeros = 10 ** Math.floor(Math.log10(Math.max(n, least)));
  return [1, 1.5, 2, 3, 4, 5, 6, 8, 10].map((f) => f * zeros).find((c) => c >= n) ?? least;
}

function flagText(m) {
  return m.gap_ms == null ? `${m.to} leads` : `${m.to} leads, ${m.name} waited ${whole(m.gap_ms)} ms`;
}
