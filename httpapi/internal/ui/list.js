// The matching events, newest first, with more as the visitor scrolls.

import { linkToEvent } from './address.js';
import { previews } from './api.js';
import { $, h, put, walkWithArrows } from './dom.js';
import { commonFields, errorsIn, valuesOf } from './fields.js';
import { calendar, shorten, whole } from './format.js';
import { isNumeric, plain } from './json.js';

const pageSize = 50, previewBytes = 2048, maxColumns = 6;

// A column that wants more characters than this has to share the room that is left.
const longRoom = 30;

// A live list drops its oldest rows beyond this number. Scrolling down loads them again.
const maxLiveRows = 500;

const body = $('list-rows'), more = $('list-more');
let current = null;

walkWithArrows(body);
more.addEventListener('click', () => current.loadMore());
new IntersectionObserver(([end]) => end.isIntersecting && current?.loadMore(), { rootMargin: '400px' }).observe(more);

body.addEventListener('click', (e) => {
  const link = e.target.closest('tr')?.querySelector('a');
  // The whole row opens its event, unless the click ends the selection of a text.
  if (!link || link.contains(e.target) || String(getSelection())) return;
  link.focus();
  link.click();
});

// EventList shows the events of one pinned selection, until signal aborts.
export class EventList {
  // fields has the fields of the first events, the most common ones first.
  fields = [];
  #columns = [];
  // #before is where the next page starts. It's undefined after the last page.
  #before;
  #tasks = 0;
  #lastTask = Promise.resolve();
  #hasRows = false;
  #selection;
  #signal;
  #time;

  constructor(selection, signal) {
    [this.#selection, this.#signal, this.#before, this.#time] = [selection, signal, selection.before, calendar(selection.zone)];
    current = this;
  }

  // start replaces the previous list with the first page.
  start() {
    return this.#inTurn(async () => this.#replace(await this.#nextPage()));
  }

  loadMore() {
    if (this.#tasks > 0 || !this.#before || this.#signal.aborted) return;
    put(more, 'Loading …');
    this.#inTurn(async () => body.append(...(await this.#nextPage()).map((event) => this.#row(event))))
      .catch((error) => this.#signal.aborted || put(more, `Try again: ${error.message}`));
  }

  // addNewer puts the events between two positions on top.
  addNewer(after, before) {
    return this.#inTurn(async () => {
      const page = await this.#load({ after, before });
      // If more than a page has arrived, adding it would leave a gap above the older rows.
      if (page.before || !this.#hasRows) {
        this.#before = page.before;
        return this.#replace(page.events);
      }
      body.prepend(...page.events.map((event) => this.#row(event)));
      while (body.rows.length > maxLiveRows && body.lastChild.getBoundingClientRect().top > 2 * innerHeight) {
        body.lastChild.remove();
        this.#before = body.lastChild.dataset.id;
      }
    });
  }

  // #inTurn runs the tasks that change the rows one after the other, because each depends on #before.
  async #inTurn(task) {
    this.#tasks++;
    const done = this.#lastTask.then(task).finally(() => this.#tasks--);
    this.#lastTask = done.catch(() => {});
    await done;
    more.hidden = !this.#before;
    put(more, 'Show older events');
  }

  #load(range) {
    return previews({ ...this.#selection, ...range, limit: pageSize, preview: previewBytes }, this.#signal);
  }

  // #nextPage skips the empty pages that a search for rare events returns when it runs out of time.
  async #nextPage() {
    for (;;) {
      const { events, before } = await this.#load({ before: this.#before });
      this.#before = before;
      if (events.length || !before) return events;
    }
  }

  #replace(events) {
    // The columns stay once there are rows, so that a live list doesn't jump.
    if (!this.#hasRows) {
      const payloads = events.map((event) => valuesOf(event.preview));
      this.fields = commonFields(payloads);
      this.#columns = filledColumns(this.fields.slice(0, maxColumns), payloads);
    }
    this.#hasRows = events.length > 0;
    $('list-head').replaceChildren(...headings(this.#columns));
    $('list').classList.toggle('one-topic', Boolean(this.#selection.topic));
    body.replaceChildren(...events.map((event) => this.#row(event)));
  }

  #row({ id, timestamp, topic, preview }) {
    const values = valuesOf(preview), errors = errorsIn(values);
    const cell = ({ name, numeric }) => {
      const json = values.get(name), text = json && shorten(plain(json));
      // A number that is cut off would look like another one, so it wraps instead.
      const kinds = [numeric && 'number', isNumeric(json) && 'exact', errors.includes(name) && 'care'];
      return h('td', { class: kinds.filter(Boolean).join(' '), 'data-field': json && name, title: text }, text);
    };
    return h('tr', { 'data-id': id, class: errors.length > 0 && 'error' },
      h('td', { class: 'id' }, h('a', { href: linkToEvent(id) }, whole(id))),
      h('td', { class: 'when' }, this.#time(timestamp)),
      h('td', { class: 'topic', title: topic }, topic),
      fits(values, this.#columns) ? this.#columns.map(cell) : h('td', { class: 'other', colspan: this.#columns.length || 1 }, values.size ? summaryOf(values) : shorten(preview)));
  }
}

// fits reports whether an event is shown in columns. An event of another kind would be a row of blanks.
const fits = (values, columns) => columns.filter(({ name }) => values.has(name)).length * 2 > columns.length;

// filledColumns leaves out the fields that only events of another kind have.
function filledColumns(columns, payloads) {
  const fitting = payloads.filter((values) => fits(values, columns));
  return columns.filter(({ name }) => fitting.some((values) => values.has(name)));
}

// widthsOf returns the width of each column in CSS. Fields with longer values get more room, but a long text
// only gets what the short values leave.
function widthsOf(columns) {
  // The padding takes almost 6 characters, and later events may have a digit more.
  const room = ({ name, longest }) => Math.min(60, Math.max(name.length, longest)) + 7;
  const roomOf = (some) => some.reduce((sum, column) => sum + room(column), 0);
  const long = columns.filter((column) => room(column) > longRoom);
  const sharing = long.length ? long : columns;
  const leastRoom = roomOf(columns) - roomOf(long) + long.length * longRoom / 2;
  return columns.map((column) => {
    if (sharing.includes(column)) return `${100 * room(column) / roomOf(sharing)}%`;
    // In a narrow window, the table must still fit next to its margins and its first three columns.
    return `min(${room(column)}ch, (100vw - 480px) * ${room(column) / leastRoom})`;
  });
}

// headings returns the head of the table.
function headings(columns) {
  const heading = (text, kind, style) => h('th', { scope: 'col', class: kind, title: text, style }, text);
  const widths = widthsOf(columns);
  const fields = columns.map((column, i) => heading(column.name, column.numeric && 'number', `width: ${widths[i]};`));
  return [heading('position', 'id'), heading('timestamp', 'when'), heading('topic', 'topic'), ...fields.length ? fields : [heading('payload')]];
}

const summaryOf = (values) => [...values].slice(0, maxColumns + 2).flatMap(([name, json]) => [h('small', {}, shorten(name)), ` ${shorten(plain(json))} `]);
