// Asks before something that can't be undone, and hands texts and files to the visitor.

import { request } from './api.js';
import { $, h, popOver, put, set } from './dom.js';

// confirm asks a question, and calls act if the visitor agrees. If act fails, the dialog stays open
// and shows why.
export function confirm({ question, consequence, verb, act }) {
  put($('confirm-question'), question);
  put($('confirm-consequence'), consequence);
  put($('confirm-error'), '');
  put($('confirm-yes'), verb).onclick = () => act().then(() => $('confirm').close(), (error) => put($('confirm-error'), error.message));
  $('confirm').showModal();
}

$('confirm-no').addEventListener('click', () => $('confirm').close());

// copy puts a text on the clipboard. Browsers allow that only over HTTPS and on localhost, so
// elsewhere it shows the text, ready to be copied.
export async function copy(button, text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    const area = h('textarea', { readonly: true, rows: 5, cols: 60, 'aria-label': 'Text to copy' }, text);
    popOver(button, area);
    area.focus();
    area.select();
    return;
  }
  const label = button.dataset.label ??= button.textContent;
  put(button, 'Copied');
  setTimeout(() => put(button, label), 1500);
}

// download has the browser save a URL as a file. It writes as the data arrives, so any size works.
export const download = (name, href) => h('a', { href, download: name }).click();

// downloadCSV saves totals as a file. The button looks busy until the node responds.
export async function downloadCSV(button, name, path, params, signal) {
  set(button, 'aria-busy', true);
  const response = await request(path, params, { signal, headers: { Accept: 'text/csv' } })
    .finally(() => set(button, 'aria-busy', false));
  // Without a byte order mark, Excel reads the file in a legacy encoding.
  const href = URL.createObjectURL(new Blob(['\ufeff', await response.blob()], { type: 'text/csv' }));
  download(name, href);
  setTimeout(() => URL.revokeObjectURL(href), 60_000); // The browser may not have read it yet.
}
