// Exact arithmetic on the decimals that GET /aggregate returns, such as "-1234.5". They stay texts
// on their way to the screen, because a JavaScript number would round them.

export const isDecimal = (text) => /^-?\d+(\.\d+)?$/.test(text);

export function add(a, b) {
  const places = Math.max(placesOf(a), placesOf(b));
  const sum = scaled(a, places) + scaled(b, places);
  const digits = String(sum < 0n ? -sum : sum).padStart(places + 1, '0');
  const point = digits.length - places;
  const fraction = digits.slice(point).replace(/0+$/, '');
  return (sum < 0n ? '-' : '') + digits.slice(0, point) + (fraction && `.${fraction}`);
}

export const subtract = (a, b) => add(a, b.startsWith('-') ? b.slice(1) : `-${b}`);

// withCommas separates the thousands: "-1,234.5".
export const withCommas = (text) => text.replace(/\d+/, (digits) => digits.replace(/\B(?=(\d{3})+$)/g, ','));

export const placesOf = (text) => text.split('.')[1]?.length ?? 0;
const scaled = (text, places) => BigInt(text.replace('.', '') + '0'.repeat(places - placesOf(text)));
