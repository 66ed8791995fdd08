// Knows what the visitor may do, and asks for a token if the cluster requires one.

import { get, request } from './api.js';
import { $, put } from './dom.js';

let session = { can: [] };

export const may = (right) => session.can.includes(right);

export const hasToken = () => Boolean(session.name);

// allowedViews returns the views that the visitor may see. The page opens on the first one.
export function allowedViews() {
  const allowed = {
    cluster: may('read') && !session.topics, events: may('read'), meters: may('read'), consumers: may('consume'),
  };
  return Object.keys(allowed).filter((view) => allowed[view]);
}

// loadSession asks the node for the permissions, and hides each element whose data-needs names a
// missing permission.
export async function loadSession() {
  session = await get('session');
  $('account').hidden = !session.name;
  put($('token-name'), session.name ?? '');
  for (const element of document.querySelectorAll('[data-needs]')) element.hidden = !may(element.dataset.needs);
}

export function askForToken() {
  if (session.name && !allowedViews().length) put($('login-state'), `The token "${session.name}" can only publish. This page needs the permission read or consume.`);
  if (!$('login').open) $('login').showModal();
}

// Reloading leaves nothing on the page that belongs to the previous token. The URL keeps the view.
$('token').addEventListener('submit', (e) => {
  e.preventDefault();
  const headers = { Authorization: `Bearer ${e.target.token.value.trim()}` };
  request('session', {}, { method: 'POST', headers }).then(() => location.reload(), (error) => put($('login-state'), error.message));
});

$('logout').addEventListener('click', () => {
  request('session', {}, { method: 'DELETE' }).then(() => location.reload(), (error) => put($('logout'), error.message));
});

$('login').addEventListener('close', askForToken); // Escape would leave an empty page.
addEventListener('unauthenticated', askForToken);
