// The controls of the view Events. A change reaches the URL only after the node has accepted it, so a
// mistake stays where it was typed, with the node's explanation next to it.

import { go, here, linkTo } from './address.js';
import { activeTopics, Latest } from './api.js';
import { $, h, options, put, set, update } from './dom.js';
import { ownFields } from './fields.js';
import { allTime } from './opening.js';
import { functions, measureOf, pin, toMeasure } from './query.js';
import { windowName } from './windows.js';

const input = Object.fromEntries([...$('events-view').querySelectorAll('[name]')].map((element) => [element.name, element]));
const checking = new Latest();
let fields = [];
// shown has the value of each control for the state that was last shown or submitted.
let shown = {};

// rerun is called if someone submits what the URL already has.
let rerun;
export const onRerun = (f) => rerun = f;

input.zone.append(...options(['UTC', ...Intl.supportedValuesOf('timeZone').filter((zone) => zone !== 'UTC')]));
input.topic.addEventListener('focus', () => activeTopics().then((topics) => update($('topic-names'), options(topics)), () => {}));

for (const form of [$('filters'), $('measure')]) {
  form.addEventListener('submit', (e) => {
    e.preventDefault();
    submit(true);
  });
  form.addEventListener('change', ({ target }) => {
    if (target === input.range) chooseRange();
    if (target === input.function) chooseFunction();
    // A condition that is half typed isn't meant yet. Enter adds it.
    if (target !== input.where) submit(false);
  });
}

// A time can also be "3h", which a date input can't hold. So the browser's calendar fills a text input.
for (const part of $('custom-range').children) {
  const [text, date] = part.querySelectorAll('input');
  part.querySelector('button').addEventListener('click', () => {
    date.value = text.value.match(/^\d{4}-\d\d-\d\d/)?.[0] ?? '';
    date.showPicker();
  });
  // The time shows that the range ends before the day in Until. The form hears of the change next.
  date.addEventListener('change', () => text.value = date.value && `${date.value} 00:00`);
}

function chooseRange() {
  const isCustom = input.range.value === 'custom';
  $('custom-range').hidden = !isCustom;
  if (!isCustom) [input.since.value, input.until.value] = [input.range.value, untilOf(input.range.value)];
}

function chooseFunction() {
  $('field-part').hidden = input.function.value === 'count';
  suggestFields(fields);
  input.field.value ||= $('measure-fields').firstChild?.value ?? '';
}

// typed returns the state that the controls describe.
function typed(withCondition) {
  const value = (name) => input[name].value.trim();
  const state = here(), by = value('by');
  // The URL records that someone has chosen all time, or a reload of a large log would narrow it again.
  const isAllTimeChosen = !value('since') && !value('until') && (state.since || state.until || state.range);
  return {
    ...state, topic: value('topic'), since: value('since'), until: value('until'), search: value('search'),
    range: isAllTimeChosen ? allTime.range : '',
    where: [...new Set([...state.where, withCondition && value('where')])].filter(Boolean),
    ...toMeasure(value('function'), value('field')), by, top: by === state.by ? state.top : '', window: value('window'), zone: value('zone'),
  };
}

// submit shows what the controls describe. isExplicit means that someone pressed Enter or the button.
function submit(isExplicit) {
  const state = typed(isExplicit);
  if (input.function.value !== 'count' && !input.field.value.trim()) return explainAt('field', 'Name a field, such as tokens.');
  const isSame = linkTo(state) === linkTo(here());
  if (isSame && !isExplicit) return explainAt();
  checking.run(async (signal) => {
    await pin(state, signal);
    if (isExplicit) input.where.value = '';
    shown = valuesFor(state);
    if (isSame) rerun();
    else if (here().view === state.view) go({ ...state, event: here().event, live: here().live });
  }, (error) => explain(error) || explainAt('search', error.message));
}

// explain shows an error next to the control that caused it, and reports whether there is one. The
// node's message starts with the name of the parameter.
export function explain({ status, message }) {
  const parameter = message.match(/^\w*/)[0];
  const name = functions.includes(parameter) ? 'field' : { topics: 'topic', top: 'by' }[parameter] ?? parameter;
  if (status !== 400 || !Object.hasOwn(input, name)) return false;
  explainAt(name, message);
  return true;
}

// explainAt shows a text below a control, and removes all others.
function explainAt(name, text) {
  for (const control of Object.values(input)) set(control, 'aria-invalid', control.name === name);
  for (const form of [$('filters'), $('measure')]) put(form.querySelector('.mistake'), form.contains(input[name] ?? null) ? text : '');
}

// valuesFor is the inverse of typed.
function valuesFor(state) {
  const { kind, field } = measureOf(state);
  const { topic = '', since = '', until = '', search = '', by = '', window = '', zone } = state;
  const isPreset = optionOf(input.range, since) && until === untilOf(since);
  return { topic, range: isPreset ? since : 'custom', since, until, search, function: kind, field, by, window: windowName(window), zone };
}

const optionOf = (select, value) => [...select.options].find((option) => option.value === value);

// untilOf returns where one of the offered time ranges ends, or '' if it's open.
const untilOf = (since) => optionOf(input.range, since).dataset.until ?? '';

// showControls makes the controls describe a state.
export function showControls(state) {
  if (!optionOf(input.zone, state.zone)) input.zone.append(...options([state.zone]));
  // If the state came from the controls, someone may already have changed them again.
  const values = valuesFor(state);
  if (Object.keys(values).some((name) => values[name] !== shown[name])) {
    for (const [name, value] of Object.entries(values)) input[name].value = value;
  }
  shown = values;
  $('custom-range').hidden = input.range.value !== 'custom';
  $('field-part').hidden = input.function.value === 'count';
  update($('conditions'), state.where.map(chip));
  explainAt();
}

// showWindow names the window that the page has chosen.
export function showWindow(window) {
  put($('auto-window'), input.window.value ? 'automatic' : `${optionOf(input.window, window).text} (automatic)`);
}

function chip(condition) {
  const remove = () => {
    input.where.focus();
    go({ where: here().where.filter((other) => other !== condition) });
  };
  const edit = () => {
    input.where.value = condition;
    remove();
  };
  return h('li', {},
    h('button', { type: 'button', title: `Edit ${condition}`, click: edit }, condition),
    h('button', { type: 'button', 'aria-label': `Remove ${condition}`, click: remove }, '×'));
}

// suggestFields offers the fields that the listed events have, a result of commonFields.
export function suggestFields(common) {
  fields = common.slice(0, 100);
  const names = [...fields.map((field) => field.name), ...ownFields];
  const needsNumbers = !['distinct', 'last'].includes(input.function.value);
  update($('field-names'), options(names));
  update($('measure-fields'), options(needsNumbers ? fields.filter((field) => field.numeric).map((field) => field.name) : names));
}
