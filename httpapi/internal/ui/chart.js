// Draws totals over time: stacked bars if their values add up, and otherwise a line for each group.
// Only pixels and the scale use floats. Each value that people read is the node's exact text.

import { add, isDecimal } from './decimal.js';
import { h, s, update } from './dom.js';
import { Series } from './totals.js';
import { boundsOf, labelsOf, nameOf, withEmpty } from './windows.js';

const colors = 6;
const height = 220, above = 10, below = 24, left = 46;
const widestBar = 56, tickGap = 96;

// colorOf returns the class that gives the group of this rank its color.
export const colorOf = (rank) => rank < colors ? `color${rank}` : 'gray';

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

export class Chart {
  #root;
  #svg = s('svg', { height, 'aria-hidden': 'true' });
  #tip = h('div', { class: 'tip', 'aria-live': 'polite' });
  #band = s('rect', { class: 'band', y: 0, height: height - below });
  #totals = null;
  #span;
  #series = [];
  // #columns has a window's start, its bounds, and its place on the screen.
  #columns = [];
  // #cursor is the index of the column that someone points at, or -1.
  #cursor = -1;

  // The chart fills the element root. choose is called with the start and the bounds of a window that
  // someone clicks.
  constructor(root, choose) {
    this.#root = root;
    const chooseCursor = () => this.#columns[this.#cursor] && choose(this.#columns[this.#cursor]);
    root.append(this.#svg, this.#tip);
    new ResizeObserver(() => this.#draw()).observe(root);
    root.addEventListener('pointermove', (e) => this.#point(this.#columnAt(e)));
    root.addEventListener('pointerleave', () => this.#point(-1));
    root.addEventListener('blur', () => this.#point(-1));
    root.addEventListener('click', (e) => {
      this.#point(this.#columnAt(e));
      chooseCursor();
    });
    root.addEventListener('keydown', (e) => {
      const last = this.#columns.length - 1, at = this.#cursor;
      const to = { ArrowLeft: at < 0 ? last : Math.max(0, at - 1), ArrowRight: Math.min(last, at + 1), Home: 0, End: last, Escape: -1 }[e.key];
      if (e.key === 'Enter') chooseCursor();
      if (to === undefined) return;
      e.preventDefault();
      this.#point(to);
    });
  }

  // show draws totals. The axis covers their windows, and at least the span, if there is one.
  show(totals, span = { from: Infinity, to: -Infinity }) {
    // New numbers for the same window mustn't take the tip away from someone who reads it.
    if (totals.starts[this.#cursor] !== this.#columns[this.#cursor]?.start) this.#cursor = -1;
    [this.#totals, this.#span, this.#series] = [totals, span, seriesOf(totals)];
    this.#draw();
  }

  #draw() {
    const width = this.#root.clientWidth;
    if (!this.#totals?.starts.length || !width) return;
    const axis = axisOf(this.#totals, this.#span);
    this.#columns = columnsOf(this.#totals, axis, width);
    const isStacked = this.#totals.isAdditive || !this.#totals.by;
    // A value that isn't a number has no height.
    const heights = this.#series.map(({ values }) => this.#columns.map(({ start }) => isDecimal(values.get(start)) ? Number(values.get(start)) : null));
    const ranges = isStacked ? stack(heights) : heights.map((row) => row.map((value) => value === null ? null : [value, value]));
    const scale = scaleOf(ranges.flat(2));
    const marks = isStacked ? bars : line;
    this.#svg.replaceChildren(this.#band, ...grid(scale), ...ticks(this.#totals, axis, width),
      ...ranges.map((row, rank) => s('g', { class: colorOf(rank) }, marks(row, this.#columns, scale.y))));
    this.#point(this.#cursor);
  }

  // #columnAt returns the column under the pointer. A thin one can be hit from a few pixels away.
  #columnAt({ clientX }) {
    const x = clientX - this.#root.getBoundingClientRect().left;
    const distances = this.#columns.map((column) => Math.abs(column.x - x) - column.width / 2);
    const least = Math.min(...distances);
    return least < 8 ? distances.indexOf(least) : -1;
  }

  #point(index) {
    const column = this.#columns[index];
    this.#cursor = column ? index : -1;
    this.#root.classList.toggle('pointing', Boolean(column));
    this.#tip.style.left = ''; // Even a hidden tip would widen the page after the window shrinks.
    if (!column) return update(this.#tip);
    const { start, x } = column, width = Math.min(column.width, widestBar + 32), totals = this.#totals;
    this.#band.setAttribute('x', x - width / 2);
    this.#band.setAttribute('width', width);
    const entry = (color, label, value) => h('p', {}, h('i', { class: `swatch ${color}` }), h('span', {}, label), h('span', {}, totals.text(value)));
    update(this.#tip, h('b', {}, nameOf(start, totals.window)),
      this.#series.map(({ label, values }, rank) => values.has(start) && entry(colorOf(rank), label, values.get(start))),
      totals.isAdditive && this.#series.length > 1 &&
        entry('', 'Total', this.#series.map(({ values }) => values.get(start) ?? '0').reduce(add, '0')));
    const aside = x < this.#root.clientWidth / 2 ? x + width / 2 + 8 : x - width / 2 - 8 - this.#tip.offsetWidth;
    this.#tip.style.left = `${Math.max(0, Math.min(aside, this.#root.clientWidth - this.#tip.offsetWidth))}px`;
  }
}

// seriesOf returns the groups that have a color, and then all others as one if they can be added.
function seriesOf({ series, isAdditive }) {
  if (series.length <= colors || !isAdditive) return series.slice(0, colors);
  const others = new Series(undefined, 'All other groups');
  for (const { values } of series.slice(colors)) values.forEach((value, start) => others.add(start, value));
  return [...series.slice(0, colors), others];
}

// axisOf returns the times at both ends of the chart.
const axisOf = ({ starts, window }, span) =>
  ({ from: Math.min(span.from, boundsOf(starts[0], window).from), to: Math.max(span.to, boundsOf(starts.at(-1), window).to) });

function columnsOf({ starts, window }, { from, to }, width) {
  const all = starts.map((start) => ({ start, bounds: boundsOf(start, window) }));
  const x = (time) => left + (width - left) * (time - from) / (to - from);
  return all.map(({ start, bounds }) => ({ start, bounds, x: (x(bounds.from) + x(bounds.to)) / 2, width: x(bounds.to) - x(bounds.from) }));
}

// stack turns each value into the range that its bar covers. Negative values go down from zero.
function stack(heights) {
  const ends = { up: [], down: [] };
  return heights.map((row) => row.map((value, i) => {
    if (!value) return null;
    const end = value > 0 ? ends.up : ends.down, from = end[i] ?? 0;
    end[i] = from + value;
    return [from, end[i]];
  }));
}

// scaleOf returns a few round levels that include zero and all values, and the function that places a
// value.
function scaleOf(values) {
  const least = Math.min(0, ...values), most = Math.max(0, ...values) || Number(least === 0);
  const zeros = 10 ** Math.floor(Math.log10((most - least) / 5));
  const round = [1, 2, 5, 10].map((factor) => factor * zeros).find((size) => size >= (most - least) / 5);
  const step = values.every((value) => value === null || Number.isInteger(value)) ? Math.max(1, round) : round;
  const first = Math.floor(least / step), last = Math.ceil(most / step);
  return {
    levels: Array.from({ length: last - first + 1 }, (_, i) => (first + i) * step),
    y: (value) => above + (height - above - below) * (last - value / step) / (last - first),
  };
}

const grid = ({ levels, y }) => levels.flatMap((level) => [
  s('line', { class: 'base', x1: left, x2: '100%', y1: y(level), y2: y(level) }),
  s('text', { x: left - 8, y: y(level) + 4, 'text-anchor': 'end' }, Math.abs(level) < 1e15 ? compact.format(level) : level.toExponential(1).replace('+', '')),
]);

// ticks labels as many windows as there is room for, including those without events.
function ticks({ starts, window }, axis, width) {
  const columns = columnsOf({ starts: withEmpty(starts, window, axis), window }, axis, width);
  const chosen = [];
  for (const column of columns) {
    if (!chosen.length || column.x - chosen.at(-1).x >= tickGap && column.x < width - 20) chosen.push(column);
  }
  return labelsOf(chosen.map((column) => column.start), window).map((label, i) => s('text', { x: chosen[i].x, y: height - 6, 'text-anchor': 'middle' }, label));
}

const bars = (ranges, columns, y) => ranges.map((range, i) => {
  if (!range) return null;
  const width = Math.max(1, Math.min(widestBar, columns[i].width * 0.64));
  const [top, bottom] = range.map(y).sort((a, b) => a - b);
  return s('rect', { x: columns[i].x - width / 2, width, y: top, height: Math.max(0.5, bottom - top) });
});

function line(ranges, columns, y) {
  const points = ranges.flatMap((range, i) => range ? [[columns[i].x, y(range[0])]] : []);
  return [s('polyline', { points: points.join(' ') }), ...points.map(([cx, cy]) => s('circle', { cx, cy, r: points.length > 60 ? 1 : 2.5 }))];
}
