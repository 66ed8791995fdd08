// Reads payloads. JSON.parse won't do: it rounds numbers, reorders names such as "2" and "1", and
// rejects the beginning of a payload, which is all that a list loads.

// A token is a string, a bracket, or a number or word. Commas and colons carry no information.
const token = /"[^"\\]*(?:\\.[^"\\]*)*("|\\?$)|[{}[\]]|[^\s"{}[\],:]+/g;

// parts yields the values and brackets of a JSON text, in order, each as { path, text }. path has
// the names and array indexes that lead to it, and text is its JSON, exactly as stored.
export function* parts(json) {
  // The last element of path is the current array index, or the current name, or null if a name
  // comes next.
  const path = [];
  for (const { 0: text, 1: quote, index } of json.matchAll(token)) {
    const isCut = text[0] === '"' ? quote !== '"' : index + text.length === json.length && !isClosing(text);
    if (isCut) {
      // The beginning of a string is worth showing, but the beginning of a number is another number.
      if (text[0] === '"' && path.at(-1) !== null) yield { path: [...path], text: `${text.replace(/\\+(u\w{0,3})?$/, '')}…"` };
      return;
    }
    if (isClosing(text)) {
      path.pop();
    } else if (path.at(-1) === null) {
      path[path.length - 1] = JSON.parse(text);
      continue;
    }
    yield { path: [...path], text };
    if (isOpening(text)) path.push(text === '[' ? 0 : null);
    else if (path.length) path.push(nextAfter(path.pop()));
  }
}

const nextAfter = (step) => typeof step === 'number' ? step + 1 : null;

export const isOpening = (text) => text === '{' || text === '[';
export const isClosing = (text) => text === '}' || text === ']';

// isNumeric reports whether a value can be summed. That includes strings such as "12.50".
export const isNumeric = (text) => /^"?-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?"?$/.test(text);

// plain returns a value without the quotes and escapes of a string.
export const plain = (text) => text[0] === '"' ? JSON.parse(text) : text;
