// The numbers of a chart and of its table. Each of them is an exact text.

import { get, whatIsLeft } from './api.js';
import { add, isDecimal, subtract, withCommas } from './decimal.js';
import { shorten } from './format.js';

// Series has the values of one group: one for each window, by the window's start, and one for all
// windows together. texts has the group's text in each field to group by, or null if its events lack the
// field. A series that joins several groups has no texts.
export class Series {
  values = new Map();
  total = null;
  // held is what open holds reserve in a meter's rows of this group. It's null if that isn't known.
  held = '0';

  constructor(texts, label) {
    this.texts = texts;
    this.label = label;
  }

  add(start, value) {
    this.values.set(start, add(this.values.get(start) ?? '0', value));
    this.total = add(this.total ?? '0', value);
  }
}

export class Totals {
  // groups has the largest groups, the largest first. Without by, it has a single group.
  groups = new Map();
  // rest has all other groups together. It's null if there are none, or if values can't be added.
  rest = null;
  // starts has the start of each window with events, in order.
  starts = [];
  // leniency has the parameter that makes a sum skip odd values, once the node has asked for it.
  leniency = {};

  // measure is a result of measureOf. The totals of events need a pinned selection and at most one field
  // in by. Those of a meter need no selection, and may have a list of fields and no window.
  constructor({ selection, measure, by, window, top }) {
    Object.assign(this, { selection, measure, by, window, top, fields: [by].flat().filter(Boolean) });
  }

  // Counts and sums can be added up. A mean, a percentile or a number of distinct values can't.
  get isAdditive() { return ['count', 'sum'].includes(this.measure.kind); }

  get params() { return { ...this.selection, ...this.measure.params, by: this.by, window: this.window, ...whatIsLeft, ...this.leniency }; }

  get series() { return [...this.groups.values(), this.rest].filter(Boolean); }

  get hasHolds() { return [...this.groups.values()].some(({ held }) => held !== '0'); }

  // overall is the value of all events together, or null if the groups don't tell it.
  get overall() {
    if (!this.isAdditive) return this.by ? null : this.series[0]?.total ?? null;
    return this.series.map(({ total }) => total).reduce(add, '0');
  }

  // fill takes the response of a meter, with what is held. If that leaves groups out, ungrouped must be
  // the response for all groups together.
  fill({ rows, count, skipped, removed, erased, warnings, other_groups: otherGroups }, ungrouped) {
    Object.assign(this, { count, skipped, removed, erased, warnings, otherGroups });
    const heldIn = (row) => row.held ? Object.values(row.held)[0] : '0';
    // Empty rows were only asked for because of their holds.
    const used = rows.filter((row) => row.count || heldIn(row) !== '0' || !this.window && !this.by);
    this.#addRows(used);
    for (const row of used) this.#groupOf(row).held = add(this.#groupOf(row).held, heldIn(row));
    if (otherGroups) {
      this.#setRest(ungrouped);
      this.count = ungrouped.count;
      this.rest.held = null;
    }
    if (this.window) this.#findStarts();
  }

  // fillByWindow is fill for a measure that isn't additive. A meter can't compute it across its windows, so the
  // groups only get a total if there is a single window.
  fillByWindow({ rows, count, skipped, removed, erased, warnings, other_groups: otherGroups }) {
    Object.assign(this, { count, skipped, removed, erased, warnings, otherGroups });
    rows.forEach((row) => this.#groupOf(row).values.set(row.window, this.#valueOf(row)));
    if (this.window) this.#findStarts();
    if (this.starts.length > 1) return;
    for (const group of this.groups.values()) [group.total] = group.values.values();
  }

  // scan requests the totals with some other parameters. A note counts the values that a sum skips. Only a request that
  // has failed gets skip_invalid, so that a copied command only has that flag if it needs it.
  async scan(changes, signal) {
    try {
      return await get('aggregate', { ...this.params, ...changes }, signal);
    } catch (error) {
      if (error.status !== 400 || !error.message.includes('skip_invalid=true')) throw error;
      this.leniency = { skip_invalid: true };
      return get('aggregate', { ...this.params, ...changes }, signal);
    }
  }

  // load has the node scan the selected events.
  async load(signal) {
    const top = this.by && this.top;
    const response = await this.scan({ top }, signal);
    const { rows, count, skipped, removed, erased, warnings, other_groups: otherGroups, missing_columns: missingColumns } = response;
    const mayLackRemoved = warnings.some(isAboutRetention);
    Object.assign(this, { count, skipped, removed: mayLackRemoved ? removed : 0, erased, otherGroups, missingColumns });
    this.#setWarnings(warnings);
    if (this.isAdditive) {
      this.#addRows(rows);
      if (otherGroups) this.#setRest(await this.scan({ by: '' }, signal));
    } else if (count) {
      const overall = await this.scan({ top, window: '' }, signal);
      overall.rows.forEach((row) => this.#groupOf(row).total = this.#valueOf(row));
      rows.forEach((row) => this.#groupOf(row).values.set(row.window, this.#valueOf(row)));
    }
    this.#findStarts();
  }

  // extend adds the response for the events that came after the selection, and takes the selection
  // that includes them. The totals must be additive. The groups keep their order, and so their colors.
  extend({ rows, count, skipped, warnings }, selection) {
    this.#setWarnings(warnings); // The new events may have brought a missing topic or field.
    this.selection = selection;
    this.count += count;
    for (const row of rows) {
      // Once there is a rest, an unknown group may have earlier events in it.
      const fits = this.groups.has(this.#keyOf(row)) || !this.rest && this.groups.size < this.top;
      (fits ? this.#groupOf(row) : this.rest ??= newRest()).add(row.window, this.#valueOf(row));
    }
    // There is one function, so at most one field was skipped.
    if (this.skipped.length) this.skipped[0].count += skipped[0]?.count ?? 0;
    else this.skipped = skipped;
    this.#findStarts();
  }

  // What retention has removed is one of the notes below the table.
  #setWarnings(warnings = []) { this.warnings = warnings.filter((warning) => !isAboutRetention(warning)); }

  #textsOf(row) { return this.fields.map((field) => row.by[field]); }

  #keyOf(row) { return JSON.stringify(this.#textsOf(row)); }

  #valueOf(row) {
    const { kind, field } = this.measure;
    const value = field ? row[kind][field] : row.count;
    return value === null ? null : String(value);
  }

  #groupOf(row) {
    const key = this.#keyOf(row), texts = this.#textsOf(row);
    const labels = texts.map((text, i) => text === null ? `(no ${this.fields[i]})` : shorten(text) || '(empty)');
    if (!this.groups.has(key)) this.groups.set(key, new Series(texts, labels.join(', ') || 'All events'));
    return this.groups.get(key);
  }

  #addRows(rows) {
    rows.forEach((row) => this.#groupOf(row).add(row.window, this.#valueOf(row)));
    // The rows are sorted by window first, so a large group that starts late comes late.
    this.groups = new Map([...this.groups].sort(([, a], [, b]) => Math.sign(subtract(b.total, a.total))));
  }

  #setRest({ rows }) {
    this.rest = newRest();
    for (const row of rows) {
      const shown = [...this.groups.values()].map((group) => group.values.get(row.window) ?? '0');
      this.rest.add(row.window, shown.reduce(subtract, this.#valueOf(row)));
    }
  }

  #findStarts() {
    const starts = new Set(this.series.flatMap((series) => [...series.values.keys()]));
    this.starts = [...starts].sort((a, b) => Date.parse(a) - Date.parse(b));
  }

  // text returns a value as people read it. The function last returns any text, which stays as it is.
  text(value) {
    if (value == null) return '–';
    return this.measure.kind !== 'last' && isDecimal(value) ? withCommas(value) : shorten(value);
  }
}

const isAboutRetention = ({ code }) => code === 'removed';

const newRest = () => new Series(undefined, 'All other groups');
