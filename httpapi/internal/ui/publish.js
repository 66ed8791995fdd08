// The form that publishes an event twice, to show that it's stored once.

import { post } from './api.js';
import { shellLine } from './commands.js';
import { copy } from './dialogs.js';
import { $, h, put } from './dom.js';
import { millis, whole } from './format.js';

const form = $('publish'), submit = form.querySelector('.main');
form.event_id.value = `hello-${Math.random().toString(36).slice(2, 6)}`;

form.addEventListener('submit', async (e) => {
  e.preventDefault();
  const [outcome, details] = await publish();
  $('receipts').append(h('li', { class: outcome }, h('b', {}, outcome), ` ${details}`));
  while ($('receipts').children.length > 3) $('receipts').firstChild.remove();
  put(submit, ['stored', 'duplicate'].includes(outcome) ? 'Publish it again' : 'Publish');
});
form.addEventListener('input', () => put(submit, 'Publish'));

$('curl').addEventListener('click', (e) =>
  copy(e.target, shellLine(['curl', new URL('publish', location).href, '-H', 'Content-Type: application/json', '-d', eventText()])));

async function publish() {
  const begin = performance.now();
  try {
    const { status, id, conflict, erased } = await (await post('publish', eventText())).json();
    if (status === 'stored') return [status, `as event ${whole(id)}, in ${millis(performance.now() - begin)} ms`];
    if (erased) return [status, `of event ${whole(id)}, which was erased`];
    return [status, `of event ${whole(id)}${conflict ? ', but the payload differs' : ', not stored again'}`];
  } catch (error) {
    if (error.status < 500 || error.outcome === 'not_applied') return ['refused', error.message];
    return ['unknown', `${error.message.replace(/\.$/, '')}. You can safely retry.`];
  }
}

// eventText puts the payload in as it was typed: the node judges it.
function eventText() {
  const { topic, event_id: id, payload } = form;
  return `{"topic": ${JSON.stringify(topic.value)}, "event_id": ${JSON.stringify(id.value)}, "timestamp": "${new Date().toISOString()}", "source": "dashboard", "payload": ${payload.value.trim()}}`;
}
