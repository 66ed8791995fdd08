// The page's state is in the URL, as in #events?topic=usage&where=status%3D500. Controls only change
// the URL, and views only draw what it says. So links, Back and a reload need no code of their own.
// The state is in the fragment, which works under any path and at any node.

import { toQuery } from './api.js';

// here returns the state: the view, the conditions in where, and a text for each other parameter.
export function here() {
  const [, view, query] = location.hash.match(/^#?([^?]*)(.*)/);
  const params = new URLSearchParams(query);
  return { ...Object.fromEntries([...params].filter(([, value]) => value)), view, where: params.getAll('where') };
}

export const linkTo = ({ view, ...params }) => `#${view}${toQuery(params)}`;

// linkToEvent returns a link that opens an event on top of the current view.
export const linkToEvent = (id) => linkTo({ ...here(), event: id });

// go changes a part of the state, as a new step in the browser's history.
export function go(changes) {
  location.hash = linkTo({ ...here(), ...changes });
}

// complete adds defaults to the URL, without a step in the history and without drawing again.
export function complete(defaults) {
  history.replaceState(null, '', linkTo({ ...here(), ...defaults }));
  return here();
}
