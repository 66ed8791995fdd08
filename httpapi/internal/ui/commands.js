// Writes command lines that can be pasted into a shell.

import { functions } from './query.js';

const defaultTargets = ['http://localhost:8080', 'http://127.0.0.1:8080'];

// These flags take lists. A comma separates the items, unless they are quoted as in CSV.
const lists = ['topic', 'topics', 'by', ...functions];

const quote = (word) => /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;

export const shellLine = (words) => words.map(quote).join(' ');

// command returns a command of oncelog for this page's node. The flags are named like the parameters
// of the API.
export function command(name, flags = {}) {
  const node = new URL('.', location).href.slice(0, -1);
  const all = { ...flags, targets: defaultTargets.includes(node) ? '' : node };
  const words = Object.entries(all).flatMap(([flag, values]) => [values].flat().filter(Boolean).flatMap((value) => wordsOf(flag, value)));
  return shellLine(['oncelog', ...name.split(' '), ...words]);
}

function wordsOf(flag, value) {
  if (value === true) return [`--${flag}`];
  return [`--${flag}`, lists.includes(flag) && /,|^["\s]|\s$/.test(value) ? `"${value.replaceAll('"', '""')}"` : String(value)];
}
