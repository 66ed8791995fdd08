// JSON that keeps every digit of a bigint. Node.js 20 has neither JSON.rawJSON nor access to a number's source.
import { randomUUID } from "node:crypto";
import { Invalid } from "./errors.js";

// Inside JSON.stringify and JSON.parse, a bigint is a string with this prefix, which no payload can guess.
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, "g");
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

const isOpaque = (item: unknown) => item instanceof Map || item instanceof Set || item instanceof Promise;

/** Returns JSON as the client sends it. Unlike JSON.stringify, it accepts a bigint. */
export function stringify(value: unknown): string {
  let marked = false;
  try {
    const text = JSON.stringify(value, function (name, item) {
      // JSON.stringify would send these as null and {}, and a meter would count nothing.
      if ((typeof item === "number" && !Number.isFinite(item)) || isOpaque(item)) {
        throw new TypeError(`${item} is not a JSON value`);
      }
      if (item === null && this[name] instanceof Date) throw new TypeError(`${name} is an invalid Date`);
      if (typeof item !== "bigint") return item;
      marked = true;
      return MARK + item;
    });
    return marked ? text.replace(MARKED, "$1") : text;
  } catch (error) {
    throw new Invalid(`can't be sent as JSON: ${(error as Error).message}`);
  }
}

/** Reads what stringify has written. An integer that is too large for a number becomes a bigint. */
export function parse(text: string): any {
  if (!/(?:^|[:,[\s])-?\d{16}/.test(text)) return JSON.parse(text);
  const isLarge = (token: string) => /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));
  return unmark(JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${MARK}${token}"` : token))));
}

/** Replaces the marked strings in a parsed value with bigints. A reviver would do the same, but is much slower. */
function unmark(item: any): unknown {
  if (typeof item === "string" && item.startsWith(MARK)) return BigInt(item.slice(MARK.length));
  if (typeof item !== "object" || item === null) return item;
  for (const name of Object.keys(item)) item[name] = unmark(item[name]);
  return item;
}

/** Returns a value as a node would get it, so that the caller can keep changing the original. */
export function copy<T extends object>(value: T): T {
  return parse(stringify(value));
}
