// Writes counts, times and long texts for people. Totals are in decimal.js.

export const whole = (n) => Math.round(n).toLocaleString('en');
export const several = (n, noun) => `${whole(n)} ${noun}${n === 1 ? '' : 's'}`;
export const millis = (n) => n < 10 ? n.toFixed(1) : whole(n);

export const sizeText = (bytes) => bytes < 2 ** 30 ? `${whole(Math.floor(bytes / 2 ** 20))} MiB` : `${(bytes / 2 ** 30).toFixed(1)} GiB`;

// A node stops counting a consumer's lag at a million.
export const maxLag = 1e6;
export const lagText = (lag) => whole(lag) + (lag < maxLag ? '' : '+');

export function age(seconds) {
  const [size, unit] = [[86400, 'days'], [3600, 'h'], [60, 'min']].find(([size]) => seconds >= 2 * size) ?? [1, 's'];
  return `${whole(Math.max(0, Math.floor(seconds / size)))} ${unit}`;
}

export const clock = (at) => new Date(at).toLocaleTimeString('en-GB');

// clockOrDay writes the date instead of the time, once that is a day ago.
export const clockOrDay = (at) => Date.now() - new Date(at) < 86400e3 ? clock(at) : new Date(at).toLocaleDateString('sv-SE');

// calendar returns a function that writes a time as "2026-12-01 14:05:09" on the clock of a zone.
// Sweden happens to write times this way.
export function calendar(timeZone) {
  const format = new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  return (at) => format.format(new Date(at));
}

// shorten keeps a text of a megabyte out of places that have room for a few words.
export const shorten = (text, length = 200) => text.length > length ? `${text.slice(0, length).toWellFormed()}…` : text;
